import { parseArgs } from "node:util";
import { type BenchName, CATALOG, type Entry, type Sizes } from "./catalog.ts";

// What this run was asked to do, and how far it is. Benchmarks read the command line only through this file.

/** The command can't work as it was given. Its message is enough, without a stack. */
export class UsageError extends Error {}

export interface Plan<Name extends BenchName> {
  readonly sizes: Sizes<Name>;
  readonly argument: string;
  isSet(flag: string): boolean;
  /** The values of a flag that takes text. */
  texts(flag: string): string[];
}

const flagOf = (size: string): string => size.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

export function planOf<Name extends BenchName>(name: Name, args = process.argv.slice(3)): Plan<Name> {
  const entry: Entry = CATALOG[name];
  const { values, positionals } = parse(name, entry, args);
  const texts = (flag: string): string[] => [values[flag] ?? []].flat().map(String);
  const sizes = Object.entries(entry.sizes).map(([size, [full, quick]]) => {
    const [given] = texts(flagOf(size));
    return [size, given === undefined ? (values.quick ? quick : full) : wholeNumber(flagOf(size), given)];
  });
  return {
    sizes: Object.fromEntries(sizes),
    argument: positionals[0] ?? "",
    isSet: (flag) => values[flag] !== undefined,
    texts,
  };
}

function parse(name: string, { sizes, options, argument }: Entry, args: string[]): ReturnType<typeof parseArgs> {
  const flags: NonNullable<Entry["options"]> = {
    json: { type: "boolean" },
    quick: { type: "boolean" },
    ...options,
    ...Object.fromEntries(Object.keys(sizes).map((size) => [flagOf(size), { type: "string" } as const])),
  };
  try {
    const parsed = parseArgs({ args, options: flags, allowPositionals: true });
    const [tooMany] = parsed.positionals.slice(argument ? 1 : 0);
    if (tooMany !== undefined) throw new Error(`Unexpected argument '${tooMany}'`);
    return parsed;
  } catch (error) {
    const [cause] = (error as Error).message.split(/\.\s/);
    const known = [argument ?? [], Object.keys(flags).map((flag) => `--${flag}`)].flat();
    throw new UsageError(`${cause}: ${name} takes ${known.join(", ")}`);
  }
}

export function wholeNumber(flag: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) throw new UsageError(`--${flag} takes a whole number of 1 or more`);
  return value;
}

/** Returns the value of a flag, if it is one of these. */
export function oneOf<T extends string>(flag: string, text: string, choices: readonly T[]): T {
  if (!choices.includes(text as T)) throw new UsageError(`--${flag} takes one of ${choices.join(", ")}`);
  return text as T;
}

const REMINDER_MS = 30_000;
let reminder: NodeJS.Timeout | undefined;

/** Says on standard error which step begins, and repeats it while the step lasts. Standard output is for the report. */
export function progress(step: string): void {
  const say = (text: string): void => {
    const seconds = Math.floor(process.uptime());
    console.error(`[${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}] ${text}`);
  };
  say(step);
  clearInterval(reminder);
  reminder = setInterval(() => say(`still: ${step}`), REMINDER_MS).unref();
}

/** For example "turn 2 of 8". @param index counts from 0 */
export function nth(what: string, index: number, count: number): string {
  return `${what} ${index + 1} of ${count}`;
}
