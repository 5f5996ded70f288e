import type { ActorId, NodeId } from "../kernel/ids.ts";

// The interface of the storage engine, so that a replica behaves the same on SQLite and in a simulation.

export { DamagedError, damagedLog, damagedSnapshot, StoreFailedError } from "./store-errors.ts";

/** What a node keeps on disk: tables of opaque bodies (crdt/ says what is in them). One writer commits, one transaction at a time. Reads
 *  see the last commit, and each read of many bodies has a limit in bytes (I12). Each implementation must pass `store.test-kit.ts`. */
export interface Store {
  /** Reads the state that a node needs in memory at startup. Called once, before the first commit. Scans no rows, and only the log
   *  records that are flagged `awaits`. */
  load(): Promise<StoreState>;

  /** Applies a commit in one transaction. Resolves when it is durable (fsync included). The caller waits for each commit before the next.
   *  Rejects with DiskFullError if the disk is full, and nothing has changed then. After any other rejection the state of the file is
   *  unknown, and the process must stop (I13). */
  commit(commit: Commit): Promise<void>;

  /** Returns the rows at the first of these keys, in the order of the keys: as many as have bodies of `maxBytes` together, but at least
   *  one row if there is any. So the result may be shorter than `keys`. */
  readRows(keys: readonly SoughtKey[], maxBytes: number): Promise<(RowRead | undefined)[]>;
  /** Returns rows of a bucket after the key `after`, sorted by the UTF-8 bytes of their keys. Returns as many as `limit` and `maxBytes`
   *  allow, but at least one if there is any. */
  scanKeys(range: KeyRange): Promise<RowRead[]>;
  /** Returns rows sorted by slot (of a leaf or a partition) after the place `after`, as many as `maxBytes` allows, but at least one if
   *  there is any. All parts of a document share a slot, so a page may end within a slot. */
  pageSlots(slots: SlotRange, after: SlotPlace | null, maxBytes: number): Promise<SlotPage>;
  /** Returns each bucket that has rows, sorted, with the number of its rows, and how many of those are device marks, if any
   *  (kernel/device-mark-keys.ts). The counts and the listing are as of the last commit before this call, unless an index is
   *  rebuilt meanwhile. This reads a whole index, so it is not for hot paths, but later commits don't wait for it. */
  buckets(listing?: Listing): Promise<{ bucket: string; rows: number; marks?: number }[]>;
  /** Returns rows with a conflict flag after the row `after`, sorted by bucket and key. */
  scanConflicts(range: ConflictRange): Promise<RowRead[]>;
  countConflicts(): Promise<number>;
  /** Returns the same rows through the conflict index (see `Opening`), which can also sort by age and filter. */
  scanOpenings(range: OpeningRange): Promise<OpenedRead[]>;
  countOpenings(): Promise<OpeningCount[]>;

  /** Returns log records with pos > afterPos, sorted by pos. At least one if there is any, else as many as the limits allow. Rejects
   *  with DamagedError if one of them has a bad checksum. */
  readLog(afterPos: number, limit: number, maxBytes: number): Promise<LogRecord[]>;
  /** Returns the records of one actor in one partition with `last` >= fromSeq, in order. The limits work as in `readLog`. */
  readLogOf(partition: number, actor: ActorId, fromSeq: number, limit: number, maxBytes: number): Promise<LogRecord[]>;
  /** Returns the actors that have records in the log, for each partition. While the disk is full, the newest ones may be missing. */
  logActors(): Promise<Pick<LogRecord, "partition" | "actor">[]>;
  /** `oldestAtMs` is the time of the undamaged record with the lowest pos. */
  logSize(): Promise<{ records: number; bytes: number; oldestAtMs: number | null }>;

  readDeletion(key: RowKey): Promise<Uint8Array | undefined>;
  /** Returns journal records, the newest first. The limits work as in `scanKeys`. */
  readJournal(filter: JournalFilter, maxBytes: number): Promise<JournalRead[]>;
  /** Sums up the journal's records with seq > afterSeq. If there are none, `lastSeq` is 0 and `oldestAtMs` is null. */
  journalSize(afterSeq: number): Promise<{ bytes: number; lastSeq: number; oldestAtMs: number | null }>;

  /** Takes a consistent snapshot of the rows in these slots, as of the last commit before this call. Later commits don't affect it. If
   *  the rows exceed `maxBytes`, the snapshot has only the leading ranges that fit, but at least one. Rejects with "damaged" in the
   *  message if a row's checksum is bad. */
  openSnapshot(slots: readonly SlotRange[], maxBytes?: number): Promise<StoreSnapshot>;

  /** Data that came from peers and isn't part of this node's data yet. */
  readonly staging: Staging;

  readonly checks: StoreChecks;

  /** Resolves if something other than a commit finds that the file can't be trusted: a read that hits a corrupt file structure, or a
   *  failed checkpoint. The process must stop then, as after a failed commit. Later commits and reads are refused. */
  readonly failed: Promise<Error>;

  /** The bytes that the data uses, and the free bytes on its disk (Infinity if unknown). */
  usage(): Promise<DiskRoom & { dataBytes: number }>;
  /** Flushes all rows into the database file, so that processes that read the file directly can see them. Rejects with
   *  DiskFullError if the disk is full. */
  placeRows(): Promise<void>;
  /** Waits for a pending commit, then releases everything. May be called more than once. */
  close(): Promise<void>;
}

/** Searches for damage that ordinary reads may never hit. Commits and reads continue meanwhile. */
export interface StoreChecks {
  /** Reads the whole log. The result covers at least the records that were committed before this call and are not yet truncated. */
  log(): Promise<LogSurvey>;
  /** Compares all indexes with their tables, and rebuilds the damaged ones. Callers share a check that is running.
   *  @param maxAgeMs skip the check if the last one finished within this time */
  indexes(maxAgeMs?: number): Promise<void>;
  /** Sets the single listener that is called for each table whose indexes were rebuilt, including rebuilds before this call. Data that
   *  was written while an index was damaged may be inconsistent. */
  onReindexed(listener: (table: string) => void): void;
}

export interface LogSurvey {
  /** The seqs of the undamaged records. Spans may overlap, and come in any order. */
  readonly sound: readonly LogSpan[];
  /** The pieces of the log with a bad checksum, for `dropLog`. Which records they contained is not known for certain. */
  readonly damaged: readonly number[];
}

export type LogSpan = Pick<LogRecord, "partition" | "actor" | "first" | "last">;

export interface StoreSnapshot {
  /** Returns rows of the snapshot in slot order, from row number `offset` on: about `maxBytes` of them, and at least
   *  one if there are more. */
  read(offset: number, maxBytes: number): Promise<StoredRow[]>;
  readonly rows: number;
  /** How many of the requested ranges the snapshot holds. */
  readonly ranges: number;
  close(): Promise<void>;
}

/** The slots from `from` up to, but not including, `to`. */
export interface SlotRange {
  readonly from: number;
  readonly to: number;
}

/** A row's position in slot order, used as a cursor. */
export interface SlotPlace {
  readonly slot: number;
  /** Tells rows of the same slot apart. Only the store reads it. */
  readonly id: number;
}

export interface SlotPage {
  readonly rows: readonly RowRead[];
  /** The place after which the next page begins; null if no rows were left. */
  readonly last: SlotPlace | null;
}

/** Holds downloaded leaves of partitions, as bytes. They survive a restart, but may be lost, in which case they are fetched again. No
 *  other method of the store returns them. Staging doesn't wait for fsync, so its calls may overlap commits. */
export interface Staging {
  /** Replaces what was stored of these leaves, in one transaction. Rejects with DiskFullError; nothing is left of the partition then. */
  put(partition: number, leaves: readonly StagedLeaf[]): Promise<void>;
  /** Returns, for each leaf, the sum that was given to `put`. */
  sums(partition: number): Promise<ReadonlyMap<number, Uint8Array>>;
  /** Returns a leaf's body; undefined if the leaf is missing or damaged. */
  read(partition: number, leaf: number): Promise<Uint8Array | undefined>;
  drop(partition: number): Promise<void>;
  /** Drops everything. */
  clear(): Promise<void>;
}

export interface StagedLeaf {
  readonly leaf: number;
  readonly sum: Uint8Array;
  readonly body: Uint8Array;
}

export interface RowKey {
  readonly bucket: string;
  readonly key: string;
}

/** A key to look up. If `slot` is given, the key counts as absent only if the slot index has no such row either. */
export interface SoughtKey extends RowKey {
  readonly slot?: number;
}

export interface StoredRow extends RowKey {
  /** The top 32 bits of the key's hash, unsigned: partition bits, then leaf bits, then more. */
  readonly slot: number;
  readonly body: Uint8Array;
  /** True if the row is in conflict (docs/internals/data.md, Conflicts). The index of conflicts covers this flag. */
  readonly conflict: boolean;
}
/** A row as read from the store. `body` is null if the checksum (over bucket, key, slot and body) does not match. */
export type RowRead = Omit<StoredRow, "body"> & { readonly body: Uint8Array | null };

export interface KeyRange {
  readonly bucket: string;
  readonly prefix: string;
  /** Exclusive, in the direction of the scan. */
  readonly after?: string;
  /** True for descending order. */
  readonly isReverse?: boolean | undefined;
  readonly limit: number;
  readonly maxBytes: number;
}

/** Asks for all rows of a bucket, page by page. */
export interface Listing {
  readonly bucket: string;
  readonly onRows: (rows: readonly RowRead[]) => void;
}

export interface ConflictRange {
  readonly bucket?: string;
  readonly after?: RowKey;
  readonly limit: number;
  /** The limit for keys and bodies together. One row is returned in any case. */
  readonly maxBytes: number;
}

/** An entry of the conflict index: what a list of conflicts needs to select a row without reading it. */
export interface Opening {
  readonly openedMs: number;
  /** The regions where the row's values were written. Rows with the same regions are counted together. */
  readonly regions: readonly string[];
  /** Lists of conflicts are filtered by these tags. */
  readonly tags: readonly string[];
}

export interface OpeningPlace extends RowKey {
  readonly openedMs: number;
}

export interface OpeningRange {
  /** Sorted by bucket and key, or with the oldest conflicts first. */
  readonly order: "key" | "age";
  readonly bucket?: string;
  /** The prefix of the keys. Only together with `bucket`. */
  readonly prefix?: string;
  /** The conflict has all of these tags. At most OPENING_TAGS_MAX. */
  readonly tags: readonly string[];
  readonly openedBeforeMs?: number;
  /** The list begins after this place. */
  readonly after?: OpeningPlace;
  readonly limit: number;
  /** The limit for keys and bodies together. One row is returned in any case. */
  readonly maxBytes: number;
}

export const OPENING_TAGS_MAX = 3;

export type OpenedRead = RowRead & { readonly openedMs: number };

/** The number of open conflicts in one bucket whose values were written in the same regions. */
export interface OpeningCount {
  readonly bucket: string;
  readonly regions: readonly string[];
  readonly open: number;
  readonly oldestMs: number;
}

export interface LogRecord {
  /** The position in this node's log, assigned by the caller. It increases across all partitions and is never reused. */
  readonly pos: number;
  readonly partition: number;
  readonly actor: ActorId;
  readonly first: number;
  readonly last: number;
  readonly body: Uint8Array;
  /** When the record was applied here, in ms of wall-clock time. */
  readonly atMs: number;
  readonly slot: number;
  /** How the record changed the sums of its leaf, 16 bytes each. At startup, changes newer than the saved sums are replayed. */
  readonly digestDelta: Uint8Array;
  readonly inventoryDelta: Uint8Array;
  /** The change of the partition's number of rows with live dots: +1, 0 or -1. */
  readonly recordDelta: number;
  /** True if the record removed a dot that the vector did not cover. `load` returns such records until they are truncated. */
  readonly awaits: boolean;
}

export interface JournalRecord extends RowKey {
  readonly seq: number;
  readonly atMs: number;
  readonly body: Uint8Array;
}

/** The records of one key or of all keys, with seq < beforeSeq. */
export interface JournalFilter {
  readonly key?: RowKey;
  readonly beforeSeq?: number;
  readonly limit: number;
}

/** A record of the journal as it was read. Its body is null if it is damaged. */
export interface JournalRead extends Omit<JournalRecord, "body"> {
  readonly body: Uint8Array | null;
}

/** One transaction. The rows are applied first, then the log, then everything else. Each list may be empty. */
export interface Commit {
  /** A row with `body: null` is deleted. */
  readonly rows: readonly (RowKey & {
    readonly slot: number;
    readonly body: Uint8Array | null;
    readonly conflict: boolean;
  })[];
  /** By how much these rows have shrunk, roughly. A store may need that much memory to replace them. */
  readonly freedBytes?: number;
  readonly log: readonly LogRecord[];
  /** Truncates the log: removes the records of an actor in a partition up to a seq. */
  readonly cutLog: readonly VectorEntry[];
  /** Removes the damaged pieces of the log that `checks.log()` reported. */
  readonly dropLog?: LogSurvey["damaged"];
  /** The new seqs of actors in the vectors of partitions. */
  readonly vectors: readonly VectorEntry[];
  readonly floors: readonly VectorEntry[];
  /** Replaces the packed vectors of these partitions. They include all entries of the partitions in `vectors` and `floors`, of this
   *  commit and of earlier ones, so the store forgets these entries. From then on, earlier releases refuse the store. */
  readonly packed?: PackedVectors;
  /** The vectors that peers have acknowledged; null forgets one. */
  readonly acks: readonly { readonly peer: NodeId; readonly partition: number; readonly vector: Uint8Array | null }[];
  /** The sums of all leaves of these partitions. */
  readonly sums: readonly SavedSums[];
  /** The sums of the leaves that have changed since a partition's `sums`. They replace its earlier changed leaves. */
  readonly changedLeaves?: readonly SavedSums[];
  /** Damaged leaves, each with the vector at its last damage; null if the leaf has healed. */
  readonly damaged: readonly {
    readonly partition: number;
    readonly leaf: number;
    readonly vector: Uint8Array | null;
  }[];
  readonly deletions: readonly (RowKey & { readonly atMs: number; readonly body: Uint8Array | null })[];
  readonly journal: readonly JournalRecord[];
  /** Updates of the conflict index. `opening` is null if the row is no longer in conflict. An existing entry keeps its `openedMs`. */
  readonly openings: readonly (RowKey & { readonly opening: Opening | null })[];
  readonly settings: readonly { readonly name: string; readonly value: string }[];
  /** Deletions and journal records that are older than this are forgotten. */
  readonly forgetBeforeMs?: { readonly deletions: number; readonly journal: number };
}

/** Sums of a partition's leaves, up to and including log position `pos`. */
export interface SavedSums {
  readonly partition: number;
  readonly pos: number;
  readonly body: Uint8Array;
}

export interface VectorEntry {
  readonly partition: number;
  readonly actor: ActorId;
  readonly seq: number;
}

/** The vectors and floors of partitions with many runs (crdt/vectors/packed-vectors.ts). */
export interface PackedVectors {
  /** The names of the runs, for all partitions. Null in a commit that doesn't change them. */
  readonly actors: Uint8Array | null;
  readonly partitions: readonly { readonly partition: number; readonly body: Uint8Array }[];
}

/** The commit without the entries that its packed vectors include. */
export function withoutPackedEntries(commit: Commit): Commit {
  if (!commit.packed) return commit;
  const packed = new Set(commit.packed.partitions.map(({ partition }) => partition));
  const isLeft = ({ partition }: VectorEntry): boolean => !packed.has(partition);
  return { ...commit, vectors: commit.vectors.filter(isLeft), floors: commit.floors.filter(isLeft) };
}

export interface StoreState {
  readonly settings: ReadonlyMap<string, string>;
  /** Absent if no commit had any. `vectors` and `floors` have the entries that were committed since. */
  readonly packed?: PackedVectors;
  readonly vectors: readonly VectorEntry[];
  readonly floors: readonly VectorEntry[];
  readonly acks: readonly { readonly peer: NodeId; readonly partition: number; readonly vector: Uint8Array }[];
  readonly sums: readonly SavedSums[];
  /** The last ones of each partition, even if its `sums` are newer. Damaged ones are left out: the log replaces them. */
  readonly changedLeaves: readonly SavedSums[];
  /** Partitions whose saved sums have a bad checksum. Startup can recompute the sums from other data. */
  readonly lostSums: readonly number[];
  readonly damaged: readonly { readonly partition: number; readonly leaf: number; readonly vector: Uint8Array }[];
  /** Damaged records are left out: the stubs in their rows still say what they removed. */
  readonly awaiting: readonly LogRecord[];
  /** The highest log position and journal seq ever used, even if those records were truncated since. 0 at first. */
  readonly lastPos: number;
  readonly lastJournalSeq: number;
}

const EMPTY_COMMIT: Commit = {
  rows: [],
  log: [],
  cutLog: [],
  vectors: [],
  floors: [],
  acks: [],
  sums: [],
  damaged: [],
  deletions: [],
  journal: [],
  openings: [],
  settings: [],
};

/** The disk has no space for a commit. Nothing of the commit was written, and the store remains usable. */
export class DiskFullError extends Error {
  override name = "DiskFullError";
  constructor(cause?: unknown) {
    super("the disk is full: nothing was written", { cause });
  }
}

/** Makes a commit with only these parts. */
export function commitOf(parts: Partial<Commit>): Commit {
  return { ...EMPTY_COMMIT, ...parts };
}

/** The size of a disk, and how much of it is free. */
export interface DiskRoom {
  readonly freeBytes: number;
  readonly totalBytes: number;
  /** Each file and folder needs an inode. Absent if the file system has no limit on them. */
  readonly inodes?: { readonly free: number; readonly total: number };
}
