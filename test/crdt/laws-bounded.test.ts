import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { lawsOf } from "../../crdt/contract.test-kit.ts";
import type { Entry, Held, Op, SlotOp } from "../../crdt/index.ts";
import {
  bounded,
  boundedIn,
  decodeEntry,
  encodeEntry,
  OutOfBounds,
  planWrite,
  withReserves,
} from "../../crdt/index.ts";
import { Replica } from "../../crdt/replicas.test-kit.ts";
import { present } from "../../src/kernel/assert.ts";
import { makeActorId, parseNodeId } from "../../src/kernel/ids.ts";
import { type Rng, seededRng } from "../../src/kernel/rng.ts";
import { lawTools, RUNS, subjects } from "./law-subjects.ts";

/** Each is dearer than a case of a law. */
const SHOPS = Math.ceil(RUNS / 10);

describe("laws of the counter with bounds", () => {
  for (const law of lawsOf(subjects.bounded, lawTools)) it(law.claim, { timeout: 900_000 }, () => law.check(RUNS));

  it("what nodes sell that hear of each other now and then is never more than there was, and can be all of it", async () => {
    const words = fc.array(fc.nat(0xffffff), { maxLength: 60, size: "max" });
    const isKept = fc.property(words, (drawn) => {
      const shop = new Shop();
      for (const word of drawn) shop.step(seededRng(word));
      shop.meet();
      shop.sellOut();
      expect([shop.stock, shop.shown(0)]).toEqual([0n, 0n]);
    });
    await fc.assert(isKept, { numRuns: SHOPS });
  });

  it("sales leave what a node without the counter has decremented, and can take all the rest", async () => {
    const words = fc.array(fc.nat(0xffffff), { maxLength: 60, size: "max" });
    const isKept = fc.property(fc.bigInt(1n, 20n), words, (decremented, drawn) => {
      const shop = new Shop(20n, decremented);
      for (const word of drawn) shop.step(seededRng(word));
      shop.meet();
      shop.sellOut();
      expect([shop.stock, shop.shown(0)]).toEqual([0n, 0n]);
    });
    await fc.assert(isKept, { numRuns: SHOPS });
  });

  it("a node that doesn't receive its transfers gets what it wishes once, however often it asks", () => {
    const shop = new Shop(1_000n);
    for (let request = 0; request < 5; request++) shop.ask(1, 0, 0n);
    shop.meet();
    expect([shop.heldAt(0), shop.heldAt(1)]).toEqual([900n, 100n]);
  });
});

/** Three nodes that sell from one counter, whose entries travel when a step says so. */
class Shop {
  readonly #nodes = ["a", "b", "c"].map((name, i) => new Replica(makeActorId(parseNodeId(name), i + 1, i), null));
  /** What was put there, less what was sold. */
  stock: bigint;

  readonly #decremented: bigint;

  /** @param decremented what a node takes before it has the counter */
  constructor(stock = 20n, decremented = 0n) {
    this.stock = stock - decremented;
    this.#decremented = decremented;
    this.#write(0, { op: "bound", value: stock, min: 0n, max: null });
    if (decremented > 0n) this.#write(2, { op: "increment", by: -decremented });
    this.meet();
  }

  shown(at: number): bigint {
    return bounded.show([...this.#node(at).row("k").cells.values()]).value;
  }

  heldAt(at: number): bigint | null | undefined {
    return this.#held(at)?.down;
  }

  step(rng: Rng): void {
    const [at, other] = [rng.below(3), rng.below(3)];
    const kind = rng.below(8);
    if (kind < 3) this.#count(at, -BigInt(1 + rng.below(5)));
    else if (kind === 3) this.#count(at, BigInt(rng.below(3)));
    else if (kind < 6) this.ask(at, other, BigInt(rng.below(8)));
    else for (const entry of this.#node(other).log) this.#node(at).receive(entry);
    for (const node of [0, 1, 2]) expect(this.shown(node)).toBeGreaterThanOrEqual(0n);
    expect(this.stock).toBeGreaterThanOrEqual(0n);
  }

  meet(): void {
    const all = this.#nodes.flatMap(({ log }) => log);
    for (let round = 0; round < 2; round++)
      for (const node of this.#nodes) for (const entry of all) node.receive(entry);
    expect(new Set([0, 1, 2].map((at) => this.shown(at)))).toEqual(new Set([this.stock]));
  }

  sellOut(): void {
    for (const other of [1, 2]) {
      this.ask(0, other, this.stock + this.#decremented);
      this.meet();
    }
    this.#count(0, -this.stock);
    this.meet();
  }

  #count(at: number, by: bigint): void {
    try {
      this.#write(at, { op: "increment", by });
      this.stock += by;
    } catch (error) {
      if (!(error instanceof OutOfBounds)) throw error;
    }
  }

  /** One asks another for a part of what that holds. */
  ask(at: number, other: number, least: bigint): void {
    if (at === other) return;
    this.#write(at, { op: "hold" });
    for (const entry of this.#node(at).log) this.#node(other).receive(entry);
    const own = present(this.#held(at), "it begins a share when it has none");
    this.#write(other, { op: "give", to: own.name, side: "down", least, wished: 100n });
  }

  #held(at: number): Held | undefined {
    const { actor } = this.#node(at);
    return boundedIn(this.#node(at).row("k"))[0]?.held.find(({ name }) => name.actor === actor);
  }

  #node(at: number): Replica {
    return present(this.#nodes[at], "a node of the shop");
  }

  #write(at: number, slot: SlotOp): void {
    const node = this.#node(at);
    const row = node.row("k");
    const ops = withReserves<Op>(row, () => row, [{ path: [], slot }]);
    const plan = planWrite(row, ops, "blind", node.actor);
    if (plan.adds.length === 0) return;
    const [first, ms] = [node.state.vector.seq(node.actor) + 1, node.log.length];
    const stamp = { hlc: { ms, counter: at }, author: "a", suspect: false };
    const entry: Entry = { actor: node.actor, first, bucket: "b", key: "k", ...plan, stamp };
    node.receive(decodeEntry(encodeEntry(entry)));
  }
}
