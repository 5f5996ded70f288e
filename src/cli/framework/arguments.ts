import { InputError } from "../../kernel/assert.ts";
import type { Precision } from "../../kernel/parse-time.ts";
import { parseTimeMs } from "../../kernel/parse-time.ts";
import { parseDurationMs } from "../../runtime/config/units.ts";
import type { Output } from "../output/output.ts";
import { CliError, EXIT } from "./exit.ts";

// Parsers for the numbers and times in options, so that all commands accept the same forms and name the option in their errors.

/** Parses an integer from 1 to `max`. Throws a CliError that names the option. */
export function positive(text: string, name: string, max: number): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && value >= 1 && value <= max) return value;
  throw new CliError(EXIT.usage, `${name} must be a whole number from 1 to ${max}`);
}

/** Parses an option that is a timestamp or a duration before now: `2026-11-30T09:00:00Z`, `90m`. Throws InputError. */
export function momentMsOf(flag: string, text: string, nowMs: number, least: Precision = "time"): number {
  try {
    if (!/^[\d.]+[a-z]/.test(text)) return parseTimeMs(text, least, "the value");
    return Math.max(0, nowMs - parseDurationMs(text));
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new InputError(error.slug, `${flag} ${text}: ${error.message}. For twenty minutes ago, write 20m`);
  }
}

/** Like `momentMsOf`, but also prints the time, so that the user notices a wrong time zone. Returns a format that all releases accept. */
export function parseAndEchoTime(
  out: Output,
  flag: string,
  text: string | undefined,
  least?: Precision,
): string | undefined {
  if (text === undefined) return undefined;
  const moment = new Date(momentMsOf(flag, text, Date.now(), least)).toISOString();
  if (!out.json) out.note(`${flag} is ${moment}`);
  return moment;
}
