import { InputError } from "../../kernel/assert.ts";
import { COUNTING_LEVELS, PLAIN_LEVELS } from "../../kernel/consistency-levels.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { type Level, levelName, levelOf } from "../../replica/api.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { usualLevel } from "../shard/usual-level.ts";

// Determines and validates the consistency level of a read (`r=`) or a write (`w=`).

/** The durability that a write must reach before it is acknowledged. */
export interface WriteLevel {
  readonly level: Level | "node" | "auto";
  /** The level's name as the request gave it. */
  readonly name: string;
  readonly timeoutMs: number;
}

/** How long to wait for other nodes, which may be distant and busy. A shorter timeout would report failures in a healthy cluster. */
export const LEVEL_MS = 3_000;
const WITH_SESSION = "session,";
const AUTO: WriteLevel = { level: "auto", name: "auto", timeoutMs: LEVEL_MS };

/** The level from the context, else from the bucket's policy, else from this node's settings. Throws before anything is written:
 *  `bad-level`, `level-not-offered`, `level-impossible`; Unavailable while too many requests wait. */
export function writeLevel(
  local: LocalShard,
  context: Pick<Context, "readLevel" | "writeLevel" | "timeoutMs">,
  bucket: string,
): WriteLevel {
  const requested = context.writeLevel;
  const timeoutMs = context.timeoutMs ?? LEVEL_MS;
  const name = requested ?? usualLevel(local, "w", bucket);
  if (requested === undefined && name === "auto") return AUTO;
  const canonical = levelName(name);
  if (canonical === "auto" || canonical === "node") return { level: canonical, name, timeoutMs };
  return { level: countingLevel(local, "w", name, defaultNote(requested, bucket)), name, timeoutMs };
}

export { usualLevel };

/** True for a level of reads or writes that needs other nodes. */
export function isCounting(name: string): boolean {
  return levelOf(levelName(besideSession(name) ?? name)) !== null;
}

/** The other level of `r=session,LEVEL`, which waits for both. Undefined for any other name. */
export function besideSession(name: string | undefined): string | undefined {
  return name?.startsWith(WITH_SESSION) ? name.slice(WITH_SESSION.length) : undefined;
}

function defaultNote(requested: string | undefined, bucket: string): string {
  return requested === undefined ? `, which is the default of bucket ${bucket},` : "";
}

/** What a read waits for. */
export interface ReadLevel {
  readonly level: Level | "node" | "session";
  /** The level's name as the request, the policy or the settings give it. */
  readonly name: string;
}

/** The level that the context names, else the default of the bucket. For `session,LEVEL`, it is LEVEL. Throws the same errors as `writeLevel`. */
export function readLevel(
  local: LocalShard,
  context: Pick<Context, "readLevel" | "writeLevel" | "timeoutMs">,
  bucket: string,
): ReadLevel {
  const requested = besideSession(context.readLevel) ?? context.readLevel;
  const name = requested ?? usualLevel(local, "r", bucket);
  const canonical = levelName(name);
  if (canonical === "node" || canonical === "session") return { level: canonical, name };
  return { level: countingLevel(local, "r", name, defaultNote(requested, bucket)), name };
}

/** Checks a level and returns the spelling that a policy stores. Throws the same errors as `writeLevel`. */
export function levelToKeep(local: LocalShard, parameter: "r" | "w", name: string): string {
  const canonical = levelName(name);
  if (!PLAIN_LEVELS[parameter].includes(canonical)) countingLevel(local, parameter, name, "");
  return canonical;
}

function countingLevel(local: LocalShard, parameter: "r" | "w", name: string, note: string): Level {
  const label = `${parameter}=${name.slice(0, 40)}`;
  const canonical = levelName(name);
  if (/^(?:strong|linearizable|(?:local-)?serial)$/.test(canonical))
    throw new ProblemError(
      "level-not-offered",
      `${label} is not offered, because no level is linearizable (see docs/concepts/consistency.md): the nearest level is ${parameter}=quorum`,
      { members: { nearest: "quorum" } },
    );
  const level = levelOf(canonical);
  if (level === null)
    throw new InputError(
      "bad-level",
      `${label} is not a consistency level: use one of ${PLAIN_LEVELS[parameter].join(", ")}, ${COUNTING_LEVELS}`,
    );
  if (!local.replica.durability.isPossible(level))
    throw new InputError("level-impossible", `${label}${note} can't be met: ${ownersText(local)}`);
  return level;
}

function ownersText({ replica }: LocalShard): string {
  const { all, regionNames } = replica.owners;
  const regions = regionNames.map((name) => `${name} ${all.filter(({ region }) => region === name).length}`);
  return `there are ${all.length} owners of the data (${regions.join(", ")}), and this node is in ${replica.region}`;
}
