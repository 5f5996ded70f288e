import { z } from "zod";
import { MAX_DEPTH } from "../../../crdt/index.ts";
import { FOLLOWERS_MAX } from "../../core/metadata/followers.ts";
import { LABELS_BYTES_MAX } from "../../runtime/config/node-labels.ts";
import { bytes, count, MAX_PARTITIONS, text } from "../../runtime/transport/frames.ts";
import { defineRpc } from "../../runtime/transport/rpc.ts";

// The calls of the replication protocol, with the schemas of their requests and responses
// (src/runtime/transport/rpc.ts).

const entriesBody = z.object({
  entries: z.array(bytes).max(4096),
  /** For each traced write: its index in `entries`, and the span that pushes it. */
  traces: z
    .array(z.tuple([count, z.string().max(64)]))
    .max(4096)
    .optional(),
});
const gap = z.object({ partition: count, actor: text, from: count });
export const ENTRIES = defineRpc("entries", entriesBody, z.object({ gaps: z.array(gap).max(4096) }));

const partitionList = z.array(count).max(MAX_PARTITIONS);
const syncMessage = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("start"), vectors: bytes, sums: bytes }),
  z.object({ kind: z.literal("same") }),
  z.object({ kind: z.literal("hashes"), hashes: bytes }),
  z.object({ kind: z.literal("want-sums"), partition: count, level: count.max(8), index: count.max(65_536) }),
  z.object({ kind: z.literal("sums"), partition: count, level: count.max(8), index: count.max(65_536), sums: bytes }),
]);
export const SYNC = defineRpc("sync", syncMessage, syncMessage);
/** The vectors as a difference from the caller's (vector-diff.ts), in pages. */
const runsPage = z.object({ page: bytes, nextMs: count.nullable() });
export type RunsPage = z.infer<typeof runsPage>;
export const RUNS_PAGE = defineRpc("runs-page", z.object({ digests: bytes, fromMs: count }), runsPage);
/** The vectors of some partitions in the short form (vector-exchange.ts). `levelled`: does the sender's replica count
 *  towards a read's consistency level? */
export const SHORT_VECTORS = defineRpc(
  "short-vectors",
  z.object({ partitions: partitionList, withFloors: z.boolean() }),
  z.object({ vectors: bytes, floors: bytes.optional(), levelled: z.boolean() }),
);
export const RANGE = defineRpc("range", gap, z.object({ entries: z.array(bytes).max(4096), more: z.boolean() }));
export const REPAIR = defineRpc("repair", z.unknown(), z.null());

const wireRow = z.object({ bucket: text, key: text, body: bytes });
export type WireRow = z.infer<typeof wireRow>;
const rowsBody = z.object({
  partition: count,
  leaves: z.array(count).max(1024),
  /** A larger leaf is only listed in the response (`large`), and can be fetched as a snapshot. If absent, the caller
   *  accepts as much as fits in a frame. */
  maxBytes: count.optional(),
  /** Also send the readable rows of damaged leaves. */
  evenDamaged: z.boolean().optional(),
});
export type RowsRequest = z.infer<typeof rowsBody>;
const rowsReply = z.object({
  vector: bytes,
  /** Leaves whose rows match their digest and are all included. The others are damaged, or must be requested again. */
  sound: z.array(count).max(1024),
  rows: z.array(wireRow),
  large: z.array(count).max(1024).optional(),
});
export type RowsResponse = z.infer<typeof rowsReply>;
export const ROWS = defineRpc("rows", rowsBody, rowsReply);

const leafList = z.array(count).max(65_536);

// On the wire, a snapshot is called a "copy".
const differingLeaves = z.object({
  partition: count,
  /** The caller's inventories of all leaves, 16 bytes each, followed by those of any leaves that it staged from earlier
   *  snapshots. A leaf with one of these inventories need not be sent. */
  known: bytes,
  /** The caller's vector at that moment. A leaf with idempotent requests above this vector is sent even if its rows are
   *  equal. */
  vector: bytes,
  /** The staged leaves have the receipts of all requests up to this vector. A leaf with later requests is sent even if
   *  its rows are equal. */
  stagedAt: bytes.optional(),
  /** If true, the snapshot has all leaves that differ, however large they are. Otherwise it has as many as fit in one
   *  part. */
  whole: z.boolean(),
});
export type DifferingLeaves = z.infer<typeof differingLeaves>;
/** Requests exactly these leaves, whatever the caller has. */
const namedLeaves = z.object({ partition: count, leaves: leafList });
const snapshotOpenBody = z.union([differingLeaves, namedLeaves]);
export type SnapshotOpen = z.infer<typeof snapshotOpenBody>;
/** A target with more positions counts as unknown. Higher: responses can be larger. Lower: nodes wait for all owners
 *  more often. */
export const TARGET_POSITIONS_MAX = 16;
const snapshotOpenReply = z.object({
  id: count,
  rows: count,
  vector: bytes,
  floor: bytes,
  /** The leaves in the snapshot; `sums` has their inventories. */
  leaves: leafList,
  sums: bytes,
  /** The omitted leaves that equal those that the caller has staged. */
  staged: leafList,
  /** How many of the caller's missing leaves are not in this part. */
  more: count,
  /** What the caller must reach in all partitions to have whole atomic batches (snapshot/target.ts). Only the last
   *  part has it, and not if the sender doesn't know it or the caller has named the leaves. */
  target: z.array(bytes).max(TARGET_POSITIONS_MAX).optional(),
});
export type SnapshotOpened = z.infer<typeof snapshotOpenReply>;
export const SNAPSHOT_OPEN = defineRpc("copy-open", snapshotOpenBody, snapshotOpenReply);
/** A row larger than `maxBytes` is sent in pieces; `skip` is the offset of the next piece. */
const snapshotReadBody = z.object({ id: count, offset: count, maxBytes: count, skip: count });
export type SnapshotRead = z.infer<typeof snapshotReadBody>;
/** `left`: the remaining bytes of a row that is sent in pieces. Such a row is the only one in its response. */
const snapshotReadReply = z.object({ rows: z.array(wireRow), left: count.optional() });
export type SnapshotRows = z.infer<typeof snapshotReadReply>;
export const SNAPSHOT_READ = defineRpc("copy-read", snapshotReadBody, snapshotReadReply);
export const SNAPSHOT_CLOSE = defineRpc("copy-close", z.object({ id: count }), z.null());
/** A former holder offers its rows: the floor of its log in each partition. */
export const SNAPSHOT_OFFER = defineRpc(
  "copy-offer",
  z.object({ floors: z.array(bytes).max(MAX_PARTITIONS) }),
  z.null(),
);
/** The presence state of a document at the sender, encoded as in the clients' protocol. Null requests the state. */
export const hintBody = z.object({ bucket: text, key: text, presence: bytes.nullable() });

/** The most characters in a text of a health report, and the most checks. */
export const CHECK_CHARS = 300;
export const CHECKS_MAX = 16;
export const DETOURS_MAX = 64;
const short = z.string().max(CHECK_CHARS);
const amountOrNull = z.number().min(0).nullable();
const healthReportBody = z.object({
  ready: z.boolean(),
  checks: z.array(z.object({ name: short, detail: short })).max(CHECKS_MAX),
  disk: z.enum(["ample", "low", "scarce", "full"]),
  behindEntries: count.nullable(),
  // A figure that can't be read must not hide the rest.
  load: z
    .object({
      requestsPerSecond: amountOrNull,
      writesPerSecond: amountOrNull,
      answeredMs: amountOrNull,
      conflicts: amountOrNull,
      diskFreeBytes: amountOrNull,
    })
    .optional()
    .catch(undefined),
  digest: z.string().max(64).optional(),
  audit: z.object({ line: count, hash: z.string().max(64) }).optional(),
  labels: z.string().max(LABELS_BYTES_MAX).optional().catch(undefined),
  detours: z
    .array(z.object({ from: short, via: short }))
    .max(DETOURS_MAX)
    .optional()
    .catch(undefined),
});
export const CONDITION = defineRpc("condition", healthReportBody, healthReportBody);

export const bucketKeyBody = z.object({ bucket: z.string().max(64) });
const bucketKeyReply = z.object({
  state: z.enum(["plain", "encrypting", "encrypted", "destroyed"]),
  keyIsLeft: z.string().max(1_000).nullable(),
  plainIsLeft: z.boolean(),
  /** Only for the default key: the wrapped form that all replicas of the node have on disk. */
  saved: z.string().max(256).exactOptional(),
  /** The bucket's key, if the node has kept it although the committed state lacks it. */
  unlisted: z.object({ fingerprint: z.string().max(64), wrapped: z.string().max(256).nullable() }).exactOptional(),
  /** Fingerprints of the keys with which the node could wrap the bucket's key. */
  wrapping: z.array(z.string().max(64)).max(64),
});
export type KeyResponse = z.infer<typeof bucketKeyReply>;
export const KEY_STATE = defineRpc("bucket-key", bucketKeyBody, bucketKeyReply);

const reservedKey = bucketKeyBody.extend({ key: z.string().max(1_024) });
const ticketId = z.string().max(256);
/** Reserves a key (reservations/key-reservations.ts). `counts`: does the grant count towards a majority? `values`: a
 *  vector that covers what the owner has for the key. */
export const RESERVE_KEY = defineRpc(
  "reserve-key",
  z.object({ key: reservedKey, ticket: z.object({ id: ticketId, sinceMs: z.number() }) }),
  z.union([
    z.object({ verdict: z.literal("granted"), counts: z.boolean(), values: bytes }),
    z.object({ verdict: z.enum(["outranked", "busy"]) }),
  ]),
);
/** `wrote`: a vector that covers the holder's write. */
export const RELEASE_KEY = defineRpc(
  "release-key",
  z.object({ key: reservedKey, id: ticketId, wrote: bytes.nullable() }),
  z.null(),
);

const amount = z.string().regex(/^\d{1,39}$/);
/** Requests a transfer to the share `to` of a bounded counter: at least `least`, if the node has that much, and
 *  `wished`, if the node can spare it. */
const shareBody = z.object({
  bucket: text,
  key: text,
  path: z.array(text).max(MAX_DEPTH),
  to: text,
  side: z.enum(["down", "up"]),
  least: amount,
  wished: amount,
});
/** The response has the dot of the value that makes the transfer; null if there is nothing to transfer. */
export const SHARE = defineRpc("share", shareBody, z.object({ dot: text }).nullable());
const takeBody = shareBody.pick({ bucket: true, key: true, path: true, side: true });
/** The caller is leaving, and has a share that the other node should take over. */
export const TAKE_SHARE = defineRpc("take-share", takeBody, z.boolean());
const reclaimedCounter = takeBody.omit({ side: true }).extend({ node: text, down: text, up: text });
/** Asks a member to take over the lost shares that are its task, in all its replicas (escrow/stock-reclaim.ts). */
export const RECLAIM_STOCK = defineRpc(
  "reclaim-stock",
  z.object({ isDryRun: z.boolean() }),
  z.object({ count: z.number().int().nonnegative(), counters: z.array(reclaimedCounter) }),
);

const headers = z.record(z.string().max(64), z.string().max(65_536));
const readBody = z.object({
  target: z.string().max(65_536),
  headers,
  body: bytes.optional(),
  /** For each partition, what the caller has and the receiver may be missing: the caller's clients may have just
   *  written it. */
  vectors: z.array(bytes).max(MAX_PARTITIONS),
});
/** The response is null if that node isn't ready, either. */
export const READ_HTTP = defineRpc("read-http", readBody, z.object({ status: count, headers, body: bytes }).nullable());

export const LINKED_FOLLOWERS = defineRpc("linked-followers", z.unknown(), z.array(short).max(FOLLOWERS_MAX));
const forwardedCall = z.object({ follower: short, op: short, body: z.unknown() });
export const CALL_FOLLOWER = defineRpc("ask-follower", forwardedCall, z.unknown());

/** Asks an owner whether its replica is complete: false if it has lost its store, and has not refilled it yet. */
export const IS_COMPLETE = defineRpc("is-complete", z.unknown(), z.boolean());

/** Asks an owner for the journal's record of a delete that has met an edit (read/deleted-values.ts). Null if it has none. */
export const DELETED_VALUES = defineRpc(
  "deleted-values",
  z.object({ bucket: text, key: text, deleteId: short }),
  bytes.nullable(),
);
