import { integerIn, isInt64 } from "../../kernel/redis-fields.ts";
import { ReplyError, textOf } from "./replies.ts";

// Parses the arguments of commands. The errors have the texts of Redis, because some clients look at them.

export function integerOf(binary: string, problem = "value is not an integer or out of range"): bigint {
  return integerIn(binary) ?? fail(problem);
}

export function fail(problem: string): never {
  throw new ReplyError(`ERR ${problem}`);
}

export function syntaxError(): never {
  fail("syntax error");
}

export function arityProblem(command: string): string {
  return `wrong number of arguments for '${command}' command`;
}

export function wrongArity(command: string): never {
  fail(arityProblem(command));
}

/** @param what such as "a key" */
export function nameOf(binary: string, what: string): string {
  return textOf(binary) ?? fail(`${what} must be UTF-8 text`);
}

/** The name of a command or an option in lower case. Only ASCII letters change, and only the start of a long word is kept. */
export function keywordOf(binary: string): string {
  return binary.slice(0, 128).replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** An expiry as the client gave it: a TTL, or a time. */
export interface Expiry {
  readonly ms: bigint;
  readonly isAbsolute: boolean;
  /** For errors. */
  readonly command: string;
}

/** The options of SET that give an expiry. */
export type ExpiryUnit = "ex" | "px" | "exat" | "pxat";

export function expiryOf(binary: string, unit: ExpiryUnit, command: string): Expiry {
  const ms = integerOf(binary) * (unit.startsWith("e") ? 1_000n : 1n);
  return isInt64(ms) ? { ms, isAbsolute: unit.endsWith("at"), command } : invalidExpiry(command);
}

export function invalidExpiry(command: string): never {
  fail(`invalid expire time in '${command}' command`);
}

/** Zero or negative if the expiry has passed. */
export function ttlMsOf({ ms, isAbsolute, command }: Expiry, nowMs: number): number {
  if (isAbsolute) return Number(ms) - nowMs;
  return isInt64(ms + BigInt(nowMs)) ? Number(ms) : invalidExpiry(command);
}
