// Laws of the decisions about a partition: what waits, what may be cut, dropped, copied, healed. Each says a rule of
// crdt/partition.ts in another way, over a handful of actors and small numbers.

import * as fc from "fast-check";
import type { Law } from "../../crdt/contract.test-kit.ts";
import type { Dot, Entry, PartitionState } from "../../crdt/index.ts";
import {
  addedCells,
  admitEntry,
  adoptRow,
  adoptVector,
  applyEntry,
  copyPartition,
  dotKey,
  EMPTY_ROW,
  emptyPartition,
  holdEarly,
  includes,
  lastSeq,
  mayCut,
  mayHeal,
  openRow,
  snapshotHeals,
  takeReady,
  unsentRow,
  VersionVector,
  wantsSnapshot,
} from "../../crdt/index.ts";
import { mayDrop } from "../../crdt/model-rules.test-kit.ts";
import { MAX_EARLY, MAX_EARLY_REMOVES } from "../../crdt/partition.ts";
import { InternalError } from "../../src/kernel/assert.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { seededRng, shuffle } from "../../src/kernel/rng.ts";

const ACTORS = ["a", "b", "c"].map((name, i) => makeActorId(parseNodeId(name), i + 1, i));
const actor: fc.Arbitrary<ActorId> = fc.constantFrom(...ACTORS);
const seq = fc.integer({ min: 1, max: 4 });
const vector = fc.array(fc.tuple(actor, seq), { maxLength: 3 }).map((entries) => new VersionVector(entries));
const vectors = fc.array(vector, { maxLength: 3 });
const dot: fc.Arbitrary<Dot> = fc.record({ actor, seq });

function entryOf(by: ActorId, first: number, adds: number, removes: readonly Dot[] = [], key = "k"): Entry {
  const add = { path: [], content: { kind: "flag" } as const };
  const stamp = { hlc: { ms: first, counter: 0 }, author: by, suspect: false };
  return { actor: by, first, bucket: "b", key, adds: Array(adds).fill(add), removes, stamp };
}

const entry = fc
  .record({ by: actor, first: seq, adds: fc.nat(2), removes: fc.array(dot, { maxLength: 2 }) })
  .map(({ by, first, adds, removes }) => entryOf(by, first, adds, removes));

function partition(known: VersionVector, floor = new VersionVector()): PartitionState {
  return { ...emptyPartition(), vector: known.copy(), floor: floor.copy() };
}

function same(a: unknown, b: unknown, claim: string): void {
  if (JSON.stringify(a) !== JSON.stringify(b))
    throw new Error(`${claim}:\n  ${JSON.stringify(a)}\n  ${JSON.stringify(b)}`);
}

function law<T extends [unknown, ...unknown[]]>(
  claim: string,
  arbitraries: { [K in keyof T]: fc.Arbitrary<T[K]> },
  body: (...values: T) => void,
): Law {
  const property = fc.property(fc.tuple<T>(...arbitraries), (values) => body(...values));
  return {
    claim,
    check: (runs, more) => fc.assert(property, { ...more, numRuns: runs }),
  };
}

const covers = (v: VersionVector, d: Dot): boolean => v.seq(d.actor) >= d.seq;
const reaches = (v: VersionVector, o: VersionVector): boolean => ACTORS.every((a) => v.seq(a) >= o.seq(a));

/** Entries of one actor that follow each other, of these lengths. */
function chain(by: ActorId, lengths: readonly number[]): Entry[] {
  let first = 1;
  return lengths.map((adds) => {
    const made = entryOf(by, first, adds);
    first = lastSeq(made) + 1;
    return made;
  });
}

const lengths = fc.array(fc.nat(3), { minLength: 1, maxLength: 6 });

/** Applies what is ready; gives what was applied, in order. */
function drain(p: PartitionState): Entry[] {
  const applied: Entry[] = [];
  for (let next = takeReady(p); next; next = takeReady(p)) {
    if (applied.push(next) > 99) throw new Error("takeReady never ends");
    applyEntry(p, openRow(EMPTY_ROW), next);
  }
  return applied;
}

/** One case is a thousand: a few are enough. */
const fullBuffer = law("the early buffer is bounded and says when it is full", [fc.nat(3)], (extra) => {
  const p = emptyPartition();
  const held = (first: number): boolean => holdEarly(p, entryOf(ACTORS[0] as ActorId, first, 1));
  for (let i = 0; i < MAX_EARLY; i++) same(held(2 * i + 3), true, "room");
  for (let i = 0; i <= extra; i++) same(held(9999 + i), false, "no room");
  same([held(3), p.early.length], [true, MAX_EARLY], "what is held already is held");
  const [by] = ACTORS as [ActorId];
  const removes = Array.from({ length: MAX_EARLY_REMOVES + 1 }, (_, i) => ({ actor: by, seq: i + 1 }));
  const holds = (most: number): boolean => holdEarly(emptyPartition(), entryOf(by, 9999, 0, removes.slice(0, most)));
  same([holds(MAX_EARLY_REMOVES), holds(MAX_EARLY_REMOVES + 1)], [true, false], "what removes very much");
});
const boundedBuffer: Law = { ...fullBuffer, check: (runs, more) => fullBuffer.check(Math.min(runs, 10), more) };

const ofEntries: Law[] = [
  law(
    "after a copy only what its vector doesn't cover still waits",
    [fc.array(entry, { maxLength: 8 }), vector, vector],
    (entries, known, copied) => {
      const p = partition(known);
      for (const e of entries) if (admitEntry(p, e) === "early") holdEarly(p, e);
      const waiting = p.early.filter((e) => !includes(copied, e));
      adoptVector(p, copied);
      same(p.early, waiting, "what waits");
    },
  ),
  law("an entry takes a seq for each dot it adds, and one if it adds none", [entry, vector], (e, v) => {
    same(lastSeq(e), e.first + Math.max(0, e.adds.length - 1), "its last");
    same(includes(v, e), v.seq(e.actor) >= lastSeq(e), "included");
  }),
  law("an entry is known, next or early by its actor's vector alone", [vector, entry], (v, e) => {
    const have = v.seq(e.actor);
    const expected = have >= lastSeq(e) ? "known" : have + 1 === e.first ? "next" : "early";
    same(admitEntry(partition(v), e), expected, "admitted");
  }),
  law("entries of one actor are applied in order, however they arrive", [lengths, fc.nat()], (sizes, dice) => {
    const p = emptyPartition();
    const entries = chain(ACTORS[0] as ActorId, sizes);
    const applied: Entry[] = [];
    for (const e of shuffle([...entries, ...entries], seededRng(dice))) {
      const admitted = admitEntry(p, e);
      if (admitted === "next") applyEntry(p, openRow(EMPTY_ROW), e);
      if (admitted === "next") applied.push(e);
      if (admitted === "early") same(holdEarly(p, e), true, "room");
      applied.push(...drain(p));
      same(p.early.length, new Set(p.early).size, "held once");
    }
    same(
      applied.map((e) => e.first),
      entries.map((e) => e.first),
      "applied",
    );
    same(p.early.length, 0, "nothing waits");
  }),
  law("a buffered entry leaves the buffer if it is received again in order", [lengths], (sizes) => {
    const p = emptyPartition();
    const entries = chain(ACTORS[0] as ActorId, sizes);
    for (const e of entries.slice(1)) holdEarly(p, e);
    for (const e of entries) applyEntry(p, openRow(EMPTY_ROW), e);
    same(drain(p), [], "nothing is applied twice");
    same(p.early, [], "nothing waits");
  }),
  law("an entry that is applied twice is a bug that stops us", [entry], (e) => {
    const p = partition(new VersionVector(e.first > 1 ? [[e.actor, e.first - 1]] : []));
    applyEntry(p, openRow(EMPTY_ROW), e);
    try {
      applyEntry(p, openRow(EMPTY_ROW), e);
    } catch (error) {
      if (error instanceof InternalError) return; // as it should
      throw error;
    }
    throw new Error("applied twice");
  }),
  law("awaited dots are the removed ones that are still to come", [vector, entry], (v, e) => {
    if (v.seq(e.actor) >= e.first) return;
    const p = partition(v);
    const row = openRow(EMPTY_ROW);
    applyEntry(p, row, e);
    const removes = [...new Set(e.removes.filter((d) => !covers(p.vector, d)).map(dotKey))].sort();
    same([...row.stubs.keys()].sort(), removes, "stubs");
    same([...p.awaited.keys()].sort(), removes, "awaited");
    const copy = copyPartition(p);
    copy.awaited.clear();
    copy.vector.join(new VersionVector([[ACTORS[0] as ActorId, 9]]));
    same([...p.awaited.keys()].sort(), removes, "a copied partition is another");
    same(p.vector.seq(ACTORS[0] as ActorId) < 9, true, "and so is its vector");
  }),
];

const ofLogs: Law[] = [
  law(
    "an entry is cut once another owner has it and all it removed has come",
    [vector, entry, vectors],
    (v, e, acks) => {
      const acknowledged = acks.length === 0 || acks.some((ack) => ack.seq(e.actor) >= lastSeq(e));
      same(mayCut(partition(v), e, acks), acknowledged && e.removes.every((d) => covers(v, d)), "may be cut");
    },
  ),
  law("a guest drops the partition when every owner has all of it", [vector, vectors], (v, acks) => {
    same(
      mayDrop(partition(v), acks),
      acks.every((ack) => reaches(ack, v)),
      "may drop",
    );
  }),
  law(
    "a leaf that a copy left out is at its vector what it was when the copy was asked for",
    [vector, vector, fc.array(entry, { maxLength: 8 })],
    (asked, copied, entries) => {
      const p = partition(asked);
      const row = openRow(EMPTY_ROW);
      for (const [by, last] of asked.entries())
        for (const cell of addedCells(entryOf(by, last, 1))) row.cells.set(dotKey(cell.dot), cell);
      for (const e of entries) if (admitEntry(p, e) === "next") applyEntry(p, row, e);
      const before = [...row.cells.values()].filter((cell) => covers(asked, cell.dot));
      const travelling = { row: unsentRow(row, asked), vector: copied };
      adoptRow(p, row, travelling, () => true);
      const after = [...row.cells.values()].filter((cell) => covers(copied, cell.dot) || covers(asked, cell.dot));
      same(after, before, "what either knows");
    },
  ),
  law("a copy is wanted only below the floor of its log", [vector, vector], (v, floor) => {
    same(wantsSnapshot(partition(v), floor), !reaches(v, floor), "wanted");
  }),
  law(
    "a leaf heals from a vector between its damage and now",
    [vector, vector, vector, vector],
    (v, floor, at, theirs) => {
      const p = partition(v, floor);
      const isAbove = reaches(theirs, at) && reaches(theirs, floor);
      same(mayHeal(p, at, theirs), isAbove && reaches(v, theirs), "by rows");
      same(snapshotHeals(p, at, theirs), isAbove, "by a copy");
    },
  ),
];

export const partitionLaws: readonly Law[] = [boundedBuffer, ...ofEntries, ...ofLogs];
