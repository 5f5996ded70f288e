import type { RowKey } from "../../storage/store.ts";
import type { ClientWrite, CurrentRecord } from "./records.ts";

// An atomic read-modify-write over several records, whose writes depend on what it reads (write/program-trial.ts).

export interface Program {
  /** The records that are loaded before the first run. */
  readonly keys: readonly RowKey[];
  /** False if the caller must wait for something before the program may use this further record. The program then
   *  fails, and the caller may send it again with that record among its keys. */
  mayLoad(key: RowKey): boolean;
  /** Runs inside the single writer. If it throws, nothing is written. It may run more than once, and only the last run
   *  counts. */
  run(rows: ProgramRows): void;
}

/** The records of a running program. Valid only during `run`. */
export interface ProgramRows {
  /** The time of the whole program (wall ms). */
  readonly nowMs: number;
  /** True if the writer has done nothing since the last run but load the records that were missing. */
  readonly isRepeated: boolean;
  /** False if the record can't be read or written yet. This run is then discarded, and repeated with the record. */
  isLoaded(key: RowKey): boolean;
  /** The record after the program's writes so far. */
  read(key: RowKey): Omit<CurrentRecord, "receipts">;
  /** If it throws the write's refusal, nothing has changed, and the program may continue. */
  write(request: ClientWrite): void;
  /** Returns the version of the record as it was before the program, and makes the replica note its next change. */
  watch(key: RowKey): string;
  /** What `watch` has returned, unless the record has changed since. The key need not be among the program's keys. */
  versionOf(key: RowKey): string | undefined;
  /** How many writes the program has made. */
  countWrites(): number;
  /** Undoes the writes of `part` if it throws. */
  atomically<T>(part: () => T): T;
  /** Throws the error, and makes the program fail with it, even if the program catches it. */
  abort(error: unknown): never;
}
