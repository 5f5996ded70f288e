import type { Cell, Dot, Layout, VersionVector } from "../../crdt/index.ts";
import type { ActorId, NodeId, Region } from "../kernel/ids.ts";
import type {
  JournalFilter,
  JournalRecord,
  OpeningCount,
  OpeningPlace,
  OpeningRange,
  RowKey,
} from "../storage/store.ts";
import type { Reclaimed } from "./escrow/stock-reclaim.ts";
import type { StockWatch } from "./escrow/stock-watch.ts";
import type { ExpiredKeys } from "./expiry/expired-keys.ts";
import type { IgnoredCounts } from "./gc/ignored-counts.ts";
import type { Durability } from "./peers/durability.ts";
import type { FollowerSync } from "./peers/follower-sync.ts";
import type { ChangedKeys, FeedPosition } from "./read/changed-keys.ts";
import type { DocumentStore } from "./read/documents.ts";
import type { ReplicaEvent } from "./read/event-bus.ts";
import type { HistoryFloors } from "./read/history-floors.ts";
import type { LoggedWrite } from "./read/logged-writes.ts";
import type { VectorSummaries } from "./read/vector-summaries.ts";
import type { WriterSums } from "./read/writer-sums.ts";
import type { KeyReservations } from "./reservations/key-reservations.ts";
import type { Program } from "./types/program.ts";
import type {
  ClientWrite,
  Deletion,
  Page,
  PartitionSeen,
  PeerHint,
  ReadResult,
  ScanRange,
  WriteResult,
} from "./types/records.ts";
import type { ReplicaSet } from "./types/replica-set.ts";
import type { Loss, PeerSync, Ready, RepairProgress, ReplicaSizes, ReplicaStatus } from "./types/status.ts";
import type { Watermarks } from "./watermarks/watermarks.ts";
import type { Received } from "./write/jobs.ts";

// The replica's interface to the layers above it, so that they depend on none of its internals.

export type { BackoffState } from "../runtime/async/backoff.ts";
export { StoreFailedError } from "../storage/store.ts";
export type { ExpiredKeys } from "./expiry/expired-keys.ts";
export { isShortOfInodes, levelOf as roomLevelOf } from "./limits/disk-space.ts";
export type { FollowerRpc } from "./peers/follower-rpc.ts";
export {
  type ChangedKeys,
  type FeedPosition,
  type KeyParts,
  listedBytes,
  type TakenKeys,
} from "./read/changed-keys.ts";
export type { ReplicaEvent } from "./read/event-bus.ts";
export { dotsIn } from "./read/log-positions.ts";
export { START_BITS_MODULUS, type VectorSummaries } from "./read/vector-summaries.ts";
export type { WriterSums } from "./read/writer-sums.ts";
export { LEASE_MS as RESERVATION_LEASE_MS } from "./reservations/grantor.ts";
export type { Reservation } from "./reservations/key-reservations.ts";
export { detoursOf } from "./status/detours.ts";
export { isPlaceholder, placeholderOf, randomOfActor } from "./types/abbreviated-actors.ts";
export { mustBeOpen } from "./types/bucket-rules.ts";
export type { Program, ProgramRows } from "./types/program.ts";
export * from "./types/records.ts";
export { RetiredActors, type RunsBefore } from "./types/retired-actors.ts";
export type * from "./types/status.ts";
export type { GrayReason } from "./types/status.ts";
export { type Loss, totalLoss } from "./types/status.ts";
export { ignoreTransient, isTransient } from "./types/transient-errors.ts";
export { Unavailable } from "./types/unavailable.ts";
export { NoUniqueRecord, Outbid, ReplacedRecord, uniqueKeyRefusal } from "./types/unique-refusals.ts";
export { isSummary, SUMMARY_DETAILS } from "./types/vector-summary.ts";
export { isMet, type Level, levelName, levelOf } from "./types/write-levels.ts";
export type { LateOwner, StalenessBound } from "./watermarks/watermarks.ts";
export type { ConflictChange } from "./write/conflict-tracker.ts";

/** What a replica offers to the HTTP API and to other parts of the node. A method that takes user input rejects with
 *  InputError (a slug, and what to do) if the input is wrong, and has then changed nothing. It rejects with
 *  `Unavailable` on a temporary failure, and with `StoreFailedError` on a permanent one, when the node is about to
 *  stop. */
export interface ReplicaApi {
  readonly node: NodeId;
  readonly region: Region;
  readonly layout: Layout;
  readonly owners: ReplicaSet;
  readonly ignoredCounts: Pick<IgnoredCounts, "recent">;
  /** Bounded counters that need an operator. */
  readonly stock: Pick<StockWatch, "problems"> & {
    /** Gives the lost shares at all members to live nodes. Only for the replica that all members hold. */
    reclaim(isDryRun: boolean): Promise<Reclaimed>;
  };
  /** Knows which nodes have a write on disk, and waits until enough of them do. */
  readonly durability: Pick<Durability, "holders" | "isPossible" | "reach" | "refresh" | "join" | "secondReplica">;
  /** Reserves keys at a majority of the owners. */
  readonly reservations: Pick<KeyReservations, "reserve">;
  /** Knows how stale this replica can be, and waits until it is fresh enough. */
  readonly watermarks: Pick<Watermarks, "stalenessMs" | "reach">;
  /** Shortens vectors for tokens, whatever the number of past runs. */
  readonly summaries: VectorSummaries;
  /** Only a follower has it. */
  readonly followerSync?: Pick<FollowerSync, "run" | "reach"> | null;
  readonly documents: Pick<DocumentStore, "read" | "all" | "settled" | "isKnownToAll" | "replace" | "list">;
  /** Says whether this replica may be read. It may not while it is missing data that other nodes had when it started.
   *  For several records that belong `together`, it also may not while snapshots of partitions are being fetched from
   *  peers. */
  readonly readiness: { check(together?: boolean): Ready };
  readonly ends: Pick<ExpiredKeys, "nowMs" | "earliestNowMs">;
  /** The actor under which this node writes now. */
  actor(): ActorId;

  /** Plans, applies and commits one write; resolves when it is durable here (I1). A request that changes nothing
   *  (removing what is absent) commits nothing and has no dots. */
  write(request: ClientWrite): Promise<WriteResult>;
  /** Like `write` for each request, but all accepted requests share one transaction. A refused request doesn't hold
   *  back the others.
   *  @param isAtomic either all requests are applied together, at every node, or none is: then each result is the same
   *  refusal */
  writeAll(requests: readonly ClientWrite[], isAtomic?: boolean): Promise<(WriteResult | Error)[]>;
  /** Runs a program, and commits its writes as one atomic batch. Resolves with the writes that changed something. Rejects
   *  if the program was aborted. */
  runProgram(program: Program): Promise<WriteResult[]>;

  /** Applies log entries as other nodes send them. Resolves with the gaps that keep some of them from being applied. */
  receive(bodies: readonly Uint8Array[]): Promise<Received>;

  /** The row as of the last commit. A damaged row is repaired from a peer first; rejects with Unavailable if no peer
   *  can do that. */
  read(key: RowKey): Promise<ReadResult>;
  /** Rows in key order.
   *  @param withMarks here and below: true if the marks of devices count as records
   *  (kernel/device-mark-keys.ts) */
  scan(range: ScanRange, withMarks?: boolean): Promise<Page>;
  buckets(withMarks?: boolean): Promise<{ bucket: string; rows: number }[]>;
  /** Who deleted an absent key last, as far as this node remembers. */
  deletion(key: RowKey): Promise<Deletion | undefined>;

  /** What this replica has now, as one vector for each partition. */
  written(): VersionVector[];
  /** Resolves with [] as soon as this node has all that `seen` covers, or after `timeoutMs` with what is missing. */
  waitFor(seen: readonly PartitionSeen[], timeoutMs: number): Promise<PartitionSeen[]>;
  /** Notes that another node returned this record to a client of this node. Later local writes to it are ordered after
   *  that version. */
  noteShownElsewhere(key: RowKey, seen: PartitionSeen): void;
  /** `partial`: an owner is unreachable, or there is no other owner. `catching-up`: this replica is still fetching what
   *  it has missed. */
  connectivity(): "full" | "catching-up" | "partial";
  /** Leaves out what every owner has, as far as this node knows. */
  notEverywhere(seen: readonly PartitionSeen[]): PartitionSeen[];
  /** Vectors that cover a bucket's deletes which some owner may still be missing. */
  unsettledDeletes(bucket: string): PartitionSeen[];

  /** The rows that are in conflict. */
  conflicts(range: OpeningRange, withRemainders?: boolean): Promise<Page<OpeningPlace>>;
  countConflicts(): Promise<number>;
  /** The number of conflicts, by bucket and by the regions in which their values were written. */
  conflictCounts(): Promise<readonly OpeningCount[]>;
  hashOf(key: RowKey): Uint8Array;
  /** The row whose key has this hash (the id of a conflict begins with it). */
  findByHash(keyHash: Uint8Array): Promise<(RowKey & ReadResult) | undefined>;
  /** Yields the newest records first, and leaves out those of dropped buckets. One record may have several MiB. */
  journal(filter: JournalFilter): AsyncIterable<JournalRecord>;
  /** The values of a record that a delete has removed beside an edit. Empty if no reachable owner has them. */
  readonly deletedValues: { find(key: RowKey, deleteId: string): Promise<readonly Cell[]> };
  /** Whoever shows old values from `writes`, `deletion` or `documents.all` must leave out those that this hides. */
  readonly historyFloors: Pick<HistoryFloors, "hidesWrite">;
  /** The entries that wrote these dots of a partition, in the order of the dots. */
  writes(partition: number, dots: readonly Dot[]): AsyncIterable<LoggedWrite>;

  /** Lists changed keys for a listener: those that changed since what it had seen, or from now on.
   *  @param more the rest of the listener's position, as it was reported at another node */
  changes(
    wants: (key: RowKey) => boolean,
    seen: readonly PartitionSeen[] | null,
    more?: Omit<FeedPosition, "seen">,
    withMarks?: boolean,
  ): ChangedKeys;

  /** The vectors that this replica had when they covered this many dots; null if they can't be recovered from its
   *  log. */
  seenAtDots(dots: number): Promise<PartitionSeen[] | null>;
  /** Like `seenAtDots`, for sums that any replica has computed. Waits up to `timeoutMs` for entries that they cover. */
  seenAtSums(sums: WriterSums, timeoutMs: number): Promise<PartitionSeen[] | null>;

  /** Sends a hint to every peer that can be reached. It may be lost. */
  hint(hint: PeerHint): void;

  status(): ReplicaStatus;
  /** The part of `status` that says which other owners respond. It is much cheaper. */
  heard(): Pick<PeerSync, "node" | "region" | "heardMs" | "isSilent">[];
  /** Queries the store for its sizes. */
  sizes(): Promise<ReplicaSizes>;
  /** Compares vectors with every reachable peer now, fetches what is missing, and compares sums. Resolves when that
   *  round is done. */
  syncNow(): Promise<PeerSync[]>;
  /** Starts a scrub and a Merkle comparison with all owners. Only one runs at a time: a second call gets the running
   *  one. */
  repair(): RepairProgress;
  repairProgress(): RepairProgress | null;
  /** Accepts the loss of data that damaged leaves are missing and no owner has, so that the leaves serve requests
   *  again. */
  acceptLoss(isDryRun: boolean): Promise<Loss>;

  /** Calls the listener on every event until the returned function is called. */
  subscribe(listener: (event: ReplicaEvent) => void, withMarks?: boolean): () => void;
}

export type { StockProblem } from "./escrow/stock-watch.ts";
export type { Receipt } from "./idempotency/receipts.ts";
export { type JournalEntry, readJournalRecord } from "./write/conflict-journal.ts";
export { digestOfEarlier, latestSums, type SeenSums, sumsIn } from "./write/earlier-sums.ts";
export type { Cell };
