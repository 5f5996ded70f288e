import { setTimeout as sleep } from "node:timers/promises";
import { CliError, EXIT, isProblem, ResponseError } from "./exit.ts";

// In a `set` command, an omitted option keeps its value, and `none` removes it. A PUT replaces the whole item, so the command reads the
// item, merges the options into it, and writes it on the condition that it still has the version that was read.

export const NONE = "none";

const VERSION_MISMATCH = "version-mismatch";
const ATTEMPTS_MAX = 4;
/** Grows with each attempt. It gives a node that is behind the time to receive the newer version. */
const PAUSE_MS = 100;

/** The value that a setting has after the command; undefined if it has none. */
export function merged<T>(given: string | undefined, stored: T | undefined, parse: (text: string) => T): T | undefined {
  if (given === undefined) return stored;
  return given === NONE ? undefined : parse(given);
}

/** Collects the values of a repeatable option, which is undefined if it is omitted. */
export function collect(value: string, previous: readonly string[] = []): string[] {
  return [...previous, value];
}

/** The values of a repeatable option, or no values for `none`. */
export function listOf(option: string, values: readonly string[]): readonly string[] {
  if (!values.includes(NONE)) return values;
  if (values.length > 1) throw new CliError(EXIT.usage, `${option} none can't be combined with other values`);
  return [];
}

/** @param version 0 for an item that must not exist yet */
export function ifMatch(version: number | string): Record<string, string> {
  return { "if-match": `"${version}"` };
}

export function isVersionMismatch(error: unknown): boolean {
  return isProblem(error, VERSION_MISMATCH);
}

/** Resolves with null if the item doesn't exist, or if the caller may not read it. */
export function ifReadable<T>(read: Promise<T>): Promise<T | null> {
  return read.catch((error: unknown) => {
    if (error instanceof CliError && (error.exitCode === EXIT.notFound || error.exitCode === EXIT.refused)) return null;
    throw error;
  });
}

/** Repeats a read and its conditional write while other changes come between the two. */
export async function retryOnMismatch<T>(readAndWrite: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await readAndWrite();
    } catch (error) {
      if (attempt === ATTEMPTS_MAX || !isVersionMismatch(error)) throw error;
      await sleep(attempt * PAUSE_MS);
    }
  }
}

/** Chooses the version condition of a write.
 *  @param read the version into which the options were merged; null if the item is absent or unreadable
 *  @param requested the value of `--if-version`
 *  @param isComplete whether the options name all settings, so that none has to be kept */
export function conditionFor(
  read: number | null,
  requested: string | undefined,
  isComplete: boolean,
): Record<string, string> {
  if (isComplete && (read === null || requested !== undefined))
    return requested === undefined ? {} : ifMatch(requested);
  if (requested !== undefined && requested !== String(read ?? 0))
    throw new ResponseError(
      EXIT.refused,
      `the node shows version ${read ?? 0}, not ${requested}: read it again and retry (412 ${VERSION_MISMATCH})`,
      412,
      VERSION_MISMATCH,
    );
  return ifMatch(read ?? 0);
}

/** Explains the mismatch of a write that expected no item. The right to change an item doesn't include the right to read it.
 *  @param options all options that the item stores */
export function unreadable(error: unknown, item: string, options: string): unknown {
  if (!isVersionMismatch(error)) return error;
  return new CliError(
    EXIT.refused,
    `${item} could not be read, so its settings can't be kept, and nothing was changed. Use a token that may read it, or name all of ${options}`,
  );
}
