import type { RecordChange } from "../../../db/api.ts";
import { type ExpiryUnit, expiryOf, fail, keywordOf, ttlMsOf } from "../arguments.ts";
import type { Words } from "../command-reader.ts";
import { expiresMsOf, kindOf, removal } from "../layout.ts";
import { type KeyCommand, type KeyCommands, reading, writing } from "./step.ts";

// Commands on a key of any type: whether it exists, its deletion and its expiry.

export const GENERIC_COMMANDS: KeyCommands = {
  type: reading(2, (record) => ({ status: kindOf(record) })),
  exists: reading(2, ({ row }) => Number(row.cells.size > 0)),
  del: writing(2, () => ({
    ops: [removal()],
    decide: ({ row }) => (row.cells.size > 0 ? { reply: 1, change: { ops: [removal()] } } : { reply: 0 }),
  })),
  expire: expire("ex"),
  pexpire: expire("px"),
  expireat: expire("exat"),
  pexpireat: expire("pxat"),
  persist: writing(2, () => ({
    ops: [],
    decide: (record) => (expiresMsOf(record) === undefined ? { reply: 0 } : { reply: 1, change: expiring(null) }),
  })),
  ttl: timeLeft(1_000, false),
  pttl: timeLeft(1, false),
  expiretime: timeLeft(1_000, true),
  pexpiretime: timeLeft(1, true),
};

/** A new TTL writes no value, so it never undoes a concurrent write or delete. A TTL that has passed deletes the key. */
export function expiring(ttlMs: number | null): RecordChange {
  return ttlMs !== null && ttlMs <= 0 ? { ops: [removal()] } : { ops: [], ttlMs };
}

function expire(unit: ExpiryUnit): KeyCommand {
  return writing(-3, ([time = "", ...options], name) => {
    const flags = conditionsOf(options);
    const expiry = expiryOf(time, unit, name);
    return {
      ops: [],
      setsTtl: true,
      decide(record) {
        const { row, nowMs } = record;
        const expiresMs = expiresMsOf(record);
        const ttlMs = ttlMsOf(expiry, nowMs);
        const oldMs = (expiresMs ?? Number.POSITIVE_INFINITY) - nowMs;
        const isRefused =
          row.cells.size === 0 ||
          flags.has(expiresMs === undefined ? "xx" : "nx") ||
          (flags.has("gt") && ttlMs <= oldMs) ||
          (flags.has("lt") && ttlMs >= oldMs);
        return isRefused ? { reply: 0 } : { reply: 1, change: expiring(ttlMs) };
      },
    };
  });
}

function conditionsOf(options: Words): ReadonlySet<string> {
  const unknown = options.find((option) => !["nx", "xx", "gt", "lt"].includes(keywordOf(option)));
  if (unknown !== undefined) fail(`Unsupported option ${unknown.slice(0, 128)}`);
  const flags = new Set(options.map(keywordOf));
  if (flags.has("nx") && flags.size > 1) fail("NX and XX, GT or LT options at the same time are not compatible");
  if (flags.has("gt") && flags.has("lt")) fail("GT and LT options at the same time are not compatible");
  return flags;
}

function timeLeft(unitMs: number, isAbsolute: boolean): KeyCommand {
  return reading(2, (record) => {
    const { row, nowMs } = record;
    const expiresMs = expiresMsOf(record);
    if (expiresMs === undefined) return row.cells.size === 0 ? -2 : -1;
    return Math.round(Math.max(0, expiresMs - (isAbsolute ? 0 : nowMs)) / unitMs);
  });
}
