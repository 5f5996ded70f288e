import type {
  Add,
  BackOp,
  Cell,
  Digest,
  Dot,
  Entry,
  IdempotencyKey,
  Names,
  Naming,
  Op,
  Phase,
  Row,
  Stamp,
  ValueId,
  VersionVector,
} from "../../../crdt/index.ts";
import { dotKey } from "../../../crdt/index.ts";
import type { OfflineWrite } from "../../core/conflicts/offline-timestamps.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Span } from "../../kernel/span.ts";
import type { KeyRange, RowKey } from "../../storage/store.ts";
import type { Receipt } from "../idempotency/receipts.ts";

// The types of a replica's requests and results, shared by its parts and its callers.

/** A change of one record that this node makes. Each kind has its own function in replica/write/: client-write.ts,
 *  migration-write.ts and gc-write.ts. */
export type Write = ClientWrite | MigrationWrite | GcWrite;

/** Who makes a write, and why. Both go into the write's stamp. */
export interface Authorship {
  readonly author: string;
  readonly reason?: string;
}

/** A write that may have an idempotency key. */
export interface IdempotentWrite extends RowKey {
  /** Identifies the request, so that it is applied once even if it is repeated, here or at another node. */
  readonly idempotencyKey?: IdempotencyKey;
  /** The id of this atomic batch's first write. If this record has a receipt for it, the key was used for a batch in
   *  another order. */
  readonly firstKeyId?: Uint8Array;
}

/** A write that is given as operations. Clients send these. The node's own tasks use them, too, if they need no more
 *  than a client can do, as when they resolve a conflict. */
export interface ClientWrite extends IdempotentWrite, Authorship {
  /** Never set: only the other kinds of `Write` name their kind. */
  readonly kind?: undefined;
  readonly ops: readonly (Op | BackOp)[];
  /** What the writer had seen, and so what this write replaces. "blind": this node's current values. Dots: exactly
   *  those the client saw. A vector: all values of the row that it covers (for rows with more dots than a context can
   *  list, and for readers of changes). Both: what either names. */
  readonly seen:
    | "blind"
    | ({ readonly dots: readonly Dot[] } & SeenNames)
    | ({ readonly vector: VersionVector } & SeenNames)
    | { readonly dots: readonly Dot[]; readonly vector: VersionVector; readonly unnamed?: Unnamed };
  /** For a blind write: it leaves the concurrent values that a plain read doesn't show. */
  readonly keepsHidden?: true;
  /** The vector in `seen` also covers the edits that a delete hides (crdt/remainder.ts). */
  readonly coversRemainder?: true;
  /** The paths of the JSON values that a merge patch changes in part (core/conflicts/concurrent-patches.ts). */
  readonly patched?: readonly (readonly string[])[];
  /** The write is an edit of a device, which names the values that it removes. */
  readonly named?: NamedWrite;
  /** By the names of escrow shares, the version of the last count that the writer saw (escrow/moved-shares.ts). */
  readonly seenCounts?: ReadonlyMap<string, number>;
  /** The bounded counters that this write creates need no majority (crdt/escrow/escrow-opening.ts), because the writer knows
   *  that there is no rival. */
  readonly stockOpening?: "at once";
  /** The paths of the bounded counters that earlier writes of the same atomic batch create in this record. */
  readonly newStocks?: readonly (readonly string[])[];
  /** The write is a step in the creation of a unique key. */
  readonly step?: ContestStep;
  readonly requestId?: string;
  /** The protocol has its own limit on the number of operations, so `limits.ops_per_request` doesn't apply. */
  readonly hasOwnOpsLimit?: true;
  /** The write resolves a conflict, so it is accepted even if disk space is low. */
  readonly settles?: boolean;
  /** The object store writes only to buckets that its clients have created, so its buckets need no declaration. */
  readonly isOfObjectStore?: true;
  /** Checks the row inside the transaction, before anything is planned. It throws InputError to refuse the write
   *  (If-Match). `alike` has other rows in which clients had written the same; `ends` says when the values expire. The
   *  replica adds the stored row. */
  readonly guard?: (
    row: Row,
    alike?: Iterable<Row>,
    ends?: Pick<ReadResult, "expiresMs" | "phases" | "ended" | "remainder">,
    stored?: Row,
  ) => void;
  /** Validates the write's effect, inside the transaction. A request that was already applied is not validated
   *  again. */
  readonly judge?: Judge;
  /** An earlier attempt may have been applied at a node that this node has had no contact with since. */
  readonly retry?: Retry;
  /** The values depend on this node's state: another node that accepts the same request may write different values. */
  readonly hasOwnValues?: boolean;
  /** Holds that end with this write (replica/escrow/hold.ts). */
  readonly endsHolds?: readonly Dot[];
  /** True once the request has waited for parts of the record that this node is missing
   *  (replica/write/causal-wait.ts). */
  readonly hasWaited?: boolean;
  /** When the record expires: `ttlMs` after this write, or at `untilMs` (wall ms). Null: never. "kept": as before,
   *  although the values are rewritten. If absent, an existing record keeps its expiry, and a new record gets its
   *  bucket's default. */
  readonly life?: { readonly ttlMs: number } | { readonly untilMs: number } | null | "kept" | undefined;
  /** The values were written earlier, on a device. */
  readonly offline?: OfflineWrite;
  /** This field and the next two are as in `TtlOptions`. */
  readonly continuesRecord?: true;
  readonly repeats?: readonly Cell[] | undefined;
  readonly isOfSeenRecord?: (value: Cell) => boolean;
  /** The request is traced, and this is the span of its commit. */
  readonly span?: Span;
  /** Runs inside the transaction, and replaces `ops` and `life` by what suits the record at that moment. Null: nothing
   *  is written. Limits are checked before, on `ops`. It may run more than once. */
  readonly revise?: (current: CurrentRecord) => Pick<ClientWrite, "ops" | "life"> | null;
}

/** See db/records/unique-create.ts. `dots` are those of the contender's bid. Only `create` has operations. */
export type ContestStep = { readonly round: number } & (
  | { readonly kind: "bid"; readonly contender: ValueId | undefined }
  | { readonly kind: "withdraw"; readonly dots: readonly Dot[] }
  | { readonly kind: "award" | "create"; readonly dots: readonly Dot[]; readonly winners: readonly ValueId[] }
);

/** A record inside a transaction, after the earlier requests. */
export interface CurrentRecord extends Pick<ReadResult, "row"> {
  readonly expiresMs: number | undefined;
  readonly phases: ReadResult["phases"];
  /** The row with its expired and hidden cells. */
  readonly stored: Row;
  /** The time that decides what has expired, and from which a TTL counts (wall ms). */
  readonly nowMs: number;
  /** One for each earlier request of the batch; null if it has no idempotency key. */
  receipts(): readonly (Receipt | null)[];
}

/** A causal context may also name values by id, and counts by their ranges. */
export interface SeenNames {
  readonly names?: Names;
  /** Set for a context of this home: the ids of its values that don't follow from its dots. */
  readonly ids?: readonly ValueId[];
  readonly abridged?: Abridged;
  readonly unnamed?: Unnamed;
  /** The context is of a read that found no record. */
  readonly sawNoRecord?: true;
  /** For a unique key: which of its records the reader saw. */
  readonly incarnation?: ValueId;
}

/** Marks a view of a whole record that says nothing of its counts (write/unnamed-counts.ts). */
export interface Unnamed {
  readonly source: "feed" | "context";
  /** The dots that the record had then, if they are known. They may be of another home. */
  readonly dots: readonly Dot[];
  /** For a feed token: the first dots of further sums, which the writer knows from its own writes. */
  readonly sums?: readonly Dot[] | undefined;
  /** For a feed token: the bucket may have moved since. */
  readonly hasMoved?: boolean;
}

/** Marks a context that had no room for all its dots or names (write/abridged-context.ts). */
export interface Abridged {
  /** The names that it lists, and the digest of the counts that it leaves out (write/earlier-sums.ts). */
  readonly compact?: { readonly latest: Names; readonly digest: number };
}

export interface NamedWrite {
  /** The id of the values that the write adds, and of the record if the write creates it. */
  readonly id: ValueId;
  readonly namings: readonly Naming[];
  /** What the writer saw of the whole record, if the write sets a TTL. */
  readonly all?: Names | undefined;
}

/** Both times are by this node's wall clock. */
export interface Retry {
  readonly firstSentMs: number;
  readonly arrivalMs: number;
}

export interface Judge {
  /** True if the verdict depends on the values that a write removes. They must be at this node then. */
  readonly asksWhatGoes: boolean;
  /** May the caller remove values at this path and below that this node can't inspect? True if absent. */
  mayRemoveUnseen?(path: readonly string[]): boolean;
  /** Throws InputError to refuse the write. */
  check(request: Pick<ClientWrite, "bucket" | "ops">, effect: WriteEffect): void;
}

/** The rows have all siblings, and nothing that has expired. */
export interface WriteEffect {
  /** Set once the request has used up its budget for schema checks. A validator with a schema throws it. */
  readonly overBudget?: Error | undefined;
  readonly before: Row;
  /** The same object if the write changes nothing. */
  readonly after: Row;
  /** The write gives the record an expiry, or an earlier one. The default TTL of a bucket doesn't count. */
  readonly endsSooner: boolean;
  /** If `endsSooner`: the values that outlive that expiry, because the writer has not seen them. */
  readonly lasting?: Row | undefined;
}

/** Brings a record's values from another replica, or removes the values that went there (replica/migration/). */
export interface MigrationWrite extends IdempotentWrite, Authorship {
  /** With an idempotency key: the digest of the values that the request wrote in the other replica. A retry that another
   *  node accepts meanwhile is a duplicate only if it has the same digest. */
  readonly digest?: Uint8Array | undefined;
  readonly kind: "migration";
  /** The attempt of the move that writes; null for stray records. */
  readonly attempt: number | null;
  readonly isRemoval: boolean;
  /** Returns the entries for the stored row. The first one gets the dot `next`. */
  readonly plan: (stored: Row, next: Dot) => readonly PlannedEntry[];
}

/** Collects a record's garbage: removes tombstones and the cells that they hide, or folds counters (replica/gc/). */
export interface GcWrite extends RowKey, Authorship {
  readonly kind: "gc";
  /** Returns the entries for the stored row. */
  readonly plan: (stored: Row) => readonly PlannedEntry[];
}

/** An entry that has no dots yet. Without a stamp, it is stamped when it is written. */
export interface PlannedEntry {
  readonly adds: readonly Add[];
  readonly removes: readonly Dot[];
  readonly stamp?: Stamp;
}

export function isClientWrite(write: Write): write is ClientWrite {
  const { kind } = write;
  return kind !== "migration" && kind !== "gc";
}

export interface WriteResult {
  /** The row after the write. */
  readonly row: Row;
  readonly keyHash: Uint8Array;
  /** The row's digest, where it is known. */
  readonly digest: Digest | undefined;
  /** When the record expires (wall ms). */
  readonly expiresMs?: number;
  /** As in `ReadResult`. */
  readonly phases?: readonly Phase[];
  readonly partition: number;
  /** The dots that the entry took (a pure removal takes one, too). If the request was already applied, the dots of all
   *  its duplicates, with those of the first application last. Empty if nothing changed. */
  readonly dots: readonly Dot[];
  /** The dots that the write removed. For a request that was already applied, a long list is no longer known, and this
   *  is empty. */
  readonly removed?: readonly Dot[];
  /** True if the request was already applied, so that nothing was written now. */
  readonly isRepeated: boolean;
  readonly stamp: Stamp | null;
  /** What a session that made this write has seen: this partition's vector after the commit. */
  readonly vector: VersionVector;
  /** Covers no write that `row` is missing. */
  readonly contextVector?: VersionVector | undefined;
}

/** One request of an atomic batch was refused, so none of the batch was applied. */
export class RefusedItem extends Error {
  override name = "RefusedItem";
  readonly at: number;
  readonly refusal: Error;
  constructor(at: number, refusal: Error) {
    super(refusal.message);
    this.at = at;
    this.refusal = refusal;
  }
}

export interface ScanRange extends KeyRange {
  /** Also finds the absent records whose delete is in conflict with an edit, each with the row of that conflict. */
  readonly withRemainders?: boolean;
}

/** Rows up to the one that reaches a bound of the range. Rows without live dots are left out. */
export interface Page<Place extends RowKey = RowKey> {
  readonly rows: readonly (Place & ScanResult)[];
  /** The place after which the next page begins; null at the end. */
  readonly next: Place | null;
}

/** A scan hashes no keys: that would take a tenth of its time, and few of its callers need the hashes. */
export type ScanResult = Omit<ReadResult, "keyHash">;

export interface ReadResult {
  /** Empty when the key is absent. */
  readonly row: Row;
  readonly keyHash: Uint8Array;
  /** The row's digest, where it is known. */
  readonly digest: Digest | undefined;
  /** When the record expires (wall ms). */
  readonly expiresMs?: number;
  /** Set if some values expire before the rest: the current phase, and the later phases that still have values. */
  readonly phases?: readonly Phase[];
  /** Set if the record has expired: when (wall ms), and its last dot. */
  readonly ended?: { readonly atMs: number; readonly last: Dot };
  /** Set if the record is absent, and a delete is in conflict with an edit: the row of that conflict. */
  readonly remainder?: Row;
  readonly partition: number;
  /** Covers everything in the row, and nothing that the reader could not have seen. Taken before the read. */
  readonly contextVector: VersionVector;
  /** Covers at least everything that the reader saw. Taken after the read, for session tokens. */
  readonly sessionVector: VersionVector;
}

export interface Deletion {
  readonly author: string;
  /** True if the record was removed because it had expired. */
  readonly hasEnded?: boolean;
  readonly node: NodeId;
  readonly atMs: number;
  readonly reason?: string;
  readonly entry: Entry;
}

export interface PartitionSeen {
  readonly partition: number;
  readonly vector: VersionVector;
}

/** Whether a causal context covers a dot. */
export function hasSeen(seen: Exclude<ClientWrite["seen"], "blind">): (dot: Dot) => boolean {
  const named = new Set("dots" in seen ? seen.dots.map(dotKey) : []);
  return (dot) => ("vector" in seen && seen.vector.covers(dot)) || named.has(dotKey(dot));
}

/** @param vectors one for each partition, in their order */
export function seenOf(vectors: readonly VersionVector[]): PartitionSeen[] {
  return vectors.map((vector, partition) => ({ partition, vector }));
}

/** A read as a client sent it: path and query unchanged, and the headers that matter. */
export interface ReadRequest {
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
  /** A chunk of an object that the requesting node forwards. */
  readonly body?: Uint8Array | undefined;
}

/** The presence state of an open document, for other nodes. It is never stored. Null requests the other node's
 *  state. */
export interface PeerHint extends RowKey {
  readonly presence: Uint8Array | null;
}

/** Stores small node-local values next to the data. `remember` resolves to false if the disk is full. */
export interface LocalState {
  /** The values that were stored before this start. */
  readonly remembered: ReadonlyMap<string, string>;
  remember(name: string, value: string): Promise<boolean>;
}

/** The largest response to a `ReadRequest`. A frame holds no more than 16 MiB. */
export const ANSWER_BYTES_MAX: number = 15 * 2 ** 20;
