import { present } from "../../../src/kernel/assert.ts";
import type { Case } from "./cases.ts";
import { COUNT, type Operation, START } from "./subjects.ts";

// Says which facts a record must show in the end, from the clients' history alone. It knows no dots and no receipts.
//
// All acceptances of a request are one write. That write *has seen* another if any of its acceptances has seen any of
// the other's. A value or an increment stays, once, unless a write that has seen it replaces or removes it.
//
// Two retried writes can have seen each other. If a group of writes replaced only each other, nobody has removed them
// all. Then those values stay of which some duplicate was never replaced.

/** All acceptances of one request. */
export interface Write {
  readonly name: string;
  readonly operation: Operation;
  readonly hasKey: boolean;
  /** For each acceptance, the writes that have seen it. */
  readonly seenBy: Write[][];
}

export interface Expected {
  readonly required: readonly string[];
  /** The facts that may show or not. */
  readonly optional: readonly string[];
}

/** @param refused the indexes of the acceptances that their nodes refused
 *  @param hidden by the index of an acceptance, the requests that it hasn't seen although its node had them */
export function writesOf(
  { subject, history, requests }: Case,
  refused: ReadonlySet<number>,
  hidden: ReadonlyMap<number, readonly unknown[]>,
): Write[] {
  const writes = requests.map((request): Write => ({ ...request, seenBy: [] }));
  const accepted = history.acceptances
    .map(({ request, seen }, at) => ({ at, seen, write: present(writes[request], "a request of the case") }))
    .filter(({ at }) => !refused.has(at));
  for (const { at, write } of accepted)
    write.seenBy.push(
      accepted
        .filter((later) => later.seen.includes(at) && !hidden.get(later.at)?.includes(write.name))
        .map((later) => later.write),
    );
  const made = writes.filter(({ seenBy }) => seenBy.length > 0);
  return subject.start ? [{ name: START, operation: subject.start, hasKey: false, seenBy: [made] }, ...made] : made;
}

export const removesAt = ({ operation: { removes } }: Write, place: string): boolean =>
  removes === "all" || removes?.includes(place) === true;
export const assignsAt = ({ operation }: Write, place: string): boolean => operation.assigns?.includes(place) === true;
const endsAt = (write: Write, place: string): boolean => removesAt(write, place) || assignsAt(write, place);

/** The writes that have replaced or removed this one at a place, directly or not. A cycle includes the write itself. */
export function successorsOf(write: Write, place: string): Set<Write> {
  const direct = (of: Write): Write[] =>
    removesAt(of, place) ? [] : of.seenBy.flat().filter((later) => endsAt(later, place));
  const all = new Set(direct(write));
  for (const later of all) for (const next of direct(later)) all.add(next);
  return all;
}

function stays(write: Write, place: string): boolean {
  const hasIntactDuplicate = write.seenBy.some((all) => !all.some((later) => endsAt(later, place)));
  return hasIntactDuplicate && [...successorsOf(write, place)].every((later) => successorsOf(later, place).has(write));
}

const placesOf = ({ operation: { assigns = [], counts } }: Write): readonly string[] => (counts ? [COUNT] : assigns);

/** Sets and flags don't show who wrote them. */
export function factOf({ subject: { type } }: Case, place: string, request: string): string {
  return type === "set" || type === "flag" ? place : `${place}=${request}`;
}

function factsOf(one: Case, writes: readonly Write[]): string[] {
  const facts = writes.flatMap((write) =>
    placesOf(write).flatMap((place) => (stays(write, place) ? factOf(one, place, write.name) : [])),
  );
  return [...new Set(facts)];
}

const isDelete = ({ operation }: Write): boolean => operation.removes === "all";
const hasTtl = ({ operation }: Write): boolean => operation.hasTtl === true;

export function expectedAtRest(one: Case, writes: readonly Write[]): Expected {
  // The delete of a bounded counter wins over concurrent changes.
  const isGone = one.subject.type === "stock" && writes.some(isDelete);
  return { required: isGone ? [] : factsOf(one, writes), optional: [] };
}

/** The TTL of a register's value applies to that value, and the TTL of an increment to the whole counter. But if the
 *  counter was deleted, an increment may belong to a new counter, which doesn't inherit the TTL. */
export function expectedAfterExpiry(one: Case, writes: readonly Write[]): Expected {
  const withoutTtl = writes.filter((write) => !hasTtl(write));
  if (one.subject.type === "register" || !writes.some(hasTtl))
    return { required: factsOf(one, withoutTtl), optional: [] };
  const unseen = withoutTtl.filter(({ seenBy }) => !seenBy.flat().some(hasTtl));
  return { required: [], optional: writes.some(isDelete) ? factsOf(one, unseen) : [] };
}
