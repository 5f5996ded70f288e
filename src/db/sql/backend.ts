import type { AgreedTable } from "../../core/metadata/tables.ts";
import type { RuleRanges } from "../../kernel/key-ranges.ts";
import type { LiveRow, QueryResult, ResultColumn, RowChange, SqlValue } from "./api.ts";
import type { TableRow } from "./rows.ts";

// The interface to whatever stores tables and runs statements: SQLite (sqlite/), or memory in a simulation.

/** A table as a node stores it. A bucket that moves to another home gets another file. */
export interface KeptTable extends AgreedTable {
  /** The number of the first shard of the bucket's home, which no other home ever has. Absent if the bucket has no home. */
  readonly firstShard?: number;
}

/** Version vectors of partitions, as bytes. */
export type StoredVectors = readonly (readonly [partition: number, vector: Uint8Array])[];

/** How far a table has followed its records. It is stored with the rows. */
export interface Watermark {
  /** The version vector seen of each partition. Empty while the table is being filled. */
  readonly seen: StoredVectors;
  /** A fingerprint of the policies that were used to compute the rows (core/conflicts/policy.ts). */
  readonly policies: string;
  /** Records that had expired by this time (wall ms, on the clock that reads use) have no rows. Older versions didn't store it. */
  readonly endedMs?: number;
}

/** The result of copying some of a bucket's records. */
export interface Copied {
  readonly looked: number;
  /** The last key that was copied; null if there are no more records. */
  readonly next: string | null;
  /** Keys of records whose current value only the replica can determine. They have no rows yet. */
  readonly unclear: readonly string[];
}

/** Receives the rows computed from one replica's records. Each call waits until the previous call has finished. */
export interface TableSink {
  /** Null if the table is new and empty. */
  readonly watermark: Watermark | null;
  /** The writes above the watermark that the rows may reflect (row-bound.ts). */
  readonly bound: StoredVectors;
  /** Keys whose rows another replica has written since the watermark. This replica may never get those changes. */
  readonly doubted?: readonly string[];
  /** Replaces the rows after a key (null: from the first one on) by the next records, read directly from the node's data file, so
   *  that the node has no work. Null if that isn't possible: then use `fill`. */
  copy(after: string | null): Promise<Copied | null>;
  /** Replaces the rows after one key and up to another (null: to the end). */
  fill(after: string | null, upTo: string | null, rows: readonly TableRow[]): Promise<void>;
  /** Writes and deletes rows in one transaction, together with the watermark and the bound, if any. */
  write(
    rows: readonly TableRow[],
    gone: readonly string[],
    watermark: Watermark | null,
    bound?: StoredVectors,
  ): Promise<void>;
  /** Says that the next write is only a part of one change. */
  tear?(): void;
  /** Ends a copy that is being made; `copy` then returns null. */
  endCopy(): void;
  close(): Promise<void>;
}

/** Texts by name, stored with the rows. Null removes a note. */
export type Notes = ReadonlyMap<string, string | null>;

/** One table's rows. */
export interface TableFile extends TableSink {
  /** The notes as they were when the file was opened. */
  readonly notes: ReadonlyMap<string, string>;
  /** Writes and deletes rows in one transaction, together with the notes. */
  writeNoted(rows: readonly TableRow[], gone: readonly string[], notes: Notes): Promise<void>;
  /** The next keys after this one (null: from the first one on). */
  keys(after: string | null, limit: number): Promise<readonly string[]>;
  /** Makes the indexes that are missing. `fill` does that by itself at the end. */
  index(): Promise<void>;
}

/** Thrown if a table's file can't be read or written any more. */
export class TableDamaged extends Error {
  override name = "TableDamaged";
}

export interface TableFiles {
  /** With fewer records `fill` is faster, because a copy takes time to start. */
  readonly copiesFrom: number;
  /** Opens a table. A file that can't be used any more is replaced by an empty one. */
  open(table: KeptTable): Promise<TableFile>;
  /** Removes a table that is damaged or no longer needed. Close it first. */
  remove(table: KeptTable): Promise<void>;
  /** Removes all tables but these. */
  keepOnly(tables: readonly KeptTable[]): Promise<void>;
}

export interface EngineQuery {
  readonly sql: string;
  readonly params: readonly SqlValue[];
  /** The tables that the statement can see, each with the keys of the rows that it can see. */
  readonly tables: readonly (KeptTable & { readonly ranges: RuleRanges })[];
}

/** Runs statements outside the node's event loop. */
export interface Engine {
  run(ask: EngineQuery): Promise<QueryResult>;
  /** Runs a statement of a live query.
   *  @param live the query's number: the engine remembers the last result under it, and returns only the differences. After
   *  NoMemory, the number must be forgotten */
  follow(ask: EngineQuery, live: number): Promise<Followed>;
  forget(live: number): void;
  /** Called with the name of a table whose file turned out to be damaged. */
  onDamage: (table: string) => void;
  stop(): void;
}

export type Followed =
  | { readonly columns: readonly ResultColumn[]; readonly rows: readonly LiveRow[] }
  | { readonly changes: readonly RowChange[] };

export interface QueryBackend {
  readonly files: TableFiles;
  /** Null in a simulation. */
  readonly engine: Engine | null;
}
