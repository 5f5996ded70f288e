import type { AgreedTable, Column } from "../../core/metadata/tables.ts";
import { InputError } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { PartitionSeen, StalenessBound } from "../../replica/api.ts";
import type { Reads } from "./row-security.ts";

// The interface of SQL queries and live queries, for the protocols that offer them.

export { type Reads, sees, seesProgress } from "./row-security.ts";

/** A value as SQLite knows it: a boolean is 0 or 1, JSON is text. A bigint is an integer beyond 2^53, with at most 64 bits. */
export type SqlValue = string | number | bigint | Uint8Array | null;

export function integerOf(value: bigint): number | bigint {
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

export interface Query {
  /** One SELECT, WITH or VALUES statement, optionally after `EXPLAIN QUERY PLAN`. Parameters are `?`, `?1` or `$1`. */
  readonly sql: string;
  readonly params: readonly SqlValue[];
  /** For the statement, the rows of other keys don't exist, nor do tables that can have only such rows. */
  readonly reads: Reads;
  /** How old the rows may be. Live queries take none. */
  readonly bound?: TimedBound | undefined;
  /** The writes that the rows must include. For a live query, this applies to its snapshots. */
  readonly session?: TimedSession | undefined;
}

/** What a session has seen, and how long a query waits for it (sessions.ts). */
export interface TimedSession {
  readonly seen: readonly PartitionSeen[];
  readonly timeoutMs: number;
}

export interface TimedBound extends StalenessBound {
  readonly timeoutMs: number;
}

export interface ResultColumn {
  readonly name: string;
  /** The type of the table's column; null for a computed value. */
  readonly type: Column["type"] | null;
}

export interface QueryResult {
  readonly columns: readonly ResultColumn[];
  readonly rows: readonly (readonly SqlValue[])[];
  /** For a query with a bound: the owners whose writes may be missing from the rows. */
  readonly late?: readonly string[] | undefined;
}

/** A row of a live query. Its `id` is the same at every node: it is made from the keys among the row's columns, else from the
 *  whole row. */
export interface LiveRow {
  readonly id: string;
  readonly values: readonly SqlValue[];
}

/** To apply changes, first remove all rows that they name. Then, in the order of the changes, insert each row that has a place. */
export type RowChange =
  | ({ readonly change: "insert" | "update"; readonly at: number } & LiveRow)
  | { readonly change: "delete"; readonly id: string };

/** An event of a live query. A snapshot replaces everything that the reader had. */
export type LiveEvent =
  | { readonly kind: "snapshot"; readonly columns: readonly ResultColumn[]; readonly rows: readonly LiveRow[] }
  | { readonly kind: "changes"; readonly changes: readonly RowChange[] };

export interface LiveQuery {
  /** Waits until the result differs from the last one that was sent, however often it changed meanwhile. Returns null after
   *  `end`. Rejects as `run` does; the query is then over. An event counts in the node's memory until the next call. */
  next(): Promise<LiveEvent | null>;
  end(): void;
}

/** How far one node has built a table. */
export interface TableState {
  /** `building`: the table is built for the first time, or again after its declaration changed. In that case the earlier table
   *  serves queries until the new one is ready. */
  readonly state: "building" | "ready" | "failed";
  /** While the table is being built: the records processed so far, and about how many there are. */
  readonly done: number;
  readonly total: number;
  /** Records that have changed, but whose rows still show their earlier state. */
  readonly behind: number;
  /** Why the table can't be updated at present; null if it can. */
  readonly problem: string | null;
}

/** One of the nodes that keep a table of a bucket in a home. */
export interface TableOwnerState extends Omit<TableState, "state"> {
  readonly node: string;
  readonly state: TableState["state"] | "unreachable";
}

/** For a bucket in a home, the state is that of the most advanced table replica. */
export interface TableStatus extends AgreedTable, TableState {
  /** Only for a bucket in a home. */
  readonly kept?: { readonly home: string; readonly keepers: readonly TableOwnerState[] };
}

/** A statement needs a table that one node can't read: the node doesn't keep the table, or the table isn't ready there. */
export class TableMissing extends ProblemError {
  readonly table: string;
  constructor(slug: string, message: string, table: string) {
    super(slug, message, { members: slug === "bad-sql" ? { because: "unknown-table" } : {} });
    this.table = table;
  }
}

/** A statement needs a table of a home whose values must not pass through this node. */
export class LivesElsewhere extends InputError {
  readonly home: string;
  constructor(message: string, home: string) {
    super("lives-elsewhere", message);
    this.home = home;
  }
}

/** Runs SQL over the tables of the cluster: at this node, or at a node that keeps them. */
export interface QueriesApi {
  tables(): readonly AgreedTable[];
  /** The tables that the caller sees. For tables in homes, it queries their replicas. Never rejects. */
  statuses(reads: Reads): Promise<readonly TableStatus[]>;
  /** Runs a statement. Rejects with InputError: `bad-sql`, `bad-params`, `table-building`, `query-too-long`, `too-many-rows`,
   *  `too-heavy`, `too-many-queries`, `no-queries`, `catching-up`, `staleness-not-met`, `session-not-met`; with homes also `apart`,
   *  `lives-elsewhere`, `table-waits`, `no-keeper`. Rejects with NoMemory. A caller that keeps the rows must count them
   *  (result-memory.ts). */
  run(query: Query): Promise<QueryResult>;
  /** Starts a live query. Rejects as `run` does if it can't begin. */
  subscribe(query: Query): Promise<LiveQuery>;
}
