import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  ActorIndex,
  packActors,
  packVectors,
  SEQ_LIMIT,
  ShortVectors,
  unpackActors,
  unpackVectors,
  VersionVector,
} from "../../crdt/index.ts";
import { type ActorId, makeActorId, parseNodeId } from "../../src/kernel/ids.ts";

const OWNERS = ["a", "b"];
const run = (node: string, startMs: number, random = startMs): ActorId =>
  makeActorId(parseNodeId(node), startMs, random);
const vectorOf = (entries: Iterable<readonly [ActorId, number]>): VersionVector =>
  new VersionVector([...entries].filter(([, seq]) => seq > 0));

/** Runs of both owners and of former members, by turns. */
function history(runs: number): [ActorId, number][] {
  return Array.from({ length: runs }, (_, i) => [run(OWNERS[i % 3] ?? `former-${i}`, 1_000 + i), 100 + i]);
}

/** Sends a vector to a node that has `base`, and another index. */
function send(vector: VersionVector, base: VersionVector, known?: VersionVector): VersionVector | null {
  const bytes = ShortVectors.of(new ActorIndex(), [vector], OWNERS, known && [known]).encode();
  return ShortVectors.decode(bytes).expand(new ActorIndex(), 0, [base]);
}

describe("the short form of vectors", () => {
  it("grows only by the digits of its names from 30 to 3,000 runs", () => {
    const sizeOf = (runs: number) =>
      ShortVectors.of(new ActorIndex(), [vectorOf(history(runs))], OWNERS).encode().length;
    expect(sizeOf(3_000) - sizeOf(30)).toBeLessThan(20);
    expect(sizeOf(3_000)).toBeLessThan(160);
  });

  it("is filled in by a node that is behind or ahead in the last runs", () => {
    const sent = vectorOf(history(300));
    const behind = vectorOf(history(296).map(([actor, seq], i) => [actor, i >= 294 ? 1 : seq]));
    for (const base of [behind, vectorOf(history(400))]) expect(send(sent, base)?.entries()).toEqual(sent.entries());
  });

  it("is joined with another short form, unless the two differ in an earlier run", () => {
    const entries = history(300);
    const raised = (at: number) => vectorOf(entries.map(([actor, seq], i) => [actor, i === at ? seq + 5 : seq]));
    const short = (vector: VersionVector) =>
      ShortVectors.decode(ShortVectors.of(new ActorIndex(), [vector], OWNERS).encode());
    const both = raised(299);
    both.join(raised(297));
    const joined = short(raised(299)).join(short(raised(297)));
    expect(joined?.expand(new ActorIndex(), 0, [vectorOf(entries)])?.entries()).toEqual(both.entries());
    expect(short(raised(299)).join(short(raised(0)))).toBeNull();
  });

  it("is not filled in from a vector that differs in an earlier run", () => {
    const entries = history(300);
    const [[first, firstSeq], , , [fourth, fourthSeq]] = entries as [
      [ActorId, number],
      unknown,
      unknown,
      [ActorId, number],
    ];
    const former = entries[2]?.[0] as ActorId;
    const differences: [ActorId, number][][] = [
      [[first, firstSeq + 1]],
      [[first, firstSeq + 2 ** 32]],
      [[first, 0]],
      [[former, 1]],
      [[run("a", 1_001, 7), 1]],
      // The same number of dots, and the same seqs under other names.
      [
        [first, firstSeq + 1],
        [fourth, fourthSeq - 1],
      ],
      [
        [first, fourthSeq],
        [fourth, firstSeq],
      ],
    ];
    for (const changes of differences)
      expect(send(vectorOf(entries), vectorOf(new Map([...entries, ...changes])))).toBeNull();
  });

  it("is exact or refused, whatever the two nodes have; and never refused with the base that the sender knows", async () => {
    // Some runs have the same start, as clones do.
    const actors = Array.from({ length: 48 }, (_, i) => run(OWNERS[i % 4] ?? `former-${i % 8}`, 1_000 + (i >> 3), i));
    const seqs = fc.array(fc.nat(2), { minLength: 48, maxLength: 48 });
    const changes = fc.array(fc.tuple(fc.nat(47), fc.nat(2)), { maxLength: 6 });
    await fc.assert(
      fc.property(seqs, changes, (own, differences) => {
        const entries = actors.map((actor, i) => [actor, own[i] ?? 0] as const);
        const sent = vectorOf(entries);
        const base = vectorOf(
          new Map([...entries, ...differences.map(([i, seq]) => [actors[i] as ActorId, seq] as const)]),
        );
        expect((send(sent, base) ?? sent).entries()).toEqual(sent.entries());
        expect(send(sent, sent)?.entries()).toEqual(sent.entries());
        expect(send(sent, base, base)?.entries()).toEqual(sent.entries());
      }),
      { numRuns: 200 },
    );
  });

  it("names each listed run once for all partitions, and has a digest for each", () => {
    const [full, empty] = [vectorOf(history(300)), new VersionVector()];
    const short = ShortVectors.decode(ShortVectors.of(new ActorIndex(), [full, empty], OWNERS).encode());
    expect(short.listed.size).toBe(6);
    expect(short.expand(new ActorIndex(), 1, [full])?.size).toBe(0);
    expect(short.expand(new ActorIndex(), 0, [empty, full])?.equals(full)).toBe(true);
  });

  it("can be told from the long form, and is refused if it is cut short", () => {
    const bytes = ShortVectors.of(new ActorIndex(), [vectorOf(history(30))], OWNERS).encode();
    expect([bytes, new VersionVector().encode(), vectorOf(history(1)).encode()].map(ShortVectors.isShort)).toEqual([
      true,
      false,
      false,
    ]);
    for (let length = 0; length < bytes.length; length++)
      expect(() => ShortVectors.decode(bytes.subarray(0, length))).toThrow(
        expect.objectContaining({ name: "InputError" }),
      );
  });
});

describe("the packed form of vectors", () => {
  it("keeps seqs of any size, and stores a floor as its difference", () => {
    const entries = new Map(history(1_200));
    const [first, second, third] = [...entries.keys()] as [ActorId, ActorId, ActorId];
    const vector = vectorOf(entries.set(first, 70_000).set(second, SEQ_LIMIT));
    const floor = vectorOf(entries.set(first, 0).set(third, 5));
    const index = new ActorIndex();
    const packed = packVectors(index, [vector, floor]);
    const unpacked = unpackVectors(unpackActors(packActors(index)), packed);
    expect(unpacked.map((one) => one.entries())).toEqual([vector.entries(), floor.entries()]);
    expect(packed.length).toBeLessThan(2 * 1_200 + 20);
    expect(() => unpackVectors(new ActorIndex(), packed)).toThrow("malformed");
  });
});
