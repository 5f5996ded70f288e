import type { Rng } from "../../../src/kernel/rng.ts";
import type { Op } from "./oracle.ts";
import { KEYS, type Key, NODES, runSteps, type Step } from "./schedule.ts";

// Draws a schedule from a seed. Each schedule has its own choice of faults and operations.

const OPS = [
  "set r",
  "add s",
  "count c",
  "remove s",
  "drop s",
  "reset c",
  "drop c",
  "delete",
  "take k",
  "drop k",
  "restock k",
];
const USUAL = { edit: 8, sync: 5, follow: 2, online: 4, again: 3 };
const FAULTS = {
  cut: 1.5,
  heal: 1,
  silence: 2,
  move: 0.6,
  reshard: 0.3,
  backup: 1,
  restore: 0.1,
  lose: 0.4,
  restart: 0.3,
  dismiss: 0.3,
};
type Kind = Step["kind"];

/** A few kinds of steps and operations, which meet more often than in a schedule that draws from all. */
interface Focus {
  readonly kinds: Partial<Record<Kind, number>>;
  readonly ops: string[];
  /** True if the schedule has a backup near its start, and a restore in its middle. */
  readonly restores?: true;
}

/** The seeds above this one have a focus. */
export const UNFOCUSED_MAX = 1_000_000;
const FOCUSES: readonly Focus[] = [
  // Counters that are removed on one side of a partition.
  {
    kinds: { online: 8, edit: 4, sync: 4, cut: 2, heal: 1, move: 0.3 },
    ops: ["count c", "count c", "delete", "restock k", "take k", "take k", "drop k"],
  },
  // Counts that both sides of a partition take.
  {
    kinds: { edit: 6, silence: 4, follow: 3, sync: 3, online: 1, again: 1, cut: 3, move: 0.7 },
    ops: ["count c", "count c", "reset c", "delete"],
  },
  // Removals of values that their node is missing.
  {
    kinds: { edit: 6, sync: 5, follow: 3, silence: 2, online: 4, again: 3, cut: 3, heal: 0.5, move: 0.3 },
    ops: ["add s", "add s", "remove s", "set r", "delete"],
  },
  // Lost values and their lost removals.
  {
    kinds: { edit: 5, sync: 7, online: 1, again: 4 },
    ops: ["add s", "add s", "drop s", "set r", "delete"],
    restores: true,
  },
  {
    kinds: { edit: 5, sync: 7, online: 1, again: 4 },
    ops: ["count c", "count c", "reset c", "delete"],
    restores: true,
  },
];

/** Resolves and rejects like `runSteps`. */
export function runSchedule(seed: number): Promise<Map<string, number>> {
  const focus = seed > UNFOCUSED_MAX ? FOCUSES[seed % FOCUSES.length] : undefined;
  return runSteps(seed, (rng) => stepsOf(rng, focus?.ops ?? someOps(rng), focus));
}

function pick<T>(rng: Rng, all: readonly T[]): T {
  return all[rng.below(all.length)] as T;
}

function someOps(rng: Rng): string[] {
  const share = 3 + rng.below(7);
  return [OPS[rng.below(3)] as string, ...OPS.filter(() => rng.below(10) < share)];
}

function kindsOf(rng: Rng, focus: Focus | undefined): Kind[] {
  const weights = focus
    ? Object.entries(focus.kinds)
    : [...Object.entries(USUAL), ...Object.entries(FAULTS).filter(() => rng.below(10) < 6)];
  const weighted = weights.flatMap(([kind, weight]) =>
    Array<Kind>(Math.ceil(weight * (2 + rng.below(12)))).fill(kind as Kind),
  );
  const kinds = Array.from({ length: 30 + rng.below(40) }, () => pick(rng, weighted));
  // A restore ends all other faults, so it comes late.
  if (focus ? focus.restores : rng.below(2) === 0) kinds.splice(rng.below(12), 0, "backup");
  if (kinds.includes("backup")) kinds.splice(focus ? kinds.length >> 1 : -8 - rng.below(15), 0, "restore");
  return kinds;
}

function* stepsOf(rng: Rng, ops: readonly string[], focus: Focus | undefined): Iterable<Step> {
  let serial = 0;
  const newWrite = (): [Key, Op] => {
    const [op, field = ""] = pick(rng, ops).split(" ") as [Op["op"], string?];
    const value = op === "set" ? ++serial : op === "restock" ? 20 : 1 + rng.below(3);
    const element = op === "add" || op === "remove" ? pick(rng, ["p", "q"]) : undefined;
    // Most writes go to one record, so that they meet.
    return [rng.below(4) > 0 ? KEYS[0] : pick(rng, KEYS), { op, field, value, element }];
  };
  for (const kind of kindsOf(rng, focus))
    yield {
      kind,
      device: pick(rng, [0, 1] as const),
      node: pick(rng, NODES),
      ...((kind === "edit" || kind === "online") && { write: newWrite() }),
      hasCondition: () => rng.below(4) === 0,
      isFirstOnly: kind === "again" && rng.below(3) === 0,
    };
}
