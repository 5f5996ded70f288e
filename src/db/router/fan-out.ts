import { Moved } from "../../cluster/placement/rpc/shard-rpc.ts";
import { EVERYWHERE, type Shard, shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { homeOf, isInside } from "../../core/metadata/homes.ts";
import { isOneGroup } from "../../core/metadata/key-groups.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { fromBase64Url, Reader, toBase64Url, Writer } from "../../kernel/bytes.ts";
import { mayHaveHashTags, taggedSlotOf } from "../../kernel/hash-tags.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type PartitionSeen, Unavailable } from "../../replica/api.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { problemOf } from "../problems.ts";
import { readSeen, writeSeen } from "../tokens/vector-codec.ts";
import { type Router, retryIfMoved } from "./router.ts";

// Scatter-gather: which shards a call about many keys needs, and what it does if one is missing or its bucket moves.

/** An error that clients may see. */
export type Refusal = InputError | Unavailable;

/** For `catch`: returns a refusal, and throws any other error again. */
export function asRefusal(error: unknown): Refusal {
  if (error instanceof InputError || error instanceof Unavailable) return error;
  const { type, detail, status } = problemOf(error)?.problem ?? {};
  if (type === undefined || detail === undefined || status === undefined) throw error;
  return new ProblemError(type, detail, { status });
}

/** True if the same call may succeed a moment later. */
export function isWorthRepeating(refusal: Refusal): boolean {
  return problemOf(refusal)?.problem.status === 503;
}

/** The 503 of a call that needs all of its shards.
 *  @param missing why each of these shards did not respond, by shard name */
export function shardsMissing(missing: ReadonlyMap<string, Refusal>, advice = ""): ProblemError {
  const names = [...missing.keys()].sort();
  const { slug, message } = present(missing.get(names[0] ?? ""), "a shard is missing");
  const more = names.length > 8 ? ` and ${names.length - 8} more` : "";
  const detail = `the answer needs ${names.length === 1 ? "shard" : "shards"} ${names.slice(0, 8).join(", ")}${more}`;
  return new ProblemError(slug, `${detail}: ${message}${advice}`, { status: 503, members: { missing: names } });
}

/** Calls all shards in parallel, and resolves with their responses in the same order. Rejects if a shard is unavailable. */
export async function fromEach<Result>(
  shards: readonly Shard[],
  call: (shard: Shard) => Promise<Result>,
): Promise<Result[]> {
  const missing = new Map<string, Refusal>();
  const responses = await Promise.all(shards.map((shard) => call(shard).catch(noteMissing(missing, shard))));
  if (missing.size > 0) throw shardsMissing(missing);
  return responses as Result[];
}

/** For `catch`: records that a shard is unavailable, and rethrows any other error. */
export function noteMissing(missing: Map<string, Refusal>, { name }: Shard): (error: unknown) => null {
  return (error) => {
    const refusal = asRefusal(error);
    if (refusal instanceof Moved || !isWorthRepeating(refusal)) throw refusal;
    missing.set(name, refusal);
    return null;
  };
}

/** While no holder responds, a long call retries after 0.1 s, 0.2 s … 6.4 s, as it does when its own node can't write. */
const RETRIES = 7;
const RETRY_MS = 100;
const RETRIED: readonly string[] = ["no-holder", "catching-up", "store-closed", "moved", "overloaded"];

/** Calls with retries, for operations that have done much work and can't cheaply restart. Resolves with null, having done nothing, once
 *  any bucket has another home than in `state`, which was used to choose the shard. */
export async function unlessMoved<Result>(
  router: Router,
  state: ControlState,
  call: () => Promise<Result>,
): Promise<Result | null> {
  for (let attempt = 0; !hasMoved(router, state); attempt++)
    try {
      return await call();
    } catch (error) {
      if (!RETRIED.includes(asRefusal(error).slug) || attempt === RETRIES) throw error;
      if (hasMoved(router, state)) break;
      await sleep(router.everywhere.env.timers, RETRY_MS * 2 ** attempt);
    }
  return null;
}

// ---- which shards

export function stateNow({ everywhere: local }: Router): ControlState {
  return present(local.plane.state, "a node that knows of homes has the agreed state");
}

/** True if some bucket has another home now than it had in this state. */
export function hasMoved(router: Router, state: ControlState): boolean {
  return stateNow(router).sharding?.mapVersion !== state.sharding?.mapVersion;
}

/** Runs a read, and runs it once more if buckets have moved meanwhile: the old home may have deleted its replica. */
export async function whileUnmoved<T>(router: Router, read: (state: ControlState) => Promise<T>): Promise<T> {
  const once = async (): Promise<T> => {
    const state = stateNow(router);
    const result = await read(state);
    if (hasMoved(router, state)) throw new Moved();
    return result;
  };
  return retryIfMoved(once);
}

/** The shards that can have keys with this prefix: only one, if the prefix contains the whole segment by which the home groups keys, or a hash tag. */
export function shardsOfPrefix(router: Router, bucket: string, prefix: string): Shard[] {
  const { state } = router.everywhere.plane;
  if (!state) return [EVERYWHERE];
  const home = homeOf(state, bucket);
  const isOne = mayHaveHashTags(prefix)
    ? prefix.endsWith("/") && taggedSlotOf(prefix) !== null
    : home !== null && isOneGroup(home, prefix);
  return isOne ? [router.shardOf({ bucket, key: prefix })] : shardsOfBucket(state, bucket);
}

/** The names of the homes that this node must not serve, because it is outside their regions. */
export function homesLeftOut({ everywhere: local }: Router, { homes }: ControlState): string[] {
  const refusing = [...homes.values()].filter(
    (home) => home.outside === "refuse" && !isInside(home, local.replica.region),
  );
  return [...new Set(refusing.map(({ home }) => nameOfHome(home)))].sort();
}

/** A prefix is a part of keys, so the audit log of a node outside the bucket's home doesn't get it. */
export function prefixToNote(router: Router, buckets: readonly string[], prefix: string): { prefix?: string } {
  const { state } = router.everywhere.plane;
  const homes = buckets.map((bucket) => state && homeOf(state, bucket));
  return homes.every((home) => !home || isInside(home, router.everywhere.replica.region)) ? { prefix } : {};
}

// ---- what a part has seen or written

export function seenText(seen: readonly PartitionSeen[]): string {
  const out = new Writer();
  writeSeen(out, seen);
  return toBase64Url(out.finish());
}

export function seenFrom(text: string): PartitionSeen[] {
  return readSeen(new Reader(fromBase64Url(text)));
}
