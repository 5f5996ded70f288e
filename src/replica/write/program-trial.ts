import { InputError, InternalError } from "../../kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import type { Program, ProgramRows } from "../types/program.ts";
import type { ClientWrite } from "../types/records.ts";
import { mustFitGroup } from "./atomic-writes.ts";
import { mustBeWritable } from "./local-write.ts";
import type { Transaction } from "./transaction.ts";
import type { Watches } from "./watches.ts";

// Runs a program on copies of its rows, and records its writes. The planner then repeats these writes as one atomic
// group. So the program needs no lock, and other nodes receive only ordinary entries.

/** The most values that a program adds. Each becomes several objects, which all live until the commit. */
export const VALUES_MAX = 140_000;

export interface ProgramTrial {
  readonly trial: Transaction;
  readonly writes: readonly ClientWrite[];
}

/** One run of a program. */
export interface ProgramRun extends Pick<ProgramRows, "nowMs" | "isRepeated"> {
  readonly program: Program;
  /** The rowIds of the records that are loaded for it. */
  readonly ids: readonly string[];
}

/** A run has used records that were not loaded, so its result means nothing. */
export class MissingRows extends Error {
  readonly keys: readonly RowKey[];

  constructor(keys: readonly RowKey[]) {
    super("the program has used records that were not loaded");
    this.keys = keys;
  }
}

/** Leaves the batch unchanged. Throws MissingRows, or else what has ended the program. */
export function tryProgram(
  batch: Transaction,
  watches: Watches,
  { program, ids, nowMs, isRepeated }: ProgramRun,
  writeOne: (trial: Transaction, request: ClientWrite) => void,
): ProgramTrial {
  const missing = new Map<string, RowKey>();
  const writes: ClientWrite[] = [];
  let trial = batch.trial(ids);
  let failure: { readonly error: unknown } | undefined;
  /** True while `trial` may differ from `writes`. A time limit can end a program there, without running `finally`. */
  let isChanging = false;

  function abort(error: unknown): never {
    failure ??= { error };
    throw failure.error;
  }

  function isLoaded(key: RowKey): boolean {
    if (failure) throw failure.error;
    const id = rowId(key);
    if (!trial.rows.has(id)) missing.set(id, key);
    return !missing.has(id);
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
      mustFitMemory(trial);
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

  function watch(key: RowKey): string {
    read(key);
    return watches.watch(batch.rowOf(rowId(key)), nowMs);
  }

  const versionOf = (key: RowKey): string | undefined => watches.versionOf(key, nowMs);
  const countWrites = (): number => writes.length;
  try {
    program.run({ nowMs, isRepeated, isLoaded, read, write, watch, versionOf, countWrites, atomically, abort });
  } catch (error) {
    failure ??= { error };
  }
  if (missing.size > 0) throw new MissingRows([...missing.values()]);
  if (failure) throw failure.error;
  if (isChanging) throw new InternalError("a program has continued after an interrupted write");
  return { trial, writes };
}

/** The size of a request doesn't limit what its program writes. The limits leave room for the largest transaction. */
function mustFitMemory({ log, context }: Transaction): void {
  const bytesMax = 2 * context.limits.bodyBytes;
  let [bytes, values] = [0, 0];
  for (const { body, first, last } of log) [bytes, values] = [bytes + body.length, values + last - first + 1];
  if (bytes > bytesMax || values > VALUES_MAX)
    throw new InputError(
      "too-many-items",
      `a script or a transaction writes at most ${VALUES_MAX} values, and ${bytesMax} bytes (twice limits.body_bytes)`,
    );
}
