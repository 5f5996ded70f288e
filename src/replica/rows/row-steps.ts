import type { Env } from "../../runtime/env/env.ts";
import type { MemoryAccount, MemoryPart } from "../../runtime/env/memory-account.ts";
import { readWithin } from "../../storage/byte-limit.ts";
import type { RowRead, SoughtKey, Store } from "../../storage/store.ts";
import { isAuxRow } from "./aux-rows.ts";
import { decodedWeight } from "./cell-weight.ts";

// Reads the rows at many keys in steps that fit into the node's memory account (I12). A number of keys says nothing
// about memory: 200 keys of 30 bytes may name 800 MiB of records.

/** The most memory of one step. More: fewer commits for large records; less: clients' writes wait less behind a step. */
const STEP_WEIGHT = 8 * 2 ** 20;
/** A step may take this much of a full account. Otherwise each small record would cost a read and a commit. */
const STEP_WEIGHT_MIN = 2 ** 18;

/** The memory for the next step of this part, up to `wanted`. */
export function stepWeight(account: MemoryAccount, part: MemoryPart, wanted: number = STEP_WEIGHT): number {
  return Math.max(Math.min(wanted, STEP_WEIGHT_MIN), account.stepBytes(part, wanted));
}

/** Counts this much memory as the part's until `work` has ended. */
export async function whileHolding<T>(
  account: MemoryAccount,
  part: MemoryPart,
  bytes: number,
  work: () => Promise<T>,
): Promise<T> {
  const claim = account.claim(part);
  claim.resize(bytes);
  try {
    return await work();
  } finally {
    claim.release();
  }
}

export interface RowSource {
  readonly store: Pick<Store, "readRows">;
  readonly env: Pick<Env, "account">;
}

export interface RowStep<Key> {
  readonly keys: readonly Key[];
  /** The row at each of these keys. */
  readonly reads: readonly (RowRead | undefined)[];
}

/** Yields the rows at these keys, in their order, with at least one row in each step. A step counts as the part's
 *  memory until the caller asks for the next one, so the caller must keep none of its rows.
 *  @param weightOf the memory that the caller needs for a row, which is at least twice its body */
export async function* rowSteps<Key extends SoughtKey>(
  { store, env: { account } }: RowSource,
  part: MemoryPart,
  keys: readonly Key[],
  weightOf: (read: RowRead | undefined) => number = weightOfRead,
): AsyncGenerator<RowStep<Key>, void> {
  const claim = account.claim(part);
  try {
    let [at, count] = [0, keys.length];
    do {
      const weightMax = stepWeight(account, part);
      // Before the read, because the shards of a node begin their steps together.
      claim.resize(weightMax);
      const asked = keys.slice(at, at + count);
      const loaded = await store.readRows(asked, weightMax / 2);
      const weights = readWithin(loaded, weightMax, weightOf, (weight) => weight);
      claim.resize(weights.reduce((sum, weight) => sum + weight, 0));
      yield { keys: asked.slice(0, weights.length), reads: loaded.slice(0, weights.length) };
      claim.release();
      at += weights.length;
      // After a short step, most of a long list would be looked up in vain.
      count = 2 * weights.length;
    } while (at < keys.length);
  } finally {
    claim.release();
  }
}

/** A row as it was read, and its decoded form. */
function weightOfRead(read: RowRead | undefined): number {
  if (!read?.body) return 0;
  return read.body.length + (isAuxRow(read) ? read.body.length : decodedWeight(read.body));
}

/** The most bytes of one call to the store in `readAllRows`. */
const READ_BYTES = 2 ** 20;

/** Returns the rows at all of these keys. Only for rows whose total size has another bound, such as receipts. */
export async function readAllRows(
  store: RowSource["store"],
  keys: readonly SoughtKey[],
): Promise<(RowRead | undefined)[]> {
  const reads = await store.readRows(keys, READ_BYTES);
  while (reads.length < keys.length)
    for (const read of await store.readRows(keys.slice(reads.length), READ_BYTES)) reads.push(read);
  return reads;
}
