import { EMPTY_ROW } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { type ProgramRows, Unavailable } from "../../replica/api.ts";
import { countSetupSteps } from "../../runtime/async/counted-work.ts";
import type { RowKey } from "../../storage/store.ts";
import { writeLevel } from "../consistency/levels.ts";
import { isReadable, mustBeReadable } from "../consistency/readiness.ts";
import { isPlain, meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { withoutFiles } from "../files/file-writes.ts";
import { checkKey } from "../keys.ts";
import { type LocalShard, partitionOfKey } from "../local-shard.ts";
import { mustBeTogether } from "./colocation.ts";
import { refusingSetsInUse, type SetsInUse, setsInUse } from "./set-creation.ts";
import { awaitLevel, requestOf, stateOf, type Update, writeOf } from "./update.ts";

// An atomic read-modify-write over several records of one shard, for requests whose next step depends on the results
// of earlier steps, such as a script. The program runs inside the writer, so nothing comes between its steps, and its
// writes appear together at every node.

/** The most keys of a program, declared or not. */
const KEYS_MAX = 10_000;
/** How often a program may run. Each run loads all undeclared keys that the run before it has named. */
const RUNS_MAX = 8;
/** About what an update costs (runtime/async/counted-work.ts), so that many long programs leave turns to other work. */
const UPDATE_STEPS = 1_000;

export interface RecordProgram<T> {
  readonly bucket: string;
  /** The keys that are loaded before the first run. */
  readonly keys: readonly string[];
  /** The key by which the program was routed to this shard. */
  readonly routedBy: RowKey;
  /** If it throws, nothing is written. It may run more than once, and only the last run counts. */
  run(records: ProgramRecords): T;
}

export interface ProgramRecords
  extends Pick<ProgramRows, "nowMs" | "versionOf" | "countWrites" | "atomically" | "abort"> {
  /** Calls `decide` once, and writes its change. Throws what `decide` throws, or the refusal of this update, which has
   *  then written nothing. A failure of the replica, too many writes or a key of another shard abort the program. */
  update(update: Pick<Update, "key" | "ops" | "decide">): void;
  /** As in `ProgramRows`, for a declared key. It needs the right to read. */
  watch(key: string): string;
}

export interface ProgramResult<T> {
  readonly value: T;
  /** Set if the writes did not reach their consistency level. They are not undone. */
  readonly unmet: Error | undefined;
}

/** Rejects if the program was aborted. A program that writes nothing needs no right to write. */
export async function runProgram<T>(
  local: LocalShard,
  context: Context,
  { bucket, keys: declared, routedBy, run }: RecordProgram<T>,
): Promise<ProgramResult<T>> {
  const keys = new Set(declared);
  if (!isReadable(local)) await mustBeReadable(local);
  for (let runs = 0; runs < RUNS_MAX; runs++) {
    if (!isPlain(local, context, bucket)) await meetReadLevel(local, context, bucket, keys);
    const loaded = Array.from(keys, (key) => ({ bucket, key }));
    const lookup = setsInUse(local, context, loaded);
    const inUse = lookup && (await lookup);
    const scope: Scope = { local, context, bucket, keys, routedBy, inUse, missing: new Set() };
    let value: T;
    const runOnce = (rows: ProgramRows): void => {
      value = run(recordsOf(scope, rows));
      if (scope.missing.size > 0) rows.abort(new Error("the program has used keys that were not loaded"));
    };
    const written = await local.replica.runProgram({ keys: loaded, run: runOnce }).then(
      (results) => ({ results, value }),
      (error: unknown) => (scope.missing.size > 0 ? null : Promise.reject(error)),
    );
    if (written) {
      const { awaited } = scope;
      return { value: written.value, unmet: awaited && (await awaitLevel(local, awaited, written.results)) };
    }
    for (const key of scope.missing) keys.add(key);
  }
  throw new InputError(
    "too-many-items",
    `after ${RUNS_MAX} runs, the script still uses new keys that it doesn't declare: declare its keys`,
  );
}

/** One run of a program. */
interface Scope {
  readonly local: LocalShard;
  readonly context: Context;
  readonly bucket: string;
  readonly keys: ReadonlySet<string>;
  readonly routedBy: RowKey;
  readonly inUse: SetsInUse | null;
  /** Keys that the run has used, and that were not loaded. If there are any, the run is discarded. */
  readonly missing: Set<string>;
  /** Set by the first write. */
  awaited?: ReturnType<typeof writeLevel>;
}

function recordsOf(scope: Scope, rows: ProgramRows): ProgramRecords {
  const { nowMs, versionOf, countWrites, atomically, abort } = rows;
  const update: ProgramRecords["update"] = (step) => {
    try {
      applyUpdate(scope, rows, step);
    } catch (error) {
      // Another attempt or another holder may run the whole program.
      throw error instanceof Unavailable ? abort(error) : error;
    }
  };
  const watch = (key: string): string => {
    scope.context.caller.mustRecord("read", scope.bucket, key);
    return rows.watch({ bucket: scope.bucket, key });
  };
  return { nowMs, versionOf, countWrites, atomically, abort, update, watch };
}

function applyUpdate(scope: Scope, rows: ProgramRows, update: Parameters<ProgramRecords["update"]>[0]): void {
  const { local, context, bucket } = scope;
  const { key } = update;
  countSetupSteps(UPDATE_STEPS);
  checkKey(key, local.config.limits.keyBytes);
  const request = requestOf(local, context, bucket, update);
  const isLoaded = scope.keys.has(key);
  if (!isLoaded) noteMissing(scope, rows, key);
  // The run continues as if the record were absent, so that it finds all such keys at once.
  const current = isLoaded ? rows.read(request) : { row: EMPTY_ROW };
  const change = update.decide(stateOf(current, local.policies.of(bucket, key), rows.nowMs));
  if (!change || !isLoaded) return;
  scope.awaited ??= writeLevel(local, context, bucket);
  const write = { ...request, ...writeOf(current.row, change) };
  rows.write(withoutFiles(refusingSetsInUse(scope.inUse, write)));
}

function noteMissing({ local, bucket, keys, routedBy, missing }: Scope, rows: ProgramRows, key: string): void {
  try {
    mustBeTogether(local, "the keys of a script", [routedBy, { bucket, key }]);
    if (!missing.has(key) && keys.size + missing.size >= KEYS_MAX)
      throw new InputError("too-many-items", `a script uses at most ${KEYS_MAX} keys`);
  } catch (error) {
    rows.abort(error);
  }
  missing.add(key);
}

/** Any key may be read, so each must meet the bucket's read level. */
async function meetReadLevel(
  local: LocalShard,
  context: Context,
  bucket: string,
  keys: ReadonlySet<string>,
): Promise<void> {
  const partitions = new Set(Array.from(keys, (key) => partitionOfKey(local, { bucket, key })));
  await Promise.all(Array.from(partitions, (id) => meetSession(local, context, { bucket, partition: () => id })));
}
