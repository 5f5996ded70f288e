import { InputError, InternalError } from "../../core/kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import type { Program, ProgramRows } from "../types/program.ts";
import type { ClientWrite } from "../types/records.ts";
import { mustFitGroup } from "./atomic-writes.ts";
import { mustBeWritable } from "./local-write.ts";
import type { Transaction } from "./transaction.ts";

// Runs a program on copies of its rows, and records its writes. The planner then repeats these writes as one atomic
// group. So the program itself runs once and needs no lock, and other nodes receive only ordinary entries.

export interface ProgramTrial {
  readonly trial: Transaction;
  readonly writes: readonly ClientWrite[];
}

/** Leaves the batch unchanged. Throws what has ended the program. */
export function tryProgram(
  batch: Transaction,
  program: Program,
  nowMs: number,
  writeOne: (trial: Transaction, request: ClientWrite) => void,
): ProgramTrial {
  const ids = program.keys.map(rowId);
  const writes: ClientWrite[] = [];
  let trial = batch.trial(ids);
  let failure: { readonly error: unknown } | undefined;
  /** True while `trial` may differ from `writes`. A time limit can end a program there, without running `finally`. */
  let isChanging = false;

  function abort(error: unknown): never {
    failure ??= { error };
    throw failure.error;
  }

  function read({ bucket, key }: RowKey): ReturnType<ProgramRows["read"]> {
    if (failure) throw failure.error;
    const working = trial.rowOf(rowId({ bucket, key }));
    // A damaged row looks empty, and a row that has moved to another replica is stale.
    mustBeWritable(trial, working, { bucket, key, ops: [], seen: "blind", author: "" });
    const { row, expiresMs, phases } = batch.context.expiryFilter.show(working.row, nowMs);
    return { row, expiresMs, phases, stored: working.row, nowMs };
  }

  function write(request: ClientWrite): void {
    if (failure) throw failure.error;
    const entries = trial.log.length;
    isChanging = true;
    try {
      writeOne(trial, request);
      mustFitGroup(trial);
    } catch (error) {
      isChanging = false;
      throw error instanceof InputError && trial.log.length === entries ? error : abort(error);
    }
    if (trial.log.length > entries) writes.push(request);
    isChanging = false;
  }

  /** Rollbacks are rare, so they repeat the earlier writes, and a savepoint costs nothing. */
  function rollBackTo(count: number): void {
    isChanging = true;
    writes.length = count;
    trial = batch.trial(ids);
    try {
      for (const request of writes) writeOne(trial, request);
    } catch (error) {
      abort(error);
    }
    isChanging = false;
  }

  function atomically<T>(part: () => T): T {
    const count = writes.length;
    try {
      return part();
    } catch (error) {
      if (!failure && (isChanging || writes.length > count)) rollBackTo(count);
      throw error;
    }
  }

  try {
    program.run({ nowMs, read, write, countWrites: () => writes.length, atomically, abort });
  } catch (error) {
    abort(error);
  }
  if (failure) throw failure.error;
  if (isChanging) throw new InternalError("a program has continued after an interrupted write");
  return { trial, writes };
}
