import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { WriteLevel } from "../../../db/consistency/levels.ts";
import type { Wrote } from "../../../db/consistency/write-position.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import { levelName, type PartitionSeen, type WriteResult } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { type Api, type HeaderMap, problemAnswer } from "../handler/api.ts";
import type { HttpRequest } from "../request/request.ts";

/** The number of owners that have a write, for every region with owners: `eu=2, us=0`. */
export function durableText(api: Api, wrote: readonly PartitionSeen[]): string {
  return [...durableByRegion(api, wrote)].map(([region, owners]) => `${region}=${owners}`).join(", ");
}

/** The text for a write that only this node has. It stays the same until the owners change. */
const ONLY_HERE = new WeakMap<Api["replica"]["owners"]["all"], string>();

/** The text for an answer that waited for no other node: a new write can't be confirmed by others yet. */
export function durableAtOnce(api: Api, result: WriteResult): string {
  if (result.dots.length === 0 || result.isRepeated) return durableText(api, [wroteOf(result)]);
  const { owners, region } = api.replica;
  let text = ONLY_HERE.get(owners.all);
  if (text === undefined) {
    text = owners.regionNames.map((name) => `${name}=${name === region ? 1 : 0}`).join(", ");
    ONLY_HERE.set(owners.all, text);
  }
  return text;
}

export function durableByRegion({ replica }: Api, wrote: readonly PartitionSeen[]): Map<string, number> {
  const counts = new Map<string, number>(replica.owners.regionNames.map((name) => [name, 0]));
  for (const { region } of replica.durability.holders(wrote)) counts.set(region, (counts.get(region) ?? 0) + 1);
  return counts;
}

/** The answer to a write once enough owners have it, else a 504 that names those that have it. Null if there is nothing to wait
 *  for. */
export function whenDurable(
  api: Api,
  call: HttpRequest,
  awaited: WriteLevel,
  wrote: Wrote,
  answer: BufferedResponse,
): Promise<BufferedResponse> | null {
  const waits = waitsFor(api, awaited, [wrote], wrote.isNew);
  // A repeated answer was true only when it was first given: its `Starling-Durable` must be made again.
  if (!waits && wrote.isNew) return null;
  return (waits ?? Promise.resolve(true)).then((isMet) => {
    const headers = { ...answer.headers, "starling-durable": durableText(api, [wrote]) };
    return isMet ? { ...answer, headers } : problemAnswer(api, call, notMet(api, awaited, [wrote]), about(headers));
  });
}

/** True if `whenDurable` would find nothing to wait for. Most writes are answered at once, and so need no vector of what they wrote. */
export function isDurableAtOnce({ replica }: Api, { level }: WriteLevel, { dots, isRepeated }: WriteResult): boolean {
  if (dots.length === 0 || isRepeated) return false;
  return level === "node" || (level === "auto" && !replica.durability.hasOneMore());
}

/** Waits until the writes are durable enough. Resolves with false if that takes too long; null if there is nothing to wait for. */
export function waitsFor(
  { replica }: Api,
  { level, timeoutMs }: WriteLevel,
  wrote: readonly PartitionSeen[],
  isNew: boolean,
): Promise<boolean> | null {
  const { durability } = replica;
  if (level === "node") return null;
  if (level !== "auto") return durability.reach(wrote, level, timeoutMs);
  // Level `auto` only tries to reach one more owner: `Starling-Durable` tells the result.
  return isNew ? (durability.reachOneMore(wrote)?.then(() => true) ?? null) : null;
}

/** Keeps the headers about the write, and drops those about a body that isn't sent. */
function about(headers: HeaderMap): HeaderMap {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !name.startsWith("content-")));
}

/** Which owners have some writes, and how many of each region. */
export interface Spread {
  readonly durable: Readonly<Record<string, number>>;
  readonly have: readonly string[];
  readonly missing: readonly string[];
}

export function spreadOf(api: Api, wrote: readonly PartitionSeen[]): Spread {
  const { durability, owners } = api.replica;
  const have = durability.holders(wrote).map(({ id }) => id);
  const missing = owners.all.map(({ id }) => id).filter((id) => !have.includes(id));
  return { durable: Object.fromEntries(durableByRegion(api, wrote)), have, missing };
}

/** The 504 for a write that was made and not undone, but is not durable enough yet. */
export function notMet(api: Api, awaited: WriteLevel, wrote: readonly PartitionSeen[]): ProblemError {
  const { replica, tokens, env } = api;
  return notMetAt(api, awaited, spreadOf(api, wrote), tokens.receipt(replica.notEverywhere(wrote), env.clock.wallMs()));
}

export function notMetAt(
  { requests }: Api,
  { name, timeoutMs }: Pick<WriteLevel, "name" | "timeoutMs">,
  { durable, have, missing }: Spread,
  receipt: string | null,
): ProblemError {
  requests.noteNotMet("write", levelName(name));
  // In a batch over several shards, each holder may lack the writes that another holder took.
  const where = have.length > 0 ? have.join(", ") : "one holder of each shard";
  return new ProblemError(
    "level-not-met",
    `the write is on disk at ${where}, and w=${name} was not met within ${timeoutMs} ms: ${missing.join(", ")} did not say so yet. It was not undone, and goes on spreading; /v1/receipts/{receipt} says where it is, and the same request with its Idempotency-Key waits again without writing again`,
    { members: { written: true, durable, have, missing, receipt } },
  );
}
