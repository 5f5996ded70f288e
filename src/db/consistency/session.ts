import { VersionVector } from "../../../crdt/index.ts";
import { isClosed } from "../../core/metadata/resharding.ts";
import { InputError } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import {
  isSummary,
  levelName,
  type PartitionSeen,
  type ReadResult,
  SUMMARY_DETAILS,
  Unavailable,
} from "../../replica/api.ts";
import type { Context } from "../context.ts";
import { isRouted, type LocalShard, livesHere, vectorView } from "../local-shard.ts";
import { stampOf } from "../tokens/follower-sessions.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import { MAX_TOKEN_ENTRIES } from "../tokens/sessions.ts";
import type { Tokens } from "../tokens/tokens.ts";
import { isSummaryOfAnyShard, renumbered, SHARD_PARTITIONS } from "../tokens/vector-codec.ts";
import { toJson } from "../values/json.ts";
import { besideSession, isCounting, readLevel, usualLevel } from "./levels.ts";

// Session guarantees (read your writes, monotonic reads). A token names what a client has seen, and a read waits until this replica has it.

/** Limit for the tokens in one response. More would cover larger batches, but proxies allow about 4 KiB for all response headers. */
export const RESPONSE_SESSIONS_MAX = 4;

export type { PartitionSeen };

const NOTHING: readonly PartitionSeen[] = [];

/** True if a read has no session and waits for nothing. Most reads are like this, and need not wait an extra turn of the event loop. */
export function isPlain(local: LocalShard, { session, readLevel }: Context, bucket: string): boolean {
  return session === undefined && (readLevel ?? usualLevel(local, "r", bucket)) === "node";
}

/** What the context's session has seen. Throws InputError `bad-session`. */
export function sessionOf({ tokens }: LocalShard, { session }: Pick<Context, "session">): readonly PartitionSeen[] {
  return session === undefined ? NOTHING : tokens.sessions.openList(session);
}

/** How long a read with `r=session` waits: nobody should wait longer for one node to catch up. */
export const SESSION_MS = 1_000;
/** How long a read waits if it also calls other nodes. */
const LEVEL_MS = 3_000;

/** The data that a read covers. Without `partition` it may cover all partitions. */
interface ReadTarget {
  readonly bucket: string;
  readonly partition?: () => number;
}

/** Like `sessionOf`, but for reads: first waits for the read's consistency level. With `r=session` this node must have all that the
 *  session has seen; with a level of several owners it must have what they have. `r=session,LEVEL` needs both. Only changes in `partition` count, if one is given.
 *  Throws 504 `session-not-met` with the missing data, or `level-not-met` with the missing nodes. */
export async function meetSession(
  local: LocalShard,
  context: Pick<Context, "session" | "readLevel" | "keepsDefaultLevel" | "timeoutMs">,
  { bucket, partition }: ReadTarget,
): Promise<readonly PartitionSeen[]> {
  const { level, name } = readLevel(local, context, bucket);
  if (besideSession(context.readLevel) !== undefined)
    await meetSession(local, { ...context, readLevel: "session" }, { bucket, ...(partition && { partition }) });
  if (level === "session" && context.keepsDefaultLevel && isCounting(usualLevel(local, "r", bucket)))
    await meetSession(local, { ...context, readLevel: undefined }, { bucket, ...(partition && { partition }) });
  const timeoutMs = context.timeoutMs ?? (level === "session" ? SESSION_MS : LEVEL_MS);
  const seen = sessionOf(local, context);
  if (level === "node") return seen;
  const mustWait = level !== "session" || seen.length > 0;
  if (level === "session" && local.replica.followerSync) await catchUpFollower(local, context, bucket, timeoutMs);
  if (mustWait && (local.plane.state?.moves.has(bucket) || isClosed(local.plane.state, bucket)))
    await mustBeBeforeSwitch(local, bucket, timeoutMs);
  if (level !== "session") {
    const partitions = partition
      ? [partition()]
      : Array.from({ length: 2 ** local.replica.layout.partitionBits }, (_, i) => i);
    const missing = await local.replica.durability.join(partitions, level, timeoutMs);
    if (missing.length === 0) return seen;
    local.noteNotMet("read", levelName(name));
    throw notJoined(name, missing, timeoutMs);
  }
  if (context.session === undefined) {
    if (context.readLevel === undefined) return seen; // a default level must also work for clients without a session
    throw new ProblemError(
      "no-session",
      "r=session needs a session token: send the Starling-Session header of an earlier response, or leave r=session out",
    );
  }
  const only = partition?.();
  await mustHaveSeen(
    local,
    only === undefined ? seen : seen.filter((part) => part.partition === only || isSummary(part)),
    timeoutMs,
  );
  return seen;
}

/** Waits until this replica has these parts of a session. Throws 504 `session-not-met` with what is missing. */
export async function mustHaveSeen(
  local: { readonly replica: Pick<LocalShard["replica"], "waitFor" | "owners"> },
  wanted: readonly PartitionSeen[],
  timeoutMs: number = SESSION_MS,
): Promise<void> {
  const missing = wanted.length === 0 ? [] : await local.replica.waitFor(wanted, timeoutMs);
  mustHaveEndedRuns(local);
  if (missing.length === 0) return;
  if (missing.some(isSummary))
    throw new ProblemError(
      "session-not-met",
      `after ${Math.round(timeoutMs)} ms this node is missing data that the session has seen, or can't verify that it has the data while another node is unreachable: retry, or use the node that the session used last. If no node serves the session, begin a new one`,
      { members: { missing: [] } },
    );
  throw new ProblemError(
    "session-not-met",
    `after ${Math.round(timeoutMs)} ms this node is still missing data that the session has seen, in ${missing.length} partition(s): retry, wait longer (timeoutMs), or use the node that the session used last`,
    {
      members: {
        missing: missing.map((entry) => ({
          partition: entry.partition,
          vector: JSON.parse(toJson(vectorView(entry.vector))),
        })),
      },
    },
  );
}

/** Waits until a snapshot of the bucket would have all that this session has seen. Throws what `meetSession` does. */
export async function meetForSnapshot(local: LocalShard, session: string | undefined, bucket: string): Promise<void> {
  if (session !== undefined) await meetSession(local, { session, readLevel: "session" }, { bucket });
}

/** A follower may be missing data that tokens leave out, so it catches up first. It may learn only then that the bucket has moved. */
async function catchUpFollower(
  local: LocalShard,
  { session }: Pick<Context, "session">,
  bucket: string,
  timeoutMs: number,
): Promise<void> {
  if (!(await local.replica.followerSync?.reach(stampOf(local, session), timeoutMs)))
    throw new ProblemError(
      "session-not-met",
      `this follower may be missing data that the session has seen, and could not catch up with a member within ${Math.round(timeoutMs)} ms: retry, use a member, or read the local data with r=node`,
      { members: { missing: [] } },
    );
  if (!livesHere(local, bucket)) await mustBeBeforeSwitch(local, bucket, timeoutMs);
}

/** A node that sees the bucket as closed may have missed the move's switch, and so the writes in the new home. Throws Unavailable. */
export async function mustBeBeforeSwitch(local: LocalShard, bucket: string, timeoutMs: number): Promise<void> {
  if (isClosed(local.plane.state, bucket))
    await local.plane.read(timeoutMs).catch((error: unknown) => {
      if (!(error instanceof InputError || error instanceof Unavailable)) throw error;
      throw new Unavailable(
        "bucket-closed",
        `bucket ${bucket} is moving, and this node can't check whether the move has finished: try again`,
      );
    });
  if (!livesHere(local, bucket)) throw new Unavailable("moved", `bucket ${bucket} has just moved: try again`);
}

/** Session tokens leave out data that every owner had. A node whose disk was rolled back may still be missing that data. */
function mustHaveEndedRuns({ replica }: { readonly replica: Pick<LocalShard["replica"], "owners"> }): void {
  const { endedRuns } = replica.owners;
  if (endedRuns.isMissingEntries) endedRuns.verify();
  if (endedRuns.isMissingEntries)
    throw new ProblemError(
      "session-not-met",
      "this node is missing data that every node once had: its disk was rolled back, and it is still catching up. Use another node",
      { members: { missing: [] } },
    );
}

function notJoined(level: string, missing: readonly string[], timeoutMs: number): ProblemError {
  return new ProblemError(
    "level-not-met",
    `r=${level} was not met within ${Math.round(timeoutMs)} ms: ${missing.join(", ")} did not respond, started recently and can't reach most other nodes, or have writes that have not arrived here. Retry, wait longer (timeoutMs), or read this node's data with r=node`,
    { members: { missing } },
  );
}

/** The session as a header. If it is too long, a vector summary replaces the runs of this replica, with as much detail
 *  as fits. Null if even that is too long. */
export function sessionText(local: LocalShard, seen: readonly PartitionSeen[]): string | null {
  const { replica } = local;
  let text = listedText(local, seen);
  for (const detail of text === null ? SUMMARY_DETAILS : []) {
    const covered = replica.summaries.cover(seen, detail);
    text = listedText(local, orLast(replica.notEverywhere(covered), covered));
    if (text !== null) break;
  }
  return text;
}

/** One token. If it doesn't fit, a list of tokens in a cluster with homes, or else an abbreviated token. */
function listedText({ tokens, plane }: LocalShard, seen: readonly PartitionSeen[]): string | null {
  const token = tokens.sessions.issue(seen) ?? (plane.state?.homes.size ? sessionList(tokens.sessions, seen) : null);
  return token ?? tokens.sessions.abbreviated(seen);
}

/** What one shard adds to a session that may span all shards of its home, numbered as in tokens. It omits the writes
 *  that all holders have. The node that makes the token can wait for the other writes to spread, but not while a holder
 *  is away. Then a vector summary replaces them, unless they fit this shard's part of the token. */
export function sessionPart({ replica, shard, plane }: LocalShard, seen: readonly PartitionSeen[]): PartitionSeen[] {
  const left = replica.notEverywhere(joinSeen(seen));
  const entries = left.reduce((sum, { vector }) => sum + vector.size, 0);
  const shards = plane.state?.homes.get(shard.home)?.shards ?? 1;
  const room = replica.connectivity() === "full" ? left.length * MAX_TOKEN_ENTRIES : MAX_TOKEN_ENTRIES / shards;
  const part = entries > room ? replica.summaries.cover(left, "sums") : left;
  return renumbered([...part], shard.number * SHARD_PARTITIONS);
}

/** Several tokens that cover a session together, as a value of `Starling-Session`. Each shard has actors of its own, so one token holds
 *  the latest writes to only some ten shards. Null if the list would be too long. */
export function sessionList(
  sessions: Pick<Tokens["sessions"], "issue">,
  seen: readonly PartitionSeen[],
): string | null {
  const list: string[] = [];
  for (let left = seen; left.length > 0;) {
    if (list.length === RESPONSE_SESSIONS_MAX) return null;
    let [fitting, tooMany, token]: [number, number, string | null] = [0, left.length + 1, null];
    while (fitting + 1 < tooMany) {
      const count = (fitting + tooMany) >> 1;
      const made = sessions.issue(left.slice(0, count));
      if (made === null) tooMany = count;
      else [fitting, token] = [count, made];
    }
    if (token === null) return null;
    list.push(token);
    left = left.slice(fitting);
  }
  return list.join(", ");
}

// Session guarantees (Terry et al. 1994): each response carries a token for all that the session has seen so far. Each run of each node
// adds to the token. If it gets too long, it leaves out what every owner has, because no read needs to wait for that.

/** The session after an operation on one replica. */
export interface SessionState {
  /** Null if it is too long for a token. */
  readonly session: string | null;
  /** True if the result depends on what the session had seen, so that no cache may serve it to other clients. */
  readonly dependsOnSession: boolean;
}

/** A session with this many partitions is trimmed of what every owner has, because each request reads and writes the whole token. */
export const TRIM_PARTITIONS = 8;

export function sessionAfter(
  local: LocalShard,
  before: readonly PartitionSeen[],
  now: readonly PartitionSeen[],
): string | null {
  // Routed clients write at all holders, so a partition's vector names all of them. Usually only one write is not fully replicated yet.
  const added = isRouted(local) ? orLast(local.replica.notEverywhere(now), now) : now;
  const kept =
    before.length < TRIM_PARTITIONS && !before.some(isSummary) ? before : local.replica.notEverywhere(before);
  const isFirst = kept.length === 0 && added.length === 1;
  const seen = isFirst ? added : joinSeen([...kept, ...added]);
  return local.tokens.sessions.issue(seen) ?? trimmedText(local, seen);
}

/** The header for a session that doesn't fit as it is. Like `orLast`, it always names a partition. */
export function trimmedText(local: LocalShard, seen: readonly PartitionSeen[]): string | null {
  const bare = seen
    .filter((part) => !isSummaryOfAnyShard(part))
    .map(({ partition }) => ({ partition, vector: new VersionVector() }));
  return sessionText(local, orLast(local.replica.notEverywhere(seen), bare));
}

/** The trimmed session, but never an empty one: the response to an empty session may be cached, and doesn't wait for a move's switch. */
export function orLast(left: readonly PartitionSeen[], untrimmed: readonly PartitionSeen[]): readonly PartitionSeen[] {
  return left.length > 0 ? left : untrimmed.slice(-1);
}

/** Like `sessionAfter`, for a read of one key. Most reads begin a session, and `tokens` caches such first tokens. */
export function sessionAfterRead(
  local: LocalShard,
  before: readonly PartitionSeen[],
  { partition, sessionVector }: Pick<ReadResult, "partition" | "sessionVector">,
): string | null {
  const seen = { partition, vector: sessionVector };
  if (before.length > 0) return sessionAfter(local, before, [seen]);
  return local.tokens.sessions.first(seen) ?? trimmedText(local, [seen]);
}
