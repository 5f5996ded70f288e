import { type BackOp, type Dot, dotKey, EMPTY_ROW, type Op, VersionVector } from "../../../crdt/index.ts";
import { isSettled } from "../../core/conflicts/settled.ts";
import { ENDED_MOVES_MAX, type EndedMove } from "../../core/metadata/moves.ts";
import { InputError } from "../../kernel/assert.ts";
import { Reader } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ClientWrite, PartitionSeen, WriteResult } from "../../replica/api.ts";
import { covers, rangesFingerprint } from "../../security/auth/covered-keys.ts";
import type { Principal } from "../../security/auth/principal.ts";
import type { RowKey } from "../../storage/store.ts";
import { catchesUp, isInSyncWithOwners } from "../consistency/staleness.ts";
import { type LocalShard, partitionOfKey } from "../local-shard.ts";
import { type FeedCheckpoint, isUnder, openCoverage, scopeFor, type TokenCoverage } from "../tokens/feed-token.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import { type FullPlace, fromFull, fromShort, readPlaces, type ShortPosition } from "../tokens/shard-positions.ts";
import { readSeen } from "../tokens/vector-codec.ts";

// Writes of a client that follows the change feed. Its token says what the client had received, so one token is the causal context of all
// its records, even absent ones. If a node can't tell whether a value was seen, it treats the value as unseen and keeps it as a sibling.

/** How long a write waits for what its writer saw. Nodes that can reach each other need less. */
const ARRIVAL_MS = 1_000;

/** What a writer says about the records that it knew. */
export interface SeenClaim {
  /** A change feed token; "" if the writer has not received anything yet. */
  readonly token: string;
  /** The writer has waited long enough: the node accepts the write with the data that it has. */
  readonly isLate: boolean;
}

/** What the writer of an offline edit knew of its record. */
export interface OfflineTerms {
  /** For an edit with too many values to name: the revision that the writer received; null if there was no record. */
  readonly revision?: string | null | undefined;
  /** The expiry time of the record as the writer received it. Null if it doesn't expire, or if there was no record. */
  readonly expires?: string | null | undefined;
  /** When the request was sent, by the clock of the node that it went to (wall ms). */
  readonly sentMs?: number | null | undefined;
  readonly assigned?: readonly AssignedRegister[] | undefined;
}

/** A register that an offline edit has assigned. */
interface AssignedRegister {
  readonly path: readonly string[];
  /** How long ago the value was written. */
  readonly ageMs: number;
  /** It may be this old, because the device's clock was set since. */
  readonly maxAgeMs?: number | undefined;
  /** The members in which a JSON object differs from the one that the writer saw. Null if it was written for another place. */
  readonly changed?: readonly (readonly string[])[] | null | undefined;
}

export interface Target extends RowKey {
  /** Names the writer's own values that the token doesn't cover yet. */
  readonly context?: string | undefined;
  /** The writer has the record, so it has received it, whatever its rules were then. */
  readonly wasReceived?: boolean | undefined;
}

/** Why a node can't determine all that a writer saw of a record. `not-here`: another node may be able to. `lost`: no node can. */
export type Doubt = "not-here" | "lost";

export interface Seen {
  readonly dots: readonly Dot[];
  readonly vector: VersionVector;
  /** The first dots of the sums that the writer's context names. */
  readonly sums?: readonly Dot[] | undefined;
}

export interface ResolvedClaim {
  /** One for each target. */
  readonly seen: readonly Seen[];
  readonly doubts: readonly (Doubt | null)[];
  /** True if the node can't replace all that the writer saw. */
  readonly isLate: boolean;
  /** False if the token shows that the bucket has not moved since it was made. */
  readonly mayHaveMoved: boolean;
}

/** Determines what the writer saw of records of one bucket, and waits until this node has those values, because a node can't replace a
 *  value that it is missing. Throws 504 `session-not-met`, or the result of `refusal` for an error that concerns one target. */
export async function meetClaim(
  local: LocalShard,
  caller: Principal,
  { token, isLate }: SeenClaim,
  targets: readonly Target[],
  refusal: (at: number, error: InputError) => Error = (_, error) => error,
): Promise<ResolvedClaim> {
  const coverage = token === "" ? null : openCoverage(local.tokens, token);
  const received: Received = coverage ? await receivedBy(local, coverage, isLate) : { seen: [], doubt: null };
  const vectors = new Map(received.seen.map(({ partition, vector }) => [partition, vector]));
  const ahead = new Set(received.ahead?.map(({ partition }) => partition));
  const hasLeft = hasLeftSince(local, targets[0]?.bucket, received.endsMs ?? 0);
  const needed: PartitionSeen[] = [];
  let isNarrowed = false;
  const perTarget = targets.map((target, at) => {
    try {
      const partition = partitionOfKey(local, target);
      const wasReceived = coverage !== null && (hasReceived(caller, coverage, target) || target.wasReceived);
      isNarrowed ||= coverage !== null && !wasReceived;
      const targetSeen = withContext(local, target, (wasReceived && vectors.get(partition)) || new VersionVector());
      needed.push({ partition, vector: targetSeen.vector });
      const doubt = received.doubt ?? (!wasReceived || hasLeft || ahead.has(partition) ? "everywhere" : null);
      return { one: targetSeen, partition, doubt };
    } catch (error) {
      throw error instanceof InputError ? refusal(at, error) : error;
    }
  });
  const own = perTarget.map(({ partition, one: targetSeen }) => ({ partition, vector: vectorOf(targetSeen.dots) }));
  if (await mayStillArrive(local, own)) needed.push(...own);
  const missing = await local.replica.waitFor(joinSeen(needed), isLate ? 0 : ARRIVAL_MS);
  const isBehind = missing.length > 0 || received.doubt === "here";
  if (isBehind && !isLate) throw notHere();
  const missingAhead = ahead.size > 0 ? await local.replica.waitFor(received.ahead ?? [], 0) : [];
  const missingPartitions = new Set([...missing, ...missingAhead].map(({ partition }) => partition));
  const doubts = perTarget.map(({ partition, doubt }): Doubt | null => {
    if (doubt === "here" || missingPartitions.has(partition)) return "not-here";
    return doubt && "lost";
  });
  return {
    seen: perTarget.map(({ one: targetSeen }) => targetSeen),
    doubts,
    isLate: isBehind || isNarrowed || received.doubt !== null,
    mayHaveMoved: !coverage || hasLeft || received.doubt !== null,
  };
}

/** What a writer saw of one target, marked so that a removal of counts is exact or refused. Not for offline edits, which
 *  have checks of their own. */
export function seenExactly(claim: SeenClaim, { mayHaveMoved }: ResolvedClaim, seen: Seen): ClientWrite["seen"] {
  const hasMoved = mayHaveMoved && claim.token !== "" && !claim.isLate;
  const { dots, vector, sums } = seen;
  return { dots, vector, unnamed: { source: "feed", dots: [], sums, hasMoved } };
}

/** The context for a writer's own dots. It has their counts, too, unless this node is missing one of the values. */
export function contextOfOwn(
  { tokens }: LocalShard,
  key: RowKey,
  { row }: WriteResult,
  own: readonly Dot[],
): string | null {
  const keys = new Set(own.map(dotKey));
  const cells = new Map([...row.cells].filter(([at]) => keys.has(at)));
  return cells.size === keys.size
    ? tokens.contexts.ofCells(key, { ...EMPTY_ROW, cells })
    : tokens.contexts.ofDots(key, own);
}

/** False if this node has these writes, or if no owner has them, as after the loss of a disk. */
async function mayStillArrive({ replica }: LocalShard, writes: readonly PartitionSeen[]): Promise<boolean> {
  if ((await replica.waitFor(writes, 0)).length === 0) return false;
  if (!isInSyncWithOwners({ replica })) return true;
  return !(await catchesUp({ replica }));
}

/** True if the bucket may have moved away and back since that time. Its values have other dots then, although the token is of this home. */
function hasLeftSince({ plane, shard }: LocalShard, bucket: string | undefined, sinceMs: number): boolean {
  const since = (plane.state?.endedMoves ?? []).filter(({ endedAtMs }) => endedAtMs >= sinceMs);
  const isMoveAway = (move: EndedMove): boolean =>
    move.bucket === bucket && move.from === shard.home && move.outcome === "done";
  return since.length === ENDED_MOVES_MAX || since.some(isMoveAway);
}

export function notHere(): ProblemError {
  return new ProblemError(
    "session-not-met",
    "this node is missing some of what the writer saw, so nothing was written: retry, or use another node. The offline client does that automatically. A batch with `late` is accepted, and the missing values stay as its siblings",
  );
}

interface Received {
  readonly seen: readonly PartitionSeen[];
  /** What the token only has from an earlier node. */
  readonly ahead?: readonly PartitionSeen[];
  /** When the token was made, or earlier (wall ms). */
  readonly endsMs?: number;
  /** The token covers more than `seen`. `here`: another node may know what. `everywhere`: no node knows. */
  readonly doubt: "here" | "everywhere" | null;
}

/** What a token's reader received. Omits the part from an earlier node (`ahead`): the reader may since have got the record without it. */
async function receivedBy(local: LocalShard, { place }: TokenCoverage, isLate: boolean): Promise<Received> {
  const { shard, replica } = local;
  const timeoutMs = isLate ? 0 : ARRIVAL_MS;
  const isInHome = shard.number !== 0;
  if ("seen" in place && !isInHome) {
    const seen = await (place.sums
      ? replica.seenAtSums(place.sums, timeoutMs)
      : replica.summaries.expand(place.seen, timeoutMs));
    return { ...place, seen: seen ?? [], doubt: seen && place.isSure ? null : "here" };
  }
  const inShards = isInHome && "inShards" in place ? readPlaces(place.inShards, shard.number - shard.index) : null;
  const start = inShards?.[shard.index]?.start;
  // The bucket has moved, and its values have other dots now.
  if (typeof start !== "object") return { seen: [], doubt: "everywhere" };
  if ("shown" in start && start.shown)
    return { seen: readSeen(new Reader(start.shown)), endsMs: start.endsMs, doubt: null };
  const position = await positionAt(local, start, timeoutMs);
  return position ? { ...position.reached, doubt: null } : { seen: [], doubt: "here" };
}

/** The vectors of a reader's position in this shard. Null if this holder can't find them. */
export async function positionAt(
  { replica, env }: LocalShard,
  place: FullPlace | ShortPosition,
  timeoutMs: number,
): Promise<FeedCheckpoint | null> {
  if ("vectors" in place) {
    const { reached, policies } = fromFull(place);
    const seen = await replica.summaries.expand(reached.seen, timeoutMs);
    return seen && { reached: { ...reached, seen }, policies };
  }
  const seen = await replica.seenAtDots(place.dots);
  return seen && fromShort(env.sha256, place, seen, replica.summaries);
}

const OTHER_SCOPE = "this token of changes is for another bucket or prefix, so its reader never received this key";
const BEGAN_NOW =
  "this token of changes doesn't show that its reader received all records: start a stream without since, and send a token from that stream";

/** A token covers whole partitions, but its reader received only the keys under its prefix that its rules allowed at the time. */
function hasReceived(caller: Principal, coverage: TokenCoverage, target: RowKey): boolean {
  if (!isUnder(coverage, target)) throw new InputError("not-seen", coverage.prefixChars < 0 ? BEGAN_NOW : OTHER_SCOPE);
  if (coverage.ranges === 0) return true;
  const { ranges } = scopeFor(caller, target.bucket, target.key.slice(0, coverage.prefixChars));
  return coverage.ranges === rangesFingerprint(ranges) && covers(ranges, target.key);
}

/** A context from before a move names nothing here. Its writer can't read the record again, so it isn't refused. */
function withContext({ tokens }: LocalShard, target: Target, vector: VersionVector): Seen {
  if (target.context === undefined || !tokens.contexts.isOfThisHome(target.context)) return { dots: [], vector };
  const context = tokens.contexts.open(target, target.context);
  if ("dots" in context)
    return { dots: context.dots, vector, sums: context.names?.ranges.map(({ actor, base }) => ({ actor, seq: base })) };
  context.vector.join(vector);
  return { dots: [], vector: context.vector };
}

export function vectorOf(dots: readonly Dot[]): VersionVector {
  const vector = new VersionVector();
  for (const { actor, seq } of dots) if (vector.seq(actor) < seq) vector.rise(actor, seq);
  return vector;
}

/** The dots that a writer knows after its write, besides those of its token: its own values, or else its removal. A node keeps one sum
 *  for all its clients, so a sum that includes counts which the writer never saw is not the writer's own. */
export function ownDots({ row, dots, removed = [] }: WriteResult, seen: Seen): readonly Dot[] {
  if (row.cells.size === 0) return dots;
  const [written, known] = [new Set(dots.map(dotKey)), new Set(seen.dots.map(dotKey))];
  const sawAll = removed.length > 0 && removed.every((dot) => known.has(dotKey(dot)) || seen.vector.covers(dot));
  const own = [...row.cells].filter(([key, { content }]) => {
    if (!written.has(key)) return known.has(key);
    if (content.kind === "counter") return sawAll || content.base === 0;
    if (content.kind === "share") return sawAll || content.name === null;
    return sawAll || content.kind !== "past";
  });
  // A retry may find that a policy has resolved its values. The writer's next edit must still name them (core/conflicts/settled.ts).
  const settled = [...row.cells.values()].some(isSettled) ? dots.filter((dot) => !row.cells.has(dotKey(dot))) : [];
  return [...own.map(([, { dot }]) => dot), ...settled];
}

/** Omits increments that a later operation resets or removes. Each increment would first absorb its node's sum, so the later operation
 *  would also remove unseen counts of others. A blind write removes those anyway, and keeps all its operations. */
export function withoutUndone<T extends Op | BackOp>(ops: readonly T[], seen: ClientWrite["seen"]): readonly T[] {
  if (seen === "blind" || ops.length < 2) return ops;
  const undone = new Set<string>();
  const isKept = (op: T): boolean => {
    const { path } = op;
    const kind = "slot" in op ? op.slot.op : "removeAll" in op ? "removeAll" : "back";
    if (kind === "removeAll" || kind === "reset") undone.add(JSON.stringify(path));
    return (
      kind !== "increment" ||
      !Array.from({ length: path.length + 1 }, (_, depth) => JSON.stringify(path.slice(0, depth))).some((at) =>
        undone.has(at),
      )
    );
  };
  return ops.toReversed().filter(isKept).reverse();
}
