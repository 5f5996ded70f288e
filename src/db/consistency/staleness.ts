import { isClosed } from "../../core/metadata/resharding.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type LateOwner, type ReplicaApi, type StalenessBound, Unavailable } from "../../replica/api.ts";
import { formatDuration } from "../../runtime/config/units.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { mustBeBeforeSwitch } from "./session.ts";

// Bounded staleness: a read includes each write that was confirmed more than some time before it, or says which owners are late.

/** How long a read waits. A watermark takes at most two round trips, so a longer wait usually means that a member is down. */
export const BOUND_MS = 1_000;

/** What a response reports about its staleness. */
export interface Freshness {
  /** How old the replica's data can be, as `120ms` or `unknown`. */
  readonly staleness: string;
  /** The owners whose writes may be missing from the response despite its bound. Undefined if the read had no bound. */
  readonly late?: readonly string[] | undefined;
}

export function stalenessText({ replica }: Pick<LocalShard, "replica">): string {
  const stalenessMs = replica.watermarks.stalenessMs();
  return stalenessMs === null ? "unknown" : `${Math.ceil(stalenessMs)}ms`;
}

/** Owners send a watermark each second. An older watermark suggests a network partition. */
const IN_SYNC_MS = 2_000;

/** True if all owners are reachable, and this replica has all that was written longer ago than `ageMs`. */
export function isInSyncWithOwners({ replica }: Pick<LocalShard, "replica">, ageMs: number = IN_SYNC_MS): boolean {
  return (replica.watermarks.stalenessMs() ?? Number.POSITIVE_INFINITY) <= Math.min(ageMs, IN_SYNC_MS);
}

/** Waits for all that the other owners have confirmed so far. False if one of them is late. */
export async function catchesUp({ replica }: Pick<LocalShard, "replica">): Promise<boolean> {
  return (await replica.watermarks.reach({ maxMs: 0, without: 0 }, BOUND_MS)).length === 0;
}

/** Waits for the context's bound, if it has one, and returns the owners that were left out. Throws 504 `staleness-not-met`. */
export async function meetBound(local: LocalShard, context: Context, bucket: string): Promise<Freshness["late"]> {
  const { bound, timeoutMs = BOUND_MS } = context;
  if (!bound) return undefined;
  const late = await reachBound(local.replica, bound, timeoutMs);
  if (local.plane.state?.moves.has(bucket) || isClosed(local.plane.state, bucket) || !livesHere(local, bucket))
    await mustBeBeforeSwitch(local, bucket, timeoutMs);
  return late;
}

export async function reachBound(
  replica: Pick<ReplicaApi, "watermarks" | "owners">,
  bound: StalenessBound,
  timeoutMs: number,
): Promise<string[]> {
  const { owners, watermarks } = replica;
  if (owners.others.length === 0 && owners.mayBeMore())
    throw new Unavailable("catching-up", "this node doesn't know the other members yet: use another node");
  const late = await watermarks.reach(bound, timeoutMs);
  if (late.length <= bound.without) return late.map(({ id }) => id);
  const members = late.map(({ id, region, stalenessMs }) => ({
    node: id,
    region,
    stalenessMs: stalenessMs && Math.ceil(stalenessMs),
  }));
  throw new ProblemError(
    "staleness-not-met",
    `${notMet(bound, timeoutMs)}: ${owners.self} may be missing writes of ${namesOf(late)}. Retry, wait longer (timeoutMs), use another node, or accept a response without those writes (without=${late.length})`,
    { members: { late: members } },
  );
}

export function notMet({ maxMs }: StalenessBound, timeoutMs: number): string {
  return `maxStaleness=${formatDuration(maxMs)} was not met within ${Math.round(timeoutMs)} ms`;
}

/** A network partition may make a hundred owners late. The problem's `late` lists them all. */
const NAMES_MAX = 8;

function namesOf(late: readonly LateOwner[]): string {
  const names = late.slice(0, NAMES_MAX).map(({ id }) => id);
  return late.length > NAMES_MAX ? `${names.join(", ")} and ${late.length - NAMES_MAX} more` : names.join(", ");
}

/** The owners that any part of a response has left out. */
export function joinLate(parts: readonly Freshness["late"][]): string[] {
  return [...new Set(parts.flatMap((late) => late ?? []))].sort();
}
