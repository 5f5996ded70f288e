import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { ActorIndex, VersionVector } from "../../crdt/index.ts";
import { type ActorId, makeActorId, parseNodeId } from "../../src/kernel/ids.ts";

// Beside a naive twin, a map that is copied whole; with more actors than a vector copies at each write.

const ACTORS = Array.from({ length: 90 }, (_, i) => makeActorId(parseNodeId(`n${i % 3}`), 1_700_000_000_000 + i, i));

type Twin = Map<ActorId, number>;
interface Pair {
  readonly vector: VersionVector;
  readonly twin: Twin;
}

const slot = fc.nat(3);
const step = fc.oneof(
  {
    arbitrary: fc.record({ kind: fc.constant("rise" as const), at: slot, actor: fc.nat(89), by: fc.nat(3) }),
    weight: 9,
  },
  fc.record({ kind: fc.constant("rise-many" as const), at: slot, from: fc.nat(60) }),
  fc.record({ kind: fc.constant("join" as const), at: slot, other: slot }),
  fc.record({ kind: fc.constant("copy" as const), at: slot, other: slot }),
  fc.record({ kind: fc.constant("set" as const), at: slot, from: fc.nat(89), count: fc.nat(40), seq: fc.nat(3) }),
  fc.record({ kind: fc.constant("beyond" as const), at: slot, other: slot }),
  fc.record({ kind: fc.constant("index" as const), at: slot }),
  fc.record({ kind: fc.constant("read" as const), at: slot }),
);

const entriesOf = (twin: Twin): [ActorId, number][] => [...twin].sort(([a], [b]) => (a < b ? -1 : 1));
const reaches = (a: Twin, b: Twin): boolean => [...b].every(([actor, seq]) => (a.get(actor) ?? 0) >= seq);

function rise({ vector, twin }: Pair, actor: ActorId, by: number): void {
  const seq = (twin.get(actor) ?? 0) + 1 + by;
  vector.rise(actor, seq);
  twin.set(actor, seq);
}

function agree(a: Pair, b: Pair): void {
  expect(a.vector.entries()).toEqual(entriesOf(a.twin));
  expect(a.vector.size).toBe(a.twin.size);
  expect(a.vector.reaches(b.vector)).toBe(reaches(a.twin, b.twin));
  expect(a.vector.equals(b.vector)).toBe(reaches(a.twin, b.twin) && reaches(b.twin, a.twin));
  const missing = entriesOf(a.twin).flatMap(([actor, to]) => {
    const from = b.twin.get(actor) ?? 0;
    return from < to ? [{ actor, from, to }] : [];
  });
  expect(a.vector.missingFrom(b.vector)).toEqual(missing);
  expect(a.vector.dotsMissingFrom(b.vector)).toBe(missing.reduce((dots, { from, to }) => dots + to - from, 0));
  expect(a.vector.dots).toBe([...a.twin.values()].reduce((dots, seq) => dots + seq, 0));
  expect(a.vector.digest().join() === b.vector.digest().join()).toBe(a.vector.equals(b.vector));
}

describe("version vectors of many actors", () => {
  it("are what maps are that are copied whole, whatever is shared between them", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const pairs: Pair[] = Array.from({ length: 4 }, () => ({ vector: new VersionVector(), twin: new Map() }));
        const of = (i: number): Pair => pairs[i] as Pair;
        // The actors lie on both sides of the end of a page.
        const index = new ActorIndex();
        for (let i = 0; i < 470; i++) index.add(makeActorId(parseNodeId("other"), i, i));
        for (const one of steps) {
          const pair = of(one.at);
          if (one.kind === "rise") rise(pair, ACTORS[one.actor] as ActorId, one.by);
          else if (one.kind === "rise-many")
            for (const actor of ACTORS.slice(one.from, one.from + 40)) rise(pair, actor, 0);
          else if (one.kind === "join") {
            pair.vector.join(of(one.other).vector);
            for (const [actor, seq] of of(one.other).twin)
              pair.twin.set(actor, Math.max(seq, pair.twin.get(actor) ?? 0));
          } else if (one.kind === "copy")
            pairs[one.at] = { vector: of(one.other).vector.copy(), twin: new Map(of(one.other).twin) };
          else if (one.kind === "set") {
            const changes = new Map(ACTORS.slice(one.from, one.from + one.count).map((actor) => [actor, one.seq]));
            const twin = new Map([...new Map([...pair.twin, ...changes])].filter(([, seq]) => seq > 0));
            pairs[one.at] = { vector: pair.vector.with(changes), twin };
          } else if (one.kind === "beyond") {
            const other = of(one.other);
            const twin = new Map([...pair.twin].filter(([actor, seq]) => seq > (other.twin.get(actor) ?? 0)));
            pairs[one.at] = { vector: pair.vector.beyond(other.vector), twin };
          } else if (one.kind === "index")
            pairs[one.at] = { vector: VersionVector.decode(pair.vector.encode(), index), twin: pair.twin };
          else pairs[one.at] = { vector: VersionVector.decode(pair.vector.encode()), twin: pair.twin };
          for (const a of pairs) for (const b of pairs) agree(a, b);
        }
      }),
      { numRuns: 60 },
    );
  });
});

it("comparing two vectors changes neither, even if they have the same actors", () => {
  const low = VersionVector.of(new ActorIndex()).with(new Map(ACTORS.map((actor) => [actor, 1])));
  const high = low.with(new Map(ACTORS.map((actor) => [actor, 2])));
  expect([high.reaches(low), low.reaches(high)]).toEqual([true, false]);
  expect([low, high].map((vector) => vector.seq(ACTORS[0] as ActorId))).toEqual([1, 2]);
});
