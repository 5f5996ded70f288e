import { EMPTY_ROW } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { type ProgramRows, Unavailable, type WriteResult } from "../../replica/api.ts";
import { countSetupSteps } from "../../runtime/async/counted-work.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RowKey } from "../../storage/store.ts";
import { type WriteLevel, writeLevel } from "../consistency/levels.ts";
import { isReadable, mustBeReadable } from "../consistency/readiness.ts";
import { isPlain, meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import { withoutFiles } from "../files/file-writes.ts";
import { checkKey } from "../keys.ts";
import { type LocalShard, partitionOfKey } from "../local-shard.ts";
import { mustBeTogether } from "./colocation.ts";
import { needsLookup, refusingSetsInUse, type SetsInUse, setsInUse } from "./set-creation.ts";
import { awaitLevel, requestOf, stateOf, type Update, writeOf } from "./update.ts";

// An atomic read-modify-write over several records of one shard, for requests whose next step depends on the results
// of earlier steps, such as a script. The program runs inside the writer, so nothing comes between its steps, and its
// writes appear together at every node.
//
// The writer loads undeclared keys by itself. Only a key that first needs a response of another node ends the attempt,
// because the writer can't wait for that. The next attempt prepares that key.

/** The most keys of a program, declared or not. */
const KEYS_MAX = 10_000;
/** How many attempts prepare just the keys that are known, and how many more follow if those keys keep changing. */
const ATTEMPTS = { usual: 2, contended: 6 };
/** About what an update costs (runtime/async/counted-work.ts), so that many long programs leave turns to other work. */
const UPDATE_STEPS = 1_000;

export interface RecordProgram<T> {
  readonly bucket: string;
  /** The declared keys. */
  readonly keys: readonly string[];
  /** The other keys that it has used so far. `runProgram` updates this set, so that a further call needs fewer runs. */
  readonly undeclared: Set<string>;
  /** The key by which the program was routed to this shard. */
  readonly routedBy: RowKey;
  /** If it throws, nothing is written. It may run more than once, and only the last run counts. With the same records
   *  and the same time, it must use the same keys. */
  run(records: ProgramRecords): T;
}

export interface ProgramRecords
  extends Pick<ProgramRows, "nowMs" | "isRepeated" | "versionOf" | "countWrites" | "atomically" | "abort"> {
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

/** The programs of a replica whose keys have changed during a lookup. They take turns, so that they don't keep changing
 *  each other's keys. */
const contenders = new WeakMap<LocalShard["replica"], Mutex>();

/** Rejects if the program was aborted. A program that writes nothing needs no right to write. */
export async function runProgram<T>(
  local: LocalShard,
  context: Context,
  program: RecordProgram<T>,
): Promise<ProgramResult<T>> {
  const { bucket, undeclared } = program;
  const repeat = async (attempts: number, isLevelMet: boolean): Promise<Committed<T> | null> => {
    let committed: Committed<T> | null = null;
    for (let left = attempts; left > 0 && !committed; left--)
      committed = await attempt(local, context, program, isLevelMet);
    return committed;
  };
  if (!isReadable(local)) await mustBeReadable(local);
  let committed = await repeat(ATTEMPTS.usual, isPlain(local, context, bucket));
  if (!committed) {
    await meetSession(local, context, { bucket });
    const again = (): Promise<Committed<T> | null> => repeat(ATTEMPTS.contended, true);
    const hasLookups = undeclared.values().some((key) => needsLookup(local, context, { bucket, key }));
    committed = await (hasLookups ? contenders.getOrInsert(local.replica, new Mutex()).run(again) : again());
  }
  if (!committed)
    throw new Unavailable("contended", "the keys of this script change faster than they can be prepared: try again");
  const { value, awaited, results } = committed;
  return { value, unmet: awaited && (await awaitLevel(local, awaited, results)) };
}

interface Committed<T> {
  readonly value: T;
  readonly results: readonly WriteResult[];
  /** Undefined if nothing was written. */
  readonly awaited: WriteLevel | undefined;
}

/** Null if the program has used a key that the writer couldn't load.
 *  @param isLevelMet true if all partitions meet the bucket's read level */
async function attempt<T>(
  local: LocalShard,
  context: Context,
  { bucket, keys: names, undeclared, routedBy, run }: RecordProgram<T>,
  isLevelMet: boolean,
): Promise<Committed<T> | null> {
  const declared = new Set(names);
  const keys = [...declared, ...undeclared].map((key) => ({ bucket, key }));
  const met = isLevelMet ? null : await meetReadLevel(local, context, bucket, keys);
  const lookup = setsInUse(local, context, keys);
  const inUse = lookup && (await lookup);
  const mayLoad = (key: RowKey): boolean =>
    (met?.has(partitionOfKey(local, key)) ?? true) && !needsLookup(local, context, key);
  let scope: Scope | undefined;
  let value: T;
  const runOnce = (rows: ProgramRows): void => {
    scope = { local, context, bucket, declared, routedBy, inUse, undeclared: new Set(), isComplete: true };
    try {
      value = run(recordsOf(scope, rows));
    } finally {
      if (!scope.isComplete) {
        undeclared.clear();
        for (const key of scope.undeclared) undeclared.add(key);
      }
    }
  };
  return local.replica.runProgram({ keys, mayLoad, run: runOnce }).then(
    (results) => ({ value, results, awaited: scope?.awaited }),
    (error: unknown) => (scope?.isComplete === false ? null : Promise.reject(error)),
  );
}

/** One run of a program. */
interface Scope {
  readonly local: LocalShard;
  readonly context: Context;
  readonly bucket: string;
  readonly declared: ReadonlySet<string>;
  readonly routedBy: RowKey;
  readonly inUse: SetsInUse | null;
  /** The other keys that the run has used. */
  readonly undeclared: Set<string>;
  /** False if one of them was not loaded. The run is then discarded. */
  isComplete: boolean;
  /** Set by the first write. */
  awaited?: WriteLevel;
}

function recordsOf(scope: Scope, rows: ProgramRows): ProgramRecords {
  const { nowMs, isRepeated, versionOf, countWrites, atomically, abort } = rows;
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
  return { nowMs, isRepeated, versionOf, countWrites, atomically, abort, update, watch };
}

function applyUpdate(scope: Scope, rows: ProgramRows, update: Parameters<ProgramRecords["update"]>[0]): void {
  const { local, context, bucket } = scope;
  const { key } = update;
  countSetupSteps(UPDATE_STEPS);
  checkKey(key, local.config.limits.keyBytes);
  const request = requestOf(local, context, bucket, update);
  const isLoaded = scope.declared.has(key) || noteUndeclared(scope, rows, key);
  // The run continues as if the record were absent, so that it finds all such keys at once.
  const current = isLoaded ? rows.read(request) : { row: EMPTY_ROW };
  const change = update.decide(stateOf(current, local.policies.of(bucket, key), rows.nowMs));
  if (!change || !isLoaded) return;
  scope.awaited ??= writeLevel(local, context, bucket);
  const write = { ...request, ...writeOf(current.row, change) };
  rows.write(withoutFiles(refusingSetsInUse(scope.inUse, write)));
}

/** Returns whether the record is loaded. */
function noteUndeclared(scope: Scope, rows: ProgramRows, key: string): boolean {
  const { local, bucket, declared, routedBy, undeclared } = scope;
  try {
    mustBeTogether(local, "the keys of a script", [routedBy, { bucket, key }]);
    if (!undeclared.has(key) && declared.size + undeclared.size >= KEYS_MAX)
      throw new InputError("too-many-items", `a script uses at most ${KEYS_MAX} keys`);
  } catch (error) {
    rows.abort(error);
  }
  const isLoaded = rows.isLoaded({ bucket, key });
  undeclared.add(key);
  scope.isComplete &&= isLoaded;
  return isLoaded;
}

/** Any key may be read, so each must meet the bucket's read level. Resolves with their partitions. */
async function meetReadLevel(
  local: LocalShard,
  context: Context,
  bucket: string,
  keys: readonly RowKey[],
): Promise<ReadonlySet<number>> {
  const partitions = new Set(keys.map((key) => partitionOfKey(local, key)));
  await Promise.all(Array.from(partitions, (id) => meetSession(local, context, { bucket, partition: () => id })));
  return partitions;
}
