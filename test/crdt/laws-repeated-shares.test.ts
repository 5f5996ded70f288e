// Laws of counters with bounds whose requests several nodes took (crdt/duplicates/duplicate-shares.ts).

import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Dot, Entry, PartitionState, Row, ShareChange, SlotOp } from "../../crdt/index.ts";
import {
  applyEntry,
  bounded,
  boundedIn,
  bringsBack,
  closeRow,
  countingFor,
  decodeEntry,
  decodeRow,
  EMPTY_ROW,
  emptyPartition,
  encodeEntry,
  encodeRow,
  includes,
  noteChanges,
  onceOf,
  openRow,
  planWrite,
  sharedBy,
  type VersionVector,
  withoutDuplicates,
  withWaiting,
} from "../../crdt/index.ts";
import { InputError, present } from "../../src/kernel/assert.ts";
import { toHex, utf8 } from "../../src/kernel/bytes.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { ACTORS } from "./arbitraries.ts";
import { RUNS } from "./law-subjects.ts";

/** Each is dearer than a case of a law. */
const SHOPS = Math.ceil(RUNS / 5);

/** Where somebody sold too much, or deleted the counter. */
const REFUSALS: ReadonlySet<string> = new Set(["out-of-bounds", "wrong-type", "unknown-share"]);

const NODES = [0, 1, 2] as const;

const idOf = (name: string): Uint8Array => utf8(name.padEnd(16));

interface Request {
  readonly name: string;
  readonly slot: SlotOp;
}

/** A node with one record. */
class Node {
  readonly actor: (typeof ACTORS)[number];
  readonly state: PartitionState = emptyPartition();
  readonly log: Entry[] = [];
  readonly taken = new Map<string, ShareChange[][]>();
  /** What each other node had when this one had all of it. */
  readonly shown = new Map<Node, VersionVector>();
  row: Row = EMPTY_ROW;

  constructor(id: number) {
    this.actor = ACTORS[id] as (typeof ACTORS)[number];
  }

  readonly #isStable = (dot: Dot): boolean =>
    this.shown.size === NODES.length - 1 && [...this.shown.values()].every((vector) => vector.covers(dot));

  /** Returns false where the request counts already. Throws OutOfBounds.
   *  @param slot null: a delete */
  ask(slot: SlotOp | null, name: string | null = null): boolean {
    if (name !== null && this.taken.has(toHex(idOf(name)))) return false;
    const ops = countingFor(
      this.row,
      [slot ? { path: [], slot } : { path: [], removeAll: true }],
      (run) => run === this.actor,
      this.#isStable,
    );
    const { adds, removes } = planWrite(withoutDuplicates(this.row), ops, "blind", this.actor);
    if (adds.length + removes.length === 0) return false;
    const shared = sharedBy(this.row, adds);
    const first = this.state.vector.seq(this.actor) + 1;
    const stamp = { hlc: { ms: first, counter: 0 }, author: "a", suspect: false };
    const head = { actor: this.actor, first, bucket: "b", key: "k", removes, stamp };
    const request = name !== null && { request: { id: idOf(name), body: utf8("12345678") } };
    const alike = { hasSameValues: true, counted: [], shared };
    const entry = request ? { ...head, ...request, adds: withWaiting(adds, shared), alike } : { ...head, adds };
    this.apply(decodeEntry(encodeEntry(entry)));
    return true;
  }

  apply(entry: Entry): void {
    const isBack = bringsBack(this.row, entry);
    const row = openRow(this.row);
    applyEntry(this.state, row, entry);
    this.log.push(entry);
    if (entry.request) {
      const name = toHex(entry.request.id);
      const changes = entry.adds.flatMap(({ content }, i): ShareChange[] => {
        const added = entry.alike?.shared?.[i];
        if (content.kind !== "share" || !added) return [];
        return [
          { share: content.name ?? { actor: entry.actor, seq: entry.first + i }, version: content.version, ...added },
        ];
      });
      const known = [...(this.taken.get(name) ?? []), changes];
      this.taken.set(name, known);
      if (known.length > 1) noteChanges(row, known);
    }
    if (isBack) for (const known of this.taken.values()) if (known.length > 1) noteChanges(row, known);
    this.row = decodeRow(encodeRow(closeRow(row)));
  }

  /** Entries of one author come in order, and what an entry came after comes before it. */
  hear(other: Node, most: number): void {
    for (const entry of other.log.slice(0, most)) if (!includes(this.state.vector, entry)) this.apply(entry);
    if (most >= other.log.length) this.shown.set(other, other.state.vector.copy());
  }

  shows(): bigint {
    return bounded.show([...onceOf(this.row).cells.values()]).value;
  }

  get hasCounter(): boolean {
    return boundedIn(this.row).length > 0;
  }

  own(): Dot | undefined {
    return boundedIn(this.row)[0]?.held.find(({ name }) => name.actor === this.actor)?.name;
  }
}

/** Three nodes that sell from one counter, whose clients repeat requests at any of them. */
class Shop {
  readonly nodes = NODES.map((id) => new Node(id));
  readonly requests: Request[] = [];
  readonly #max: bigint | null;
  /** What was put there, less what was sold: each request once. */
  stock = 12n;
  repeated = 0;

  constructor(max: bigint | null) {
    this.#max = max;
    const opening = { name: "opening", slot: { op: "bound", value: this.stock, min: 0n, max } } as const;
    this.requests.push(opening);
    this.nodes[0]?.ask(opening.slot, opening.name);
    this.nodes[1]?.ask(opening.slot, opening.name);
    this.meet();
    for (const to of [1, 2] as const) this.#move(this.nodes[0] as Node, this.nodes[to] as Node, 3n);
    this.meet();
  }

  step(word: number): void {
    this.#step(word);
    expect(this.stock).toBeGreaterThanOrEqual(0n);
    if (this.#max !== null) expect(this.stock).toBeLessThanOrEqual(this.#max);
  }

  #step(word: number): void {
    const rng = seededRng(word);
    const [here, other] = [this.#any(rng), this.#any(rng)];
    const kind = rng.below(10);
    if (kind < 4) this.#ask(here, rng);
    else if (kind < 6) this.#repeat(here, present(this.requests[rng.below(this.requests.length)], "there is one"));
    else if (kind < 7) this.#move(here, other, BigInt(1 + rng.below(6)));
    else if (here !== other) here.hear(other, rng.below(3) === 0 ? rng.below(other.log.length) : other.log.length);
  }

  stepOrDelete(word: number): void {
    const node = this.#any(seededRng(word));
    if (word % 12 === 0) node.ask(null);
    else this.#move(node, this.#any(seededRng(word + 1)), 2n);
    this.#step(word);
  }

  #any(rng: Rng): Node {
    return present(this.nodes[rng.below(NODES.length)], "a node of the shop");
  }

  #ask(here: Node, rng: Rng): void {
    const by = rng.below(3) === 0 ? BigInt(1 + rng.below(6)) : -BigInt(1 + rng.below(3));
    const slot: SlotOp = here.hasCounter
      ? { op: "increment", by }
      : { op: "bound", value: 5n, min: 0n, max: this.#max };
    const request: Request = { name: `n${this.requests.length}`, slot };
    const isNamed = rng.below(4) > 0;
    if (!this.#isTaken(() => here.ask(request.slot, isNamed ? request.name : null))) return;
    this.stock += by;
    if (isNamed) this.requests.push(request);
  }

  #repeat(here: Node, { name, slot }: Request): void {
    // Without a counter an increment would begin one without bounds.
    if (here.hasCounter !== (slot.op === "bound") && this.#isTaken(() => here.ask(slot, name))) this.repeated += 1;
  }

  #isTaken(ask: () => boolean): boolean {
    try {
      return ask();
    } catch (error) {
      if (error instanceof InputError && REFUSALS.has(error.slug)) return false;
      throw error;
    }
  }

  #move(from: Node, to: Node, least: bigint): void {
    if (from === to || from.row === EMPTY_ROW || to.row === EMPTY_ROW) return;
    to.ask({ op: "hold" });
    from.hear(to, Number.POSITIVE_INFINITY);
    const name = to.own();
    if (!name) return; // somebody deleted the counter
    for (const side of ["down", "up"] as const)
      this.#isTaken(() => from.ask({ op: "give", to: name, side, least, wished: 4n }));
  }

  meet(): void {
    for (let round = 0; round < 3; round++)
      for (const a of this.nodes) for (const b of this.nodes) if (a !== b) a.hear(b, Number.POSITIVE_INFINITY);
  }

  sellOut(): void {
    const [first, ...others] = this.nodes as [Node, ...Node[]];
    for (const other of others) {
      this.#move(other, first, this.stock);
      this.meet();
    }
    if (this.stock > 0n) first.ask({ op: "increment", by: -this.stock });
    this.stock = 0n;
    this.meet();
  }
}

describe("a counter with bounds whose requests several nodes took", () => {
  it.each([null, 15n])(
    "is never oversold, shows each request once, and can all be sold (max %s)",
    { timeout: 900_000 },
    async (max) => {
      let repeated = 0;
      const words = fc.array(fc.nat(0xffffff), { minLength: 10, maxLength: 60, size: "max" });
      await fc.assert(
        fc.property(words, (drawn) => {
          const shop = new Shop(max);
          for (const word of drawn) shop.step(word);
          shop.meet();
          repeated += shop.repeated;
          expect(shop.nodes.map((node) => node.shows())).toEqual(NODES.map(() => shop.stock));
          expect(new Set(shop.nodes.map(({ row }) => toHex(encodeRow(row)))).size).toBe(1);
          shop.sellOut();
          expect(shop.nodes.map((node) => node.shows())).toEqual(NODES.map(() => 0n));
        }),
        { numRuns: SHOPS },
      );
      expect(repeated).toBeGreaterThan(SHOPS / 4);
    },
  );

  it("comes to the same at nodes that have the same entries, also where some deleted it", async () => {
    let left = 0;
    const words = fc.array(fc.nat(0xffffff), { minLength: 10, maxLength: 60, size: "max" });
    await fc.assert(
      fc.property(words, (drawn) => {
        const shop = new Shop(null);
        for (const word of drawn) shop.stepOrDelete(word);
        shop.meet();
        expect(new Set(shop.nodes.map(({ row }) => toHex(encodeRow(row)))).size).toBe(1);
        expect(new Set(shop.nodes.map((node) => node.shows())).size).toBe(1);
        expect(shop.nodes[0]?.shows()).toBeGreaterThanOrEqual(0n);
        if (shop.nodes[0]?.row.copies?.changes) left += 1;
      }),
      { numRuns: SHOPS },
    );
    expect(left).toBeGreaterThan(SHOPS / 20);
  });

  it("has rows and entries whose damaged bytes are refused, or are the one encoding of something", async () => {
    let refused = 0;
    const isSound = (bytes: Uint8Array, again: (bytes: Uint8Array) => Uint8Array): void => {
      try {
        expect(toHex(again(bytes))).toBe(toHex(bytes));
      } catch (error) {
        if (!(error instanceof InputError)) throw error;
        refused += 1;
      }
    };
    const words = fc.array(fc.nat(0xffffff), { minLength: 5, maxLength: 20, size: "max" });
    await fc.assert(
      fc.property(words, fc.nat(0xffff), fc.integer({ min: 1, max: 255 }), (drawn, at, change) => {
        const shop = new Shop(15n);
        for (const word of drawn) shop.step(word);
        const damaged = (bytes: Uint8Array): Uint8Array =>
          bytes.map((byte, i) => (i === at % bytes.length ? byte ^ change : byte));
        for (const { row, log } of shop.nodes) {
          isSound(damaged(encodeRow(row)), (bytes) => encodeRow(decodeRow(bytes)));
          for (const entry of log) isSound(damaged(encodeEntry(entry)), (bytes) => encodeEntry(decodeEntry(bytes)));
        }
      }),
      { numRuns: SHOPS },
    );
    expect(refused).toBeGreaterThan(SHOPS);
  });
});
