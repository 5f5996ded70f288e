import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import type { Campaign } from "./campaign.ts";
import { OPEN_FAILURES } from "./open-failures.ts";

export const USAGE: string = `Runs fresh seeds of all campaigns. The exit code is 1 if a seed fails.
  npm run hunt -- --minutes N              start seeds for N minutes, and wait for the last ones
  npm run hunt -- --only NAME --seed N     run one seed, and record no failure
      --only a,b        these campaigns; "mix" means all whose names begin with "mix:"
      --workers N       the number of processes (default: the number of cores)
      --start N         the first seed of each campaign (default: a random one)
      --failures FILE   the list that gets the failures (default: ${OPEN_FAILURES})`;

/** Above the seeds of the gate. Some tests multiply TEST_SEED by 10,000,000, and need an exact product. */
const RANDOM_START = { min: 1_000_000, max: 100_000_000 };

export interface Options {
  readonly campaigns: readonly Campaign[];
  readonly firstSeed: number;
  readonly seedsMax: number;
  readonly durationMs: number;
  readonly workers: number;
  /** Null if failures are only printed. */
  readonly list: string | null;
}

/** Throws if the arguments are invalid. */
export function parseOptions(args: readonly string[], all: readonly Campaign[]): Options {
  const text = { type: "string" } as const;
  const options = { minutes: text, seed: text, only: text, workers: text, start: text, failures: text };
  const { minutes, seed, only, workers, start, failures } = parseArgs({ args: [...args], options }).values;
  if ((minutes === undefined) === (seed === undefined)) throw new Error("give either --minutes or --seed");
  const common = {
    campaigns: only === undefined ? all : chosen(only.split(","), all),
    workers: workers === undefined ? availableParallelism() : integer("workers", workers, 1_024),
  };
  if (seed !== undefined) {
    if (start !== undefined) throw new Error("give either --start or --seed");
    const firstSeed = integer("seed", seed, 2 * RANDOM_START.max);
    return { ...common, firstSeed, seedsMax: 1, durationMs: Number.POSITIVE_INFINITY, list: failures ?? null };
  }
  if (!(Number(minutes) > 0)) throw new Error(`--minutes must be a positive number, and is "${minutes}"`);
  return {
    ...common,
    firstSeed:
      start === undefined ? randomInt(RANDOM_START.min, RANDOM_START.max) : integer("start", start, RANDOM_START.max),
    seedsMax: Number.POSITIVE_INFINITY,
    durationMs: Number(minutes) * 60_000,
    list: failures ?? OPEN_FAILURES,
  };
}

function chosen(names: readonly string[], all: readonly Campaign[]): Campaign[] {
  const wanted = names.flatMap((name) => {
    const exact = all.filter((campaign) => campaign.name === name);
    const found = exact.length > 0 ? exact : all.filter((campaign) => campaign.name.startsWith(`${name}:`));
    if (found.length > 0) return found;
    throw new Error(`there is no campaign "${name}"; the campaigns are ${all.map((one) => one.name).join(", ")}`);
  });
  return [...new Set(wanted)];
}

function integer(name: string, text: string, max: number): number {
  if (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= max) return Number(text);
  throw new Error(`--${name} must be a whole number from 1 to ${max}, and is "${text}"`);
}
