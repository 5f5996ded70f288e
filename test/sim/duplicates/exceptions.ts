import { CREATOR } from "./cases.ts";
import type { Difference } from "./checker.ts";
import { NODES } from "./histories.ts";
import { assignsAt, factOf, successorsOf, type Write } from "./oracle.ts";
import { COUNT, START } from "./subjects.ts";

// The known results that the oracle doesn't allow. Nodes must converge in these cases, too. The manual names each
// of them (docs/concepts/reliability.md, Exceptions).

export interface Exception {
  readonly name: string;
  readonly reason: string;
  /** A case that needs the exception. It is tried in every run, so that an obsolete exception fails the test. */
  readonly example: string;
  excuses(difference: Difference): boolean;
}

/** The assignments that have replaced this one at a place, and that it has replaced, directly or not. */
function cycleOf(write: Write, place: string): Write[] {
  return [...successorsOf(write, place)].filter((other) => successorsOf(other, place).has(write));
}

/** True if each fact comes from a write whose cycle at the fact's place passes the test. */
function areFromCycles(
  { one, writes }: Difference,
  facts: readonly string[],
  test: (cycle: Write[]) => boolean,
): boolean {
  return facts.every((fact) => {
    const [place = ""] = fact.split("=");
    return writes.some(
      (write) => assignsAt(write, place) && factOf(one, place, write.name) === fact && test(cycleOf(write, place)),
    );
  });
}

export const EXCEPTIONS: readonly Exception[] = [
  {
    name: "a write without a key in a cycle",
    reason:
      "Two retried writes replace each other at different nodes, and a write without an idempotency key lies between " +
      "them. That write has no receipt, so its replacement looks like a removal, and the place ends up empty.",
    example: "register, a: put, b: put without a key, c: put; eu a, eu b, eu c, us c, us a",
    excuses: (difference) =>
      difference.surplus.length === 0 &&
      areFromCycles(difference, difference.missing, (cycle) => cycle.some(({ hasKey }) => !hasKey)),
  },
  {
    name: "a removal in a cycle of writes to several places",
    reason:
      "A receipt names the dots that its request removed, but not their places. So a cycle at one field or element " +
      "can't be told from one at another, and the values stay although one of them was removed.",
    example: "set, a: add e+x, b: remove e, c: add e+x; eu a, eu b, eu c, us c, us a",
    excuses: (difference) =>
      difference.missing.length === 0 &&
      areFromCycles(difference, difference.surplus, (cycle) =>
        cycle.some(({ operation }) => (operation.assigns?.length ?? 0) > 1),
      ),
  },
  {
    name: "an increment that recreates a counter",
    reason:
      "One node adds a retried increment to a counter that then gets a TTL, and another node creates the counter " +
      "again with it. The new counter has no TTL, and a part of a node's sum can't expire by itself.",
    example: "counter with TTLs, a: delete, b: increment, c: increment+ttl; eu a, eu b, us b, us c",
    excuses: ({ one: { history, requests }, isAfterExpiry, missing, surplus }) => {
      const isDelete = (at: number): boolean =>
        requests[history.acceptances[at]?.request ?? -1]?.operation.removes === "all";
      const recreates = (fact: string): boolean => {
        const duplicates = history.acceptances.filter(({ request }) => fact === `${COUNT}=${requests[request]?.name}`);
        return duplicates.length > 1 && duplicates.some(({ seen }) => seen.some(isDelete));
      };
      return isAfterExpiry && missing.length === 0 && surplus.every(recreates);
    },
  },
  {
    name: "a rolled-back node changes a deleted counter",
    reason:
      "The delete's tombstone may have been collected, and the deleting run writes none for its own sums. So a " +
      "bounded counter returns with the change. In a counter without bounds, the node's first increment after a start " +
      "rewrites its earlier sums, which then return. This needs no retry, but a rollback and a network partition.",
    example: "counter, a: delete, b: increment; eu a, us b, sync eu+us, rollback eu, eu b",
    excuses: ({ one: { subject, history, requests, schedule }, missing, surplus }) => {
      const [first, second] = history.events;
      const steps = history.acceptances.map((step) => ({ ...step, ...requests[step.request] }));
      const wasDeleted = steps.some(({ phase, operation }) => phase === 0 && operation?.removes === "all");
      const changes = steps.filter(({ node, phase, operation }) => node === 0 && phase === 2 && operation?.counts);
      if (second?.kind !== "rollback" || !wasDeleted || changes.length === 0 || missing.length > 0) return false;
      if (subject.type === "counter") return schedule.names[0] === CREATOR && surplus.join() === `${COUNT}=${START}`;
      const isOfChange = (fact: string): boolean => changes.some(({ name }) => fact === `${COUNT}=${name}`);
      return subject.type === "stock" && first?.nodes.length === NODES.length && surplus.every(isOfChange);
    },
  },
  {
    name: "a rolled-back node repeats its own deleted increment",
    reason:
      "The node rewrites the older sums of the run that had accepted the increment first. That run then doesn't look " +
      "deleted, so a delete without a tombstone isn't applied to the duplicate. This too needs a rollback and a network " +
      "partition.",
    example: "counter, a: increment, b: delete; eu a, eu b, sync eu+ap, rollback eu, eu a",
    excuses: ({ one: { subject, history, requests, schedule }, writes, missing, surplus }) => {
      if (subject.type !== "counter" || history.events[1]?.kind !== "rollback" || schedule.names[0] !== CREATOR)
        return false;
      const repeated = requests.filter(
        (_, at) => history.acceptances.filter(({ node, request }) => node === 0 && request === at).length === 2,
      );
      const deleted = writes.filter(
        ({ name, seenBy }) =>
          repeated.some((request) => request.name === name) &&
          seenBy.flat().some(({ operation }) => operation.removes === "all"),
      );
      // The previous exception's sums may return with it.
      const [fact, ...others] = surplus.filter((other) => other !== `${COUNT}=${START}`);
      return missing.length + others.length === 0 && deleted.some(({ name }) => fact === `${COUNT}=${name}`);
    },
  },
];
