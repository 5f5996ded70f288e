import type { Rng } from "../../../src/kernel/rng.ts";
import { pick } from "../workload.ts";
import { EXCEPTIONS } from "./exceptions.ts";
import { OPERATIONS, type Operation, STARTS, type Start } from "./operations.ts";
import { concurrently, inOrder, type Trial } from "./trials.ts";

// Chooses pairs and triples of operations, and compares their concurrent results with those of one node.

/** For each starting record, the operations that one node accepts on it. */
export type Choices = ReadonlyMap<Start, readonly Operation[]>;

export async function acceptedOperations(): Promise<Choices> {
  const trials = STARTS.flatMap((start) =>
    OPERATIONS.filter(({ kinds }) => kinds.includes(start.kind)).map((one) => ({ start, operations: [one] })),
  );
  const outcomes = await inOrder(trials);
  const accepted = trials.filter((_, at) => outcomes[at]?.refusals.length === 0);
  return new Map(
    STARTS.map((start) => [start, accepted.flatMap((trial) => (trial.start === start ? trial.operations : []))]),
  );
}

/** Each unordered pair, also of an operation with itself. */
export function allPairs(choices: Choices): Trial[] {
  return [...choices].flatMap(([start, all]) =>
    all.flatMap((a, at) => all.slice(at).map((b) => ({ start, operations: [a, b] }))),
  );
}

export function someTriples(choices: Choices, count: number, rng: Rng): Trial[] {
  return Array.from({ length: count }, () => {
    const [start, all] = pick([...choices], rng);
    return { start, operations: [pick(all, rng), pick(all, rng), pick(all, rng)] };
  });
}

function ordersOf<T>(items: readonly T[]): T[][] {
  if (items.length < 2) return [[...items]];
  return items.flatMap((first, at) => ordersOf(items.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}

export function nameOf({ start, operations, isLastLate }: Trial): string {
  return `${start.name}: ${operations.map(({ name }) => name).join(" ‖ ")}${isLastLate ? ", sent after the heal" : ""}`;
}

export interface Verdict {
  /** The number of concurrent results that were compared with a serial one. */
  readonly compared: number;
  readonly wrong: readonly string[];
  /** For each excused result, the name of its exception. */
  readonly excusedBy: readonly string[];
}

const hasCondition = ({ operations }: Trial): boolean => operations.some(({ decidedOn }) => decidedOn);

/** Replaces each conditional operation by what it amounts to on the starting record, which is all that its node has. */
async function withoutConditions(trials: readonly Trial[]): Promise<Trial[]> {
  const records = await inOrder(trials.map(({ start }) => ({ start, operations: [] })));
  return trials.map(({ start, operations, isLastLate = false }, at) => ({
    start,
    isLastLate,
    operations: operations.map((one) => one.decidedOn?.(records[at]?.result ?? "") ?? one),
  }));
}

/** @param arrange chooses among the orders in which the operations can happen by the clock */
export async function judge(
  trials: readonly Trial[],
  seed: number,
  arrange: (all: Trial[]) => Trial[],
): Promise<Verdict> {
  const orders = trials.map(({ start, operations }) =>
    ordersOf(operations).map((order) => ({ start, operations: order })),
  );
  const serial = await inOrder(orders.flat());
  let next = 0;
  const promised = orders.flatMap((all) => {
    const inOrders = all.flatMap(() => serial[next++] ?? []);
    const [expected = "", ...others] = inOrders.map(({ result }) => result);
    const serialRefusals = inOrders.flatMap(({ refusals }) => refusals);
    if (others.some((result) => result !== expected)) return [];
    const late = all
      .filter(({ operations }) => operations.at(-1)?.canWait)
      .map((one) => ({ ...one, isLastLate: true }));
    return arrange([...all, ...late]).map((trial) => ({ ...trial, expected, serialRefusals }));
  });

  const outcomes = await concurrently(promised, seed);
  const compared = promised
    .map((trial, at) => ({ ...trial, result: "", refusals: [], ...outcomes[at] }))
    // A late operation meets a record that has changed, so its node may refuse it. Its author is told.
    .filter(({ isLastLate, refusals }) => !isLastLate || refusals.length === 0);
  const different = compared.filter(({ result, expected }) => result !== expected);

  const conditional = different.filter(hasCondition);
  const unconditional = conditional.length > 0 ? await withoutConditions(conditional) : [];
  const unconditionalOutcomes = conditional.length > 0 ? await concurrently(unconditional, seed) : [];

  const verdict = { compared: compared.length, wrong: [] as string[], excusedBy: [] as string[] };
  for (const trial of different) {
    const unconditionalResult = unconditionalOutcomes[conditional.indexOf(trial)]?.result;
    const exception = EXCEPTIONS.find(({ excuses }) => excuses({ ...trial, unconditionalResult }));
    if (exception) verdict.excusedBy.push(exception.name);
    else
      verdict.wrong.push(
        [
          `${nameOf(trial)} gives ${trial.result}; in order: ${trial.expected}`,
          ...(unconditionalResult === undefined ? [] : [`without conditions: ${unconditionalResult}`]),
          ...trial.refusals,
          ...trial.serialRefusals.slice(0, 1).map((refusal) => `one order gets ${refusal}`),
        ].join("; "),
      );
  }
  // An unconditional result is a valid reference only if it passes this test itself.
  if (unconditional.length > 0)
    verdict.wrong.push(...(await judge(unconditional, seed, ([first]) => (first ? [first] : []))).wrong);
  return verdict;
}
