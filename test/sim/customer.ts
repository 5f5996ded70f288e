import type { TableRow } from "../../src/db/sql/rows.ts";
import type { Violations } from "./checkers/history.ts";

/** The bucket of all that customers write: their own checkers judge it, by what was promised to them. */
export const PROMISED = "promised";
export const recordPath = (key: string): string => `/v1/kv/${PROMISED}/${key}`;
export const opsPath = (key: string): string => `/v1/ops/${PROMISED}/${key}`;

/** Somebody who relies on one promise of the manual, and finds out whether it is kept. */
export interface Customer {
  /** Before faults begin. */
  prepare?(): Promise<void>;
  /** Begins nothing new after this time, and ends when all requests have their answers. */
  work(untilMs: number): Promise<void>;
  /** Hears what a node's table of this bucket holds after each of its transactions. */
  sawTable?(node: string, rows: ReadonlyMap<string, TableRow>): void;
  /** Faults are over, and all nodes have the same. */
  check(violations: Violations): Promise<void>;
}
