import { ProblemError } from "../../kernel/problem-error.ts";
import { levelName, type PartitionSeen, type WriteResult } from "../../replica/api.ts";
import type { LocalShard } from "../local-shard.ts";
import { wroteOf } from "../shard/write-position.ts";
import type { WriteLevel } from "./levels.ts";

// Write consistency levels: counts the owners that have a write, by region, and waits until they are enough. A timeout undoes nothing.

/** The number of owners that have a write, for every region with owners: `eu=2, us=0`. */
export function durableText(local: LocalShard, wrote: readonly PartitionSeen[]): string {
  return textOf(durableByRegion(local, wrote));
}

function textOf(byRegion: ReadonlyMap<string, number>): string {
  return [...byRegion].map(([region, owners]) => `${region}=${owners}`).join(", ");
}

type Holders = LocalShard["replica"]["owners"]["all"];

/** The writes of one commit share their list of holders, and so their text. */
const TEXTS = new WeakMap<Holders, string>();

/** The same text for these holders of a write. */
export function holdersText(local: LocalShard, holders: Holders): string {
  let text = TEXTS.get(holders);
  if (text === undefined) {
    text = textOf(countByRegion(local, holders));
    TEXTS.set(holders, text);
  }
  return text;
}

/** The text for a write that only this node has. It stays the same until the owners change. */
const ONLY_HERE = new WeakMap<Holders, string>();

/** The text for a response that waited for no other node: no other node can have confirmed a new write yet. */
export function durableAtOnce(local: LocalShard, result: WriteResult): string {
  if (result.dots.length === 0 || result.isRepeated) return durableText(local, [wroteOf(result)]);
  const { owners, region } = local.replica;
  let text = ONLY_HERE.get(owners.all);
  if (text === undefined) {
    text = owners.regionNames.map((name) => `${name}=${name === region ? 1 : 0}`).join(", ");
    ONLY_HERE.set(owners.all, text);
  }
  return text;
}

export function durableByRegion(local: LocalShard, wrote: readonly PartitionSeen[]): Map<string, number> {
  return countByRegion(local, local.replica.durability.holders(wrote));
}

function countByRegion({ replica }: LocalShard, holders: Holders): Map<string, number> {
  const counts = new Map<string, number>(replica.owners.regionNames.map((name) => [name, 0]));
  for (const { region } of holders) counts.set(region, (counts.get(region) ?? 0) + 1);
  return counts;
}

/** True if `waitsFor` would find nothing to wait for. Most writes are acknowledged at once, and so need no vector of what they wrote. */
export function isDurableAtOnce(
  { replica }: LocalShard,
  { level }: WriteLevel,
  { dots, isRepeated }: WriteResult,
): boolean {
  if (dots.length === 0 || isRepeated) return false;
  return level === "node" || (level === "auto" && !replica.durability.secondReplica.isPossible);
}

/** Waits until the writes are durable enough. Resolves with false if that takes too long; null if there is nothing to wait for. */
export function waitsFor(
  { replica }: LocalShard,
  { level, timeoutMs }: WriteLevel,
  wrote: readonly PartitionSeen[],
  isNew: boolean,
): Promise<boolean> | null {
  const { durability } = replica;
  if (level === "node") return null;
  if (level !== "auto") return durability.reach(wrote, level, timeoutMs);
  // Level `auto` only tries to reach one more owner: `Starling-Durable` reports the result.
  return isNew ? (durability.secondReplica.reach(wrote)?.then(() => true) ?? null) : null;
}

/** Which owners have some writes, and how many of each region. */
export interface DurabilityStatus {
  readonly durable: Readonly<Record<string, number>>;
  readonly have: readonly string[];
  readonly missing: readonly string[];
}

export function durabilityStatusOf(local: LocalShard, wrote: readonly PartitionSeen[]): DurabilityStatus {
  const { durability, owners } = local.replica;
  const have = durability.holders(wrote).map(({ id }) => id);
  const missing = owners.all.map(({ id }) => id).filter((id) => !have.includes(id));
  return { durable: Object.fromEntries(durableByRegion(local, wrote)), have, missing };
}

const REPEAT =
  "/v1/receipts/{receipt} says where it is, and the same request with its Idempotency-Key waits again without writing again";

/** The 504 for a write that was made and not undone, but is not durable enough yet.
 *  @param advice what the caller can do about it */
export function notMet(
  local: LocalShard,
  awaited: WriteLevel,
  wrote: readonly PartitionSeen[],
  advice: string = REPEAT,
): ProblemError {
  const { replica, tokens, env } = local;
  return notMetAt(
    local,
    awaited,
    durabilityStatusOf(local, wrote),
    tokens.receipts.issue(replica.notEverywhere(wrote), env.clock.wallMs()),
    advice,
  );
}

export function notMetAt(
  { noteNotMet }: LocalShard,
  { name, timeoutMs }: Pick<WriteLevel, "name" | "timeoutMs">,
  { durable, have, missing }: DurabilityStatus,
  receipt: string | null,
  advice: string = REPEAT,
): ProblemError {
  noteNotMet("write", levelName(name));
  // In a batch over several shards, each holder may be missing the writes that another holder accepted.
  const where = have.length > 0 ? have.join(", ") : "one holder of each shard";
  return new ProblemError(
    "level-not-met",
    `the write is on disk at ${where}, and w=${name} was not met within ${Math.round(timeoutMs)} ms: ${missing.join(", ")} did not say so yet. It was not undone, and goes on spreading; ${advice}`,
    { members: { written: true, durable, have, missing, receipt } },
  );
}
