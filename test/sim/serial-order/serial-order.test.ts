import { afterAll, beforeAll, expect, it } from "vitest";
import { KEY_COMMANDS } from "../../../src/api/redis/key-commands/table.ts";
import { PROGRAM_COMMANDS } from "../../../src/api/redis/programs/table.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { IS_FULL_RUN, seedsFor } from "../../seed.ts";
import { pick } from "../workload.ts";
import { EXCEPTIONS, EXCEPTIONS_MAX } from "./exceptions.ts";
import { acceptedOperations, allPairs, type Choices, judge, nameOf, someTriples, type Verdict } from "./judge.ts";
import { KINDS, OPERATIONS, REDIS_COMMANDS } from "./operations.ts";
import type { Trial } from "./trials.ts";

// If all orders of some operations give the same result at one node, the operations give that result when they are
// concurrent. See docs/internals/testing.md, Serial order.

/** Otherwise the test tries all pairs of main examples and a sample of the others, each in one arrangement. */
const TRIES_ALL_PAIRS = IS_FULL_RUN || process.env.SERIAL_PAIRS === "all";
const SAMPLED_PERCENT = 5;
const TRIPLES_PER_SEED = 150;

let choices: Choices;
beforeAll(async () => {
  choices = await acceptedOperations();
});

const verdicts: Verdict[] = [];
afterAll(() => {
  const excused = verdicts.flatMap(({ excusedBy }) => excusedBy);
  const counts = EXCEPTIONS.map(({ name }) => `${name}: ${excused.filter((by) => by === name).length}`);
  const compared = verdicts.reduce((sum, verdict) => sum + verdict.compared, 0);
  console.info(`serial order: ${compared} results compared. Excused by ${counts.join("; ")}`);
});

it("each Redis command that writes has an example", () => {
  const writing = [...KEY_COMMANDS, ...PROGRAM_COMMANDS].filter(([, { isWrite }]) => isWrite).map(([name]) => name);
  // The session turns an EVALSHA into an EVAL.
  expect(Object.keys(REDIS_COMMANDS).sort()).toEqual(writing.filter((name) => name !== "evalsha").sort());
});

it("each example is accepted on some record", () => {
  const accepted = new Set([...choices.values()].flat());
  expect(OPERATIONS.filter((one) => !accepted.has(one)).map(({ name }) => name)).toEqual([]);
});

it("there are few exceptions, and each of them is needed", async () => {
  const examples = allPairs(choices).filter((pair) => EXCEPTIONS.some(({ example }) => example === nameOf(pair)));
  const { excusedBy } = await judge(examples, 1, (ways) => ways);
  expect([...new Set(excusedBy)].sort()).toEqual(EXCEPTIONS.map(({ name }) => name).sort());
  expect(EXCEPTIONS.length).toBeLessThanOrEqual(EXCEPTIONS_MAX);
});

const [PAIRS_SEED = 1] = seedsFor("serial pairs", { gate: 1, all: 1 });

it.each(KINDS)(`concurrent pairs on a %s end as in order: seed ${PAIRS_SEED}`, async (kind) => {
  const rng = seededRng(PAIRS_SEED);
  const isMain = ({ operations }: Trial): boolean => operations.every(({ isVariant }) => !isVariant);
  const pairs = allPairs(choices)
    .filter(({ start }) => start.kind === kind)
    .filter((pair) => TRIES_ALL_PAIRS || isMain(pair) || rng.below(100) < SAMPLED_PERCENT);
  const verdict = await judge(pairs, PAIRS_SEED, (ways) => (TRIES_ALL_PAIRS ? ways : [pick(ways, rng)]));
  verdicts.push(verdict);
  expect(verdict.wrong, `among ${verdict.compared} results of ${pairs.length} pairs`).toEqual([]);
  expect(verdict.compared).toBeGreaterThan(0);
});

it.each(seedsFor("serial triples", { gate: 1, all: 4, campaign: process.env.SERIAL_TRIPLES_SEEDS }))(
  "concurrent triples end as in order: seed %i",
  async (seed) => {
    const rng = seededRng(seed);
    const verdict = await judge(someTriples(choices, TRIPLES_PER_SEED, rng), seed, (ways) => [pick(ways, rng)]);
    verdicts.push(verdict);
    expect(verdict.wrong).toEqual([]);
    expect(verdict.compared).toBeGreaterThan(0);
  },
);
