import type { Op } from "../../../../crdt/index.ts";
import type { RecordChange, RecordState } from "../../../db/api.ts";
import { COUNT_FIELD, integerIn, isInt64, VALUE_FIELD } from "../../../kernel/redis-fields.ts";
import {
  type Expiry,
  type ExpiryUnit,
  expiryOf,
  fail,
  integerOf,
  invalidExpiry,
  keywordOf,
  syntaxError,
  ttlMsOf,
} from "../arguments.ts";
import type { Words } from "../command-reader.ts";
import {
  assignment,
  cellsAtKey,
  expiresMsOf,
  increment,
  isRegister,
  removal,
  type Scalar,
  scalarOf,
  showsMap,
  stringOf,
} from "../layout.ts";
import { OK, type Reply } from "../replies.ts";
import { expiring } from "./keys.ts";
import { type KeyCommands, reading, type Step, writing } from "./step.ts";

// Commands on strings, and on the numbers in them.

export const STRING_COMMANDS: KeyCommands = {
  get: reading(2, stringOf),
  strlen: reading(2, (record) => stringOf(record)?.length ?? 0),
  getrange: reading(4, rangeOf),
  substr: reading(4, rangeOf),
  set: writing(-3, ([value = "", ...options], name) => set(value, optionsOf(options, SET_OPTIONS, name))),
  setnx: writing(3, ([value = ""]) => set(value, { flags: new Set(["nx"]) }, [1, 0])),
  getset: writing(3, ([value = ""]) => set(value, { flags: new Set(["get"]) })),
  setex: writing(4, ([ttl = "", value = ""], name) => set(value, optionsOf(["ex", ttl], SET_OPTIONS, name))),
  psetex: writing(4, ([ttl = "", value = ""], name) => set(value, optionsOf(["px", ttl], SET_OPTIONS, name))),
  getex: writing(-2, (options, name) => getAndExpire(optionsOf(options, GETEX_OPTIONS, name))),
  getdel: writing(2, () => ({
    ops: [removal()],
    showsValue: true,
    decide(record) {
      const reply = stringOf(record);
      return reply === null ? { reply } : { reply, change: { ops: [removal()] } };
    },
  })),
  incr: writing(2, () => add(1n)),
  decr: writing(2, () => add(-1n)),
  incrby: writing(3, ([by = ""]) => add(integerOf(by))),
  decrby: writing(3, ([by = ""]) => (isInt64(-integerOf(by)) ? add(-integerOf(by)) : fail("decrement would overflow"))),
};

interface Options {
  readonly flags: ReadonlySet<string>;
  readonly expiry?: Expiry;
}

const UNITS: readonly ExpiryUnit[] = ["ex", "px", "exat", "pxat"];
/** The options of one group exclude each other. */
const SET_OPTIONS = [["nx", "xx"], ["get"], [...UNITS, "keepttl"]];
const GETEX_OPTIONS = [[...UNITS, "persist"]];

function optionsOf(words: Words, groups: readonly (readonly string[])[], command: string): Options {
  const flags = new Set<string>();
  let time: readonly [string, ExpiryUnit] | undefined;
  for (let at = 0; at < words.length; at++) {
    const flag = keywordOf(words[at] ?? "");
    const group = groups.find((names) => names.includes(flag)) ?? syntaxError();
    if (group.some((other) => other !== flag && flags.has(other))) syntaxError();
    flags.add(flag);
    const unit = UNITS.find((name) => name === flag);
    if (unit) time = [words[++at] ?? syntaxError(), unit];
  }
  if (!time) return { flags };
  const expiry = expiryOf(...time, command);
  return expiry.ms > 0n ? { flags, expiry } : invalidExpiry(command);
}

/** An integer is stored in its two parts at once. If the first INCR moved it there, that INCR would undo a concurrent SET or DEL.
 *  @param replies if the value is written, and if the condition fails */
function set(value: string, { flags, expiry }: Options, replies: readonly [Reply, Reply] = [OK, null]): Step {
  const isNumber = integerIn(value) !== null;
  const assign = isNumber ? assignment(value, VALUE_FIELD) : assignment(value);
  const replace = [removal(), assign];
  return {
    ops: replace,
    setsTtl: expiry !== undefined,
    showsValue: flags.has("get"),
    creates: flags.has("nx"),
    decide(record) {
      const ttlMs = expiry && ttlMsOf(expiry, record.nowMs);
      const { cells } = record.row;
      const isRefused = flags.has(cells.size > 0 ? "nx" : "xx");
      const reply = flags.has("get") ? stringOf(record) : replies[isRefused ? 1 : 0];
      if (isRefused) return { reply };
      if (ttlMs !== undefined && ttlMs <= 0) return { reply, change: { ops: [removal()] } };
      const isPlain = !isNumber && cells.size <= 1 && cellsAtKey(record).filter(isRegister).length === cells.size;
      return { reply, change: { ops: isPlain ? [assign] : replace, ttlMs: flags.has("keepttl") ? "kept" : ttlMs } };
    },
  };
}

function getAndExpire({ flags, expiry }: Options): Step {
  return {
    ops: [],
    setsTtl: expiry !== undefined,
    showsValue: true,
    decide(record) {
      const ttlMs = expiry && ttlMsOf(expiry, record.nowMs);
      const reply = stringOf(record);
      if (reply !== null && ttlMs !== undefined) return { reply, change: expiring(ttlMs) };
      return flags.has("persist") && expiresMsOf(record) !== undefined ? { reply, change: expiring(null) } : { reply };
    },
  };
}

function add(by: bigint): Step {
  return {
    ops: [increment(by)],
    decide(record) {
      const value = scalarOf(record);
      return { reply: sumOf(value, by), change: addTo(record, value, by) };
    },
  };
}

/** The reply to an increment. Concurrent increments can take a sum beyond 64 bits, so only the result must be in range.
 *  A text with so many digits is no integer, as in Redis. */
export function sumOf(value: Scalar | null, by: bigint, problem?: string): Reply {
  const sum = (typeof value === "bigint" ? value : integerOf(value ?? "0", problem)) + by;
  return isInt64(sum) ? { integer: String(sum) } : fail("increment or decrement would overflow");
}

function addTo(record: RecordState, value: Scalar | null, by: bigint): RecordChange {
  const atKey = cellsAtKey(record);
  if (value !== null && atKey.some(isRegister)) {
    // An import or a PUT has written the number. Nodes that do this at the same time write the same value, which counts once.
    // `$value` has only 64 bits, so a sum beyond them is stored with the increment that brings it back.
    const [base, count] = typeof value === "bigint" && !isInt64(value) ? [value + by, 0n] : [value, by];
    const ops: Op[] = [removal(), assignment(String(base), VALUE_FIELD), increment(count, COUNT_FIELD)];
    return { ops, ttlMs: "kept" };
  }
  return { ops: [showsMap(record) ? increment(by, COUNT_FIELD) : increment(by)] };
}

function rangeOf(record: RecordState, [first = "", last = ""]: Words): Reply {
  const [start, end] = [Number(integerOf(first)), Number(integerOf(last))];
  const value = stringOf(record) ?? "";
  if (start < 0 && end < 0 && start > end) return "";
  const indexOf = (at: number): number => Math.max(0, at < 0 ? value.length + at : at);
  return value.slice(indexOf(start), indexOf(end) + 1);
}
