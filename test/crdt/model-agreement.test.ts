import { describe, expect, it } from "vitest";
import { SEED } from "../seed.ts";
import type { ModelSearch, ModelStep } from "./model.ts";
import { ourSearch, pictureOf, sizeOf, theirSearch } from "./model.ts";

// The world and the oracle of the executable model (test/model/README.md) run over our rules, and in lockstep with the
// model's own rules. MODEL_SCHEDULES=20000 tries more schedules, and TEST_SEED other ones.
const SCHEDULES = Number(process.env.MODEL_SCHEDULES ?? 1000);
const FIRST_SEED = SEED * 1e7;

const ALL = ["loss", "cuts", "restart", "restore", "retention", "damage", "members", "guests", "force", "reads"];
/** Traceless loss together with reads is left out: a read before the loss is found is known to miss the row. */
const COMBINATIONS: readonly (readonly string[])[] = [
  ALL,
  ALL,
  ALL,
  [],
  ["loss", "cuts"],
  ...ALL.map((fault) => [fault]),
  ["traceless"],
  ["traceless", "restart", "retention", "loss", "cuts"],
  ["traceless", "restore", "damage", "retention"],
];

describe("our rules in the model's world", { timeout: 3_600_000 }, () => {
  const share = Math.ceil(SCHEDULES / COMBINATIONS.length);

  it.each(COMBINATIONS.map((faults, n) => ({ faults, n, name: faults.join(" ") || "no faults" })))(
    "its oracle finds no violation: $name (#$n)",
    async ({ faults, n }) => {
      const search = await ourSearch();
      for (let i = 0; i < share; i++) {
        const steps = search.randomSteps(FIRST_SEED + n * 1e5 + i, faults);
        const { violations } = search.runSchedule(steps, sizeOf(i));
        expect(violations, `seed ${FIRST_SEED + n * 1e5 + i}, faults ${faults.join()}, size ${i}`).toEqual([]);
      }
    },
  );

  it("the same steps give the same vectors, floors, logs, live dots, stubs, damage and equal digests as its own rules", async () => {
    const [mine, its] = [await ourSearch(), await theirSearch()];
    for (let i = 0; i < SCHEDULES / 2; i++) lockstep(mine, its, its.randomSteps(FIRST_SEED + 5e6 + i, ALL), i);
  });
});

function lockstep(mine: ModelSearch, its: ModelSearch, steps: readonly ModelStep[], i: number): void {
  const a = new mine.World(sizeOf(i));
  const b = new its.World(sizeOf(i));
  for (const [n, step] of steps.entries()) {
    a.step(step);
    b.step(step);
    if (pictureOf(a) !== pictureOf(b)) expect(pictureOf(a), `schedule ${i}, step ${n}: ${step}`).toBe(pictureOf(b));
  }
  a.settle();
  b.settle();
  expect(pictureOf(a), `schedule ${i}, settled`).toBe(pictureOf(b));
  expect(a.oracle.violations, `schedule ${i}`).toEqual(b.oracle.violations);
}
