import { z } from "zod";
import { decodePart, dotKey, encodePart, parseDotKey, type VersionVector } from "../../../../crdt/index.ts";
import { encodeReceipt, readReceipt } from "../../../replica/idempotency/receipts.ts";
import type { MigratedRecord } from "../../../replica/migration/source.ts";
import { bytes, count, text } from "../../../runtime/transport/frames.ts";
import type { RequestOf, ResponseOf } from "../../../runtime/transport/rpc.ts";
import { BLOB_NAME } from "../../../storage/blobs/blob-store.ts";

// The schemas of the migration RPC, for bucket moves and stray records.

/** Keys may be longer than other texts. */
const key = z.string();
const after = key.nullable();
/** The short form of all partitions' vectors, and the id of its sender (vector-codec.ts). */
const vectors = z.tuple([bytes, bytes]);
const record = z.tuple([key, bytes.nullable(), z.array(z.tuple([text, bytes])), z.array(bytes)]);
const records = z.array(record);
const place = z.object({ bucket: text, key });
const holds = z.array(z.object({ hold: place, counter: place }));
const nothing = z.null();
/** The runs whose shares a node may sell in a shard (`ReportedOwnership` in retired-actors.ts). */
const selling = z.object({ sinceMs: count, runs: z.array(text).readonly() }).nullish();
/** The runs whose shares nobody may sell. */
const ended = z.array(text);

const mayHaveChunks = z.literal(true).optional();

const ofShard = { bucket: text, shard: count };
/** The holder responds only once it has `atLeast`, so that no response is older than the changes that were already
 *  migrated. */
const reading = { ...ofShard, atLeast: vectors };

function call<Shape extends z.ZodRawShape, Response extends z.ZodType>(request: Shape, response: Response) {
  return { request: z.object(request), response };
}

export const CALLS = {
  /** A member's position in each of the move's shards, once it has applied the move's current phase. */
  stand: call(
    { bucket: text, phaseSince: count },
    z.array(
      z.object({ shard: count, vectors, hasRecords: z.boolean(), stopped: vectors.nullable(), selling, mayHaveChunks }),
    ),
  ),
  /** Returns once the node has these vectors. With `stoppedIn`, they are where all members stopped writing in that move. */
  level: call(
    { bucket: text, shards: z.array(z.object({ shard: count, vectors })), stoppedIn: count.nullable() },
    nothing,
  ),
  begin: call(ofShard, z.object({ vectors, actor: text, records: count, selling })),
  /** `among`: a bucket of receipts; null for the records themselves. */
  page: call({ ...reading, among: text.nullable(), after }, z.object({ records, next: after })),
  read: call({ ...reading, keys: z.array(key) }, records),
  holds: call({ ...reading, after }, z.object({ holds, next: after })),
  /** Null if the log no longer has all changes since `atLeast`. A response that isn't the end names the `upTo` with which to continue. */
  changes: call(
    { ...reading, except: text.nullable(), upTo: vectors.optional() },
    z.object({ records, holds, told: vectors, isEnd: z.boolean(), upTo: vectors.optional() }).nullable(),
  ),
  /** `serial` rises with each write of an attempt. */
  write: call({ ...ofShard, attempt: count, serial: count, records, ended }, nothing),
  clear: call(
    { ...ofShard, attempt: count, after, upTo: vectors.nullable() },
    z.object({ removed: count, next: after }),
  ),
  /** `chunksIn`: the shard that has the chunks of these records. */
  strays: call({ ...ofShard, records, ended, chunksIn: count.optional() }, nothing),
  /** Null if the node has no intact copy of the chunk. */
  chunk: call({ shard: count, name: z.string().regex(BLOB_NAME) }, bytes.nullable()),
  /** Returns once the node has all chunks that the bucket's records refer to in these shards. */
  "chunks-held": call({ bucket: text, shards: z.array(count) }, nothing),
  /** A table of runs with the vectors that the node has sent in this short form. */
  runs: call({ shard: count, short: bytes, partitions: z.array(count) }, z.array(bytes)),
  ping: call({}, nothing),
  progress: call(
    { bucket: text },
    z.object({ done: count, total: count.nullable(), lastRoundMs: count.nullable(), waitsFor: text.nullable() }),
  ),
  /** The buckets that a member has in one generation of a home. */
  buckets: call({ home: text, withReceipts: z.boolean() }, z.array(text)),
  /** What the leader's resharding waits for. */
  resharding: call({}, z.string().nullable()),
};

export type Kind = keyof typeof CALLS;
export type MigrationRequest<K extends Kind> = RequestOf<(typeof CALLS)[K]>;
export type MigrationResponse<K extends Kind> = ResponseOf<(typeof CALLS)[K]>;
export type MigrationProgress = MigrationResponse<"progress">;
/** A record in transit. Its first members are the key and the encoded row. */
export type Packed = z.infer<typeof record>;
export type EncodedVectors = z.infer<typeof vectors>;
/** One vector for each partition. */
export type Vectors = readonly VersionVector[];

export function packed({ key, body, parts, receipts }: MigratedRecord): Packed {
  return [key, body, parts.map((part) => [dotKey(part.dot), encodePart(part)]), receipts.map(encodeReceipt)];
}

export function unpacked([key, body, parts, receipts]: Packed): MigratedRecord {
  const decoded = parts.map(([dot, part]) => decodePart(parseDotKey(dot), part));
  return { key, body, parts: decoded, receipts: receipts.map(readReceipt) };
}

/** The join of these vectors, partition by partition. */
export function joinVectors(several: readonly Vectors[]): Vectors {
  const joined: VersionVector[] = [];
  for (const all of several)
    for (const [partition, vector] of all.entries())
      if (joined[partition]) joined[partition].join(vector);
      else joined[partition] = vector.copy();
  return joined;
}
