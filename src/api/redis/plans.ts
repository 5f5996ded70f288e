import type { RowKey } from "../../storage/store.ts";
import { arityProblem, fail, nameOf, wrongArity } from "./arguments.ts";
import type { Words } from "./command-reader.ts";
import { KEY_COMMANDS } from "./key-commands/table.ts";
import { PROGRAM_COMMANDS } from "./programs/table.ts";
import { isError, OK, type Reply } from "./replies.ts";

// Splits a command into calls on one key each, because its keys may be in different shards. For example, MGET is several GETs.

/** The most keys in one command, or fields or other arguments after its only key. */
export const KEYS_MAX = 10_000;

/** A command of KEY_COMMANDS, as it is sent to a node that has the key. */
export interface Call {
  readonly name: string;
  readonly key: string;
  readonly args: Words;
}

/** The calls that go to one shard together. */
export interface ShardCalls {
  readonly bucket: string;
  readonly calls: readonly Call[];
  readonly isAtomic: boolean;
  /** True if a majority must agree to a SET NX. */
  readonly needsMajority: boolean;
}

export interface Plan {
  readonly calls: readonly Call[];
  readonly isWrite: boolean;
  /** All calls take effect, or none. */
  readonly isAtomic: boolean;
  /** True for a write whose reply is a stored value, and so may be large. */
  readonly showsValue?: boolean;
  /** Makes the command's reply from those of its calls. */
  join(replies: readonly Reply[]): Reply;
}

/** A command that runs as a program, or as a part of one. The holder parses its words again. */
export interface ProgramPlan {
  readonly words: Words;
  /** The keys that it declares. */
  readonly keys: readonly string[];
  readonly isWrite: boolean;
}

/** The commands that run at one shard as one program. */
export interface ProgramRequest extends Pick<ShardCalls, "bucket" | "needsMajority"> {
  readonly keys: readonly string[];
  readonly commands: readonly Words[];
  /** The commands run only if these keys still have their versions. */
  readonly watched: readonly Watched[];
}

export interface Watched {
  readonly bucket: string;
  readonly key: string;
  readonly version: string;
}

/** The keys that must be in the program's shard. A program without keys runs in the shard of the empty key. */
export function placesOf({ bucket, keys, watched }: ProgramRequest): [RowKey, ...RowKey[]] {
  const [first = { bucket, key: "" }, ...others] = [...keys.map((key) => ({ bucket, key })), ...watched];
  return [first, ...others];
}

/** The result of one command of a program. */
export interface Outcome {
  readonly reply: Reply;
  /** Commands that it has called, and that the connection's node runs after the commit (`ConnectionCommand`). */
  readonly deferred: readonly Words[];
  /** How many calls it has made, for rate limits. */
  readonly calls: number;
}

interface Splitting {
  /** The command for each key. */
  readonly each: string;
  readonly join: Plan["join"];
}

const sum = orFirstError((replies) => replies.reduce((total: number, reply) => total + Number(reply), 0));

export const OF_MANY_KEYS: ReadonlyMap<string, Splitting> = new Map(
  Object.entries({
    mget: { each: "get", join: (replies) => orFirstError((all) => all)(replies.map(withoutWrongType)) },
    mset: { each: "set", join: orFirstError(() => OK) },
    del: { each: "del", join: sum },
    unlink: { each: "del", join: sum },
    exists: { each: "exists", join: sum },
    touch: { each: "exists", join: sum },
    sunion: ofSets((kept, members) => {
      for (const member of members) kept.add(member);
      return kept;
    }),
    sinter: ofSets((kept, members) => new Set(members.filter((member) => kept.has(member)))),
    sdiff: ofSets((kept, members) => {
      for (const member of members) kept.delete(member);
      return kept;
    }),
  } satisfies Record<string, Splitting>),
);

/** Null if the command is not about keys. Throws ReplyError. */
export function planOf(name: string, words: Words): Plan | null {
  const splitting = OF_MANY_KEYS.get(name);
  const command = KEY_COMMANDS.get(splitting?.each ?? name);
  if (!command) return null;
  const { arity, isWrite } = command;
  if (!splitting) {
    checkArity(name, words, arity);
    const argsMax = name === "hset" || name === "hmset" ? 2 * KEYS_MAX : KEYS_MAX;
    if (words.length - 2 > argsMax) fail(`a command has at most ${argsMax} arguments after its key`);
    const call = callOf(name, words, 1, words.length);
    const showsValue = isWrite && (name.startsWith("get") || call.args.some((arg) => /^get$/i.test(arg)));
    return { calls: [call], isWrite, isAtomic: false, showsValue, join: onlyReply };
  }
  const width = Math.abs(arity) - 1;
  if (words.length <= width) wrongArity(name);
  // Redis finds this error only when the command runs, so it doesn't abort a transaction.
  if ((words.length - 1) % width !== 0)
    return { calls: [], isWrite, isAtomic: false, join: () => ({ error: `ERR ${arityProblem(name)}` }) };
  if (words.length - 1 > KEYS_MAX * width) fail(`a command has at most ${KEYS_MAX} keys`);
  const calls: Call[] = [];
  for (let at = 1; at < words.length; at += width) calls.push(callOf(splitting.each, words, at, at + width));
  return { calls, isWrite, isAtomic: name === "mset" && calls.length > 1, join: splitting.join };
}

/** Null if the command is no program. Throws ReplyError. */
export function programPlanOf(name: string, words: Words): ProgramPlan | null {
  const command = PROGRAM_COMMANDS.get(name);
  if (!command) return null;
  checkArity(name, words, command.arity);
  const keys = command.keysIn(words.slice(1));
  if (keys.length > KEYS_MAX) fail(`a command has at most ${KEYS_MAX} keys`);
  return { words, keys: keys.map((key) => nameOf(key, "a key")), isWrite: command.isWrite };
}

export function checkArity(name: string, { length }: Words, arity: number): void {
  if (arity < 0 ? length < -arity : length !== arity) wrongArity(name);
}

function callOf(name: string, words: Words, keyAt: number, end: number): Call {
  return { name, key: nameOf(words[keyAt] ?? "", "a key"), args: words.slice(keyAt + 1, end) };
}

function onlyReply([reply = null]: readonly Reply[]): Reply {
  return reply;
}

function orFirstError(join: Plan["join"]): Plan["join"] {
  return (replies) => replies.find(isError) ?? join(replies);
}

function withoutWrongType(reply: Reply): Reply {
  return isError(reply) && reply.error.startsWith("WRONGTYPE") ? null : reply;
}

function ofSets(combine: (kept: Set<string>, members: readonly string[]) => Set<string>): Splitting {
  const join = (replies: readonly Reply[]): Reply => {
    const [first, ...others] = replies.map((reply) => (reply as { readonly set: readonly string[] }).set);
    return { set: [...others.reduce(combine, new Set(first))] };
  };
  return { each: "smembers", join: orFirstError(join) };
}
