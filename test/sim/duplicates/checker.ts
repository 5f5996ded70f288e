import { type Case, hasLoss, nameOf } from "./cases.ts";
import { type Expected, expectedAfterExpiry, expectedAtRest, factOf, type Write, writesOf } from "./oracle.ts";
import type { Outcome, Shown } from "./run.ts";
import { amountOf, COUNT } from "./subjects.ts";

// Compares what the nodes show with what the oracle expects.

/** A record on which all nodes agree, but not the oracle. */
export interface Difference {
  readonly one: Case;
  readonly writes: readonly Write[];
  readonly isAfterExpiry: boolean;
  readonly missing: readonly string[];
  readonly surplus: readonly string[];
}

/** The increments whose sum is this value, each at most twice. */
function countsIn(value: number, writes: readonly Write[]): string[] | null {
  const [write, ...others] = writes.filter(({ operation }) => operation.counts);
  if (!write) return value === 0 ? [] : null;
  for (const times of [0, 1, 2]) {
    const rest = countsIn(value - times * amountOf(write.operation, write.name), others);
    if (rest) return [...Array<string>(times).fill(`${COUNT}=${write.name}`), ...rest];
  }
  return null;
}

function factsIn({ value, siblings }: Shown, one: Case, writes: readonly Write[]): string[] {
  const at = (place: string, shown: unknown): string[] => {
    if (typeof shown === "number") return countsIn(shown, writes) ?? [`${COUNT}=${shown}`];
    const inConflict = siblings.filter(({ path = ["value"] }) => path[0] === place).map((sibling) => sibling.value);
    return (inConflict.length > 0 ? inConflict : [shown]).map((request) => factOf(one, place, String(request)));
  };
  if (value === undefined) return [];
  if (Array.isArray(value)) return value.map(String);
  if (value === true) return ["flag"];
  if (typeof value !== "object" || value === null) return at("value", value);
  return Object.entries(value).flatMap(([field, shown]) => at(field, shown));
}

/** A node refuses any change of a bounded counter that it has deleted. It may refuse a sale if the counter began
 *  empty, or if the node has lost its share with its disk. */
function mayRefuse({ subject, history, requests }: Case, at: number, refusal: string): boolean {
  const operationAt = (index: number) => requests[history.acceptances[index]?.request ?? -1]?.operation;
  if (subject.type !== "stock" || operationAt(at)?.removes) return false;
  if (history.acceptances[at]?.seen.some((earlier) => operationAt(earlier)?.removes)) return true;
  const { node, phase } = history.acceptances[at] ?? {};
  const hasNoShare = subject.start?.counts === 0 || (hasLoss(history) && node === 0 && phase === history.events.length);
  return hasNoShare && (operationAt(at)?.counts ?? 0) < 0 && /out-of-bounds|catching-up/.test(refusal);
}

/** @returns `violations`, which no exception can excuse, and `differences` */
export function check(outcome: Outcome): { violations: string[]; differences: Difference[] } {
  const { one, refusals, hidden, atRest, afterExpiry, appliedAgain, oversoldAt } = outcome;
  const writes = writesOf(one, new Set(refusals.keys()), hidden);
  const violations = [
    ...[...refusals].flatMap(([at, refusal]) => (mayRefuse(one, at, refusal) ? [] : `refuses step ${at}: ${refusal}`)),
    ...appliedAgain.map((request) => `doesn't replay a last retry of ${request}`),
    ...oversoldAt.map((node) => `sells more than the stock at ${node}`),
  ];
  const compare = (shown: readonly Shown[], { required, optional }: Expected, isAfterExpiry: boolean): Difference[] => {
    const [facts, ...others] = shown.map((atNode) => factsIn(atNode, one, writes).sort());
    if (!facts) return [];
    const valuesDiffer = new Set(shown.map(({ value }) => JSON.stringify(value))).size > 1;
    if (valuesDiffer || others.some((other) => other.join() !== facts.join()))
      violations.push(`diverges: ${[facts, ...others].map((all) => `[${all}]`).join(" ")}`);
    const missing = required.filter((fact) => !facts.includes(fact));
    if (new Set(facts).size < facts.length) violations.push(`applies a request twice: [${facts}]`);
    const surplus = facts.filter((fact) => !required.includes(fact) && !optional.includes(fact));
    return missing.length + surplus.length > 0 ? [{ one, writes, isAfterExpiry, missing, surplus }] : [];
  };
  const differences = [
    ...compare(atRest, expectedAtRest(one, writes), false),
    ...compare(afterExpiry, expectedAfterExpiry(one, writes), true),
  ];
  return { violations: violations.map((violation) => `${nameOf(one)}: ${violation}`), differences };
}

export function describe({ one, isAfterExpiry, missing, surplus }: Difference): string {
  return `${nameOf(one)}: missing [${missing}], surplus [${surplus}]${isAfterExpiry ? " after the expiry" : ""}`;
}
