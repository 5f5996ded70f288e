import { afterAll, expect, it } from "vitest";
import { IS_FULL_RUN } from "../../seed.ts";
import { nameOf } from "./cases.ts";
import { check, describe } from "./checker.ts";
import { EXCEPTIONS } from "./exceptions.ts";
import { historiesUpTo } from "./histories.ts";
import { run } from "./run.ts";
import { type Batch, batchesNamed, batchesOf, type Size } from "./selection.ts";

// A request that several nodes accept is one write, in each small history.
// histories.ts defines these histories, and oracle.ts their results. DUPLICATE_STEPS=5 tries every case with up to five
// steps, and DUPLICATE_NAMES=all tries each of them with all six namings of the nodes.

const STEPS_MAX = 6;
const GATE: Size = { strides: { 2: 1, 3: 3, 4: 23, 5: 199 }, truncatedFactor: 2, triesAllNames: false };
const FULL: Size = { strides: { 2: 1, 3: 1, 4: 1, 5: 41, 6: 499 }, truncatedFactor: 5, triesAllNames: false };

/** Every case with at most this many steps. */
function complete(steps: number): Size {
  if (!(steps >= 2 && steps <= STEPS_MAX)) throw new Error(`DUPLICATE_STEPS must be from 2 to ${STEPS_MAX}`);
  const strides = Object.fromEntries(Array.from({ length: steps }, (_, at) => [at + 1, 1]));
  return { strides, truncatedFactor: 1, triesAllNames: process.env.DUPLICATE_NAMES === "all" };
}

/** Cases that once had wrong results. They are tried in every run. To repeat a failure, add its name here. */
const REGRESSIONS: readonly string[] = [
  "register, a: put, b: put, c: put; eu a, eu b, eu c, us a, ap c, ap b",
  "map, a: assign f, b: assign f+g; eu a, eu b, us b, us a",
  "patched map, a: patch f, b: patch f to null; eu a, eu b, us a",
  "patched map, a: patch f, b: patch f, c: patch f; eu a, us b, sync eu+us, eu c, ap a",
  "empty stock, a: deliver, b: deliver without a key, c: deliver without a key; eu a, eu b, us a, us c",
  "empty stock, a: deliver, b: sell without a key; us a, sync eu+us+ap, rollback eu, eu a, us b",
  "flag, a: enable, b: disable; eu a, eu b, us a, us b; truncated logs",
  "counter, a: increment, b: delete; eu a, sync eu+us, rollback eu, eu a, us b",
];

const { DUPLICATE_STEPS } = process.env;
const HISTORIES = historiesUpTo(STEPS_MAX);
const BATCHES = batchesOf(HISTORIES, DUPLICATE_STEPS ? complete(Number(DUPLICATE_STEPS)) : IS_FULL_RUN ? FULL : GATE);

interface Verdict {
  readonly cases: number;
  /** The cases in which a bounded counter refused a request, so that their history is shorter. */
  readonly refused: number;
  readonly snapshots: number;
  readonly wrong: string[];
  readonly excused: { readonly by: string; readonly name: string }[];
}

async function verdictOn({ schedule, cases }: Batch): Promise<Verdict> {
  const { outcomes, snapshots } = await run(schedule, cases);
  const refused = outcomes.filter(({ refusals }) => refusals.size > 0).length;
  const verdict: Verdict = { cases: outcomes.length, refused, snapshots, wrong: [], excused: [] };
  for (const { violations, differences } of outcomes.map(check)) {
    verdict.wrong.push(...violations);
    for (const difference of differences) {
      const exception = EXCEPTIONS.find(({ excuses }) => excuses(difference));
      if (exception) verdict.excused.push({ by: exception.name, name: nameOf(difference.one) });
      else verdict.wrong.push(describe(difference));
    }
  }
  return verdict;
}

const verdicts: Verdict[] = [];
afterAll(() => {
  const total = (of: "cases" | "refused"): number => verdicts.reduce((sum, verdict) => sum + verdict[of], 0);
  const excused = verdicts.flatMap((verdict) => verdict.excused);
  const casesOf = (exception: string): number =>
    new Set(excused.flatMap(({ by, name }) => (by === exception ? name : []))).size;
  const counts = EXCEPTIONS.map(({ name }) => `${name}: ${casesOf(name)}`).join("; ");
  console.log(`duplicates: ${total("cases")} cases, ${total("refused")} with a refusal. Excused by ${counts}`);
});

it("the number of different histories is known for each number of steps", () => {
  const upTo = (steps: number): number =>
    HISTORIES.filter(({ events, acceptances }) => events.length + acceptances.length <= steps).length;
  expect([2, 3, 4, 5, 6].map(upTo)).toEqual([1, 5, 41, 274, 1496]);
});

it("the named cases end as the oracle says, and each exception is needed for its example", async () => {
  const excused: Verdict["excused"] = [];
  for (const batch of batchesNamed(HISTORIES, [...REGRESSIONS, ...EXCEPTIONS.map(({ example }) => example)])) {
    const verdict = await verdictOn(batch);
    expect(verdict.wrong).toEqual([]);
    excused.push(...verdict.excused);
  }
  expect(new Set(excused)).toEqual(new Set(EXCEPTIONS.map(({ name, example }) => ({ by: name, name: example }))));
});

for (const [at, batch] of BATCHES.entries())
  it(`${batch.cases.length} enumerated cases end as the oracle says: cluster ${at}, ${batch.name}`, async () => {
    const verdict = await verdictOn(batch);
    verdicts.push(verdict);
    expect(verdict.wrong.join("\n")).toBe("");
    // After a sync of all nodes, a few cases may leave no entry that a node misses.
    const { truncatesLogs, events } = batch.schedule;
    if (truncatesLogs && events.length === 0) expect(verdict.snapshots).toBeGreaterThan(0);
  });
