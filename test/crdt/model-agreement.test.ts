import { describe, expect, it } from "vitest";
import type { ModelSearch, ModelStep } from "./model.ts";
import { findModel, ourSearch, pictureOf, sizeOf, theirSearch } from "./model.ts";

// An executable model of the data rules, where one is at hand (model.ts). Its own world and oracle run over our rules, and in lockstep with
// its own. MODEL_SCHEDULES=20000 for the long run; MODEL_SEED for other schedules.
const SCHEDULES = Number(process.env.MODEL_SCHEDULES ?? 1000);
const SEED = Number(process.env.MODEL_SEED ?? 1) * 1e7;

const ALL = ["loss", "cuts", "restart", "restore", "retention", "damage", "members", "guests", "force", "reads"];
/** The table of the model's README; those with traceless loss and reads together are known to violate, and left out. */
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

const model = findModel();
if ("missing" in model) console.warn(`model agreement is not tested: ${model.missing}`);

describe.skipIf("missing" in model)("our rules in the model's world", { timeout: 3_600_000 }, () => {
  const folder = "folder" in model ? model.folder : "";
  const share = Math.ceil(SCHEDULES / COMBINATIONS.length);

  it.each(COMBINATIONS.map((faults, n) => ({ faults, n, name: faults.join(" ") || "no faults" })))(
    "its oracle finds no violation: $name (#$n)",
    async ({ faults, n }) => {
      const search = await ourSearch(folder);
      for (let i = 0; i < share; i++) {
        const steps = search.randomSteps(SEED + n * 1e5 + i, faults);
        const { violations } = search.runSchedule(steps, sizeOf(i));
        expect(violations, `seed ${SEED + n * 1e5 + i}, faults ${faults.join()}, size ${i}`).toEqual([]);
      }
    },
  );

  it("the same steps give the same vectors, floors, logs, live dots, stubs, damage and equal digests as its own rules", async () => {
    const [mine, its] = [await ourSearch(folder), await theirSearch(folder)];
    for (let i = 0; i < SCHEDULES / 2; i++) lockstep(mine, its, its.randomSteps(SEED + 5e6 + i, ALL), i);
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
