import type { Policies } from "../../core/conflicts/policy.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ExpiredKeys, ReplicaApi } from "../../replica/api.ts";
import type { Env } from "../../runtime/env/env.ts";
import { notMet } from "../consistency/staleness.ts";
import type { TableState, TimedBound, TimedSession } from "./api.ts";
import type { KeptTable, TableFiles, TableSink } from "./backend.ts";

// The interface and the status of a materialized table, alike with and without a home.

/** Maintains one version of one table, from this node's replica (materializer.ts) or from a home's shards (db/sql/homes/home-table.ts). */
export interface TableMaterializer extends Omit<TableState, "state"> {
  readonly table: KeptTable;
  /** True if the table may answer queries. */
  readonly isReady: boolean;
  /** True while the table is not ready only because it has yet to apply what its replica has received while catching up. */
  readonly isCatchingUp?: boolean;
  /** Called when the control state has changed. */
  wake(): void;
  /** Called if the table's file can't be read: the table is then built again. */
  damage(): void;
  /** Waits until the rows meet the bound, and returns the owners that were left out. Throws 504 `staleness-not-met`. */
  reach(bound: TimedBound): Promise<readonly string[]>;
  /** Waits until the rows include the writes of the session. Throws 504 `session-not-met`. */
  reachSession(session: TimedSession): Promise<void>;
  stop(): Promise<void>;
}

/** @param keys the only rows that have changed; absent if any may have, or the table's state */
export type OnChange = (materializer: TableMaterializer, keys?: readonly string[]) => void;

export interface MaterializerParts {
  readonly replica: Pick<
    ReplicaApi,
    | "changes"
    | "scan"
    | "read"
    | "conflicts"
    | "buckets"
    | "owners"
    | "watermarks"
    | "summaries"
    | "readiness"
    | "subscribe"
    | "waitFor"
  > & {
    readonly ends: Pick<ExpiredKeys, "nowMs" | "between">;
    /** Brings all records to their place in the file that `TableSink.copy` reads. */
    readonly placeRows: () => Promise<void>;
  };
  readonly policies: Pick<Policies, "of" | "fingerprintOf">;
  readonly env: Pick<Env, "clock" | "timers" | "log">;
  readonly files: Pick<TableFiles, "copiesFrom" | "remove"> & { open(table: KeptTable): Promise<TableSink> };
  /** True if the table's bucket has left the replica, or may have left it by a state that this node doesn't know yet. */
  readonly mayHaveMoved?: (table: KeptTable) => boolean;
  /** Called when the table's rows or its state may have changed. */
  readonly onChange: OnChange;
}

/** @param materializer null if it has not begun yet */
export function stateOf(materializer: TableMaterializer | null): TableState {
  const { isReady = false, done = 0, total = 0, behind = 0, problem = null } = materializer ?? {};
  const state = problem !== null ? "failed" : isReady ? "ready" : "building";
  return { state, done, total: Math.max(done, total), behind, problem };
}

/** The 504 for a table whose rows are behind its records. */
export function tableIsLate({ table }: KeptTable, bound: TimedBound, why: string): ProblemError {
  const message = `${notMet(bound, bound.timeoutMs)}: table ${table} ${why}. Retry, or wait longer (timeoutMs)`;
  return new ProblemError("staleness-not-met", message, { members: { late: [] } });
}
