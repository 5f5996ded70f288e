import { expect, it } from "vitest";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, heldAt, nodesIn, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { get, ops } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { shardOf } from "./records-kit.ts";

// Records equal a ledger of their requests after any sequence of duplicates, moves, restarts and new holders. Each of these events writes
// anew what the one before has left, so some faults show only after several. `LEDGER_SEEDS=50` tries more sequences.

// Seed 4 moves a duplicate twice, with a new holder in between.
const SEEDS = seedsFor("ledger", { regression: [4], gate: 1, all: 2, campaign: process.env.LEDGER_SEEDS });
const STEPS = 24;
const NODES = {
  nodes: nodesIn({ eu: 1, us: 1, ap: 1 }),
  config: (usual: Config): Config => ({ ...usual, replication: { ...usual.replication, historyMs: 2_000 } }),
  tuning: () => ({ layout: { partitionBits: 2, leafBits: 3 } }),
};
const HOMES = ["first", "other"];
const REGIONS = { eu: 1, us: 1 };
const WRITERS = ["eu1", "us1"];

interface Entry {
  count: number;
  stock: number;
  note: string;
  tags: string[];
}

const update = (field: string, op: object) => ({ op: "update", field, ops: [op] });

class Ledger {
  readonly entries = new Map<string, Entry>();
  readonly #c: SimCluster;
  readonly #rng: Rng;
  readonly #sent: ((node: string) => Promise<void>)[] = [];
  #home = "first";

  constructor(c: SimCluster, seed: number) {
    this.#c = c;
    this.#rng = seededRng(seed);
  }

  pick<T>(list: readonly T[]): T {
    return list[this.#rng.below(list.length)] as T;
  }

  async begin(): Promise<void> {
    await founded(this.#c);
    for (const home of HOMES)
      await setHome(this.#c, home, { buckets: home === this.#home ? ["b"] : [], regions: REGIONS, shards: 1 });
    for (const key of "abcdef") {
      this.entries.set(key, { count: 0, stock: 10_000, note: "", tags: [] });
      await ops(this.#c, "eu1", key, [update("stock", { op: "bound", value: 10_000, min: 0 })]);
    }
    await this.#c.kernel.sleep(5_000);
    await this.write();
  }

  async write(nodes?: readonly string[]): Promise<void> {
    for (const [key, entry] of this.entries) {
      const [name, by] = [`request-${this.#sent.length}`, this.pick([-3, 1, 5, 20])];
      // Behind a cut, a node may hold no share to take from.
      const stocked = nodes ? Math.abs(by) : -by;
      const list = [
        update("count", { op: "increment", by }),
        update("stock", { op: "increment", by: stocked }),
        update("note", { op: "assign", value: name }),
        update("tags", { op: "add", elements: [name] }),
      ];
      const send = async (node: string): Promise<void> => {
        const answer = await ops(this.#c, node, key, list, "", { "idempotency-key": name });
        // A bucket that moves is closed for some seconds.
        if (answer.status === 503) return this.#c.kernel.sleep(500).then(() => send(node));
        expect(answer.status, await answer.text()).toBe(200);
      };
      for (const node of nodes ?? [this.pick(WRITERS)]) await send(node);
      this.#sent.push(send);
      const tags = [...entry.tags, name].sort();
      this.entries.set(key, { count: entry.count + by, stock: entry.stock + stocked, note: name, tags });
    }
  }

  async duplicate(): Promise<void> {
    this.#c.cutRegion("eu");
    await this.write(WRITERS);
    this.#c.heal();
    await this.#c.kernel.sleep(25_000);
  }

  async repeat(): Promise<void> {
    for (let n = 0; n < 6; n++) await this.pick(this.#sent)(this.pick(WRITERS));
  }

  async remove(): Promise<void> {
    const [key, entry] = this.pick([...this.entries]);
    const removal = this.pick([update("count", { op: "reset" }), { op: "removeField", field: "count" }]);
    await ops(this.#c, this.pick(WRITERS), key, [removal, update("tags", { op: "clear" })]);
    this.entries.set(key, { ...entry, count: 0, tags: [] });
  }

  async move(): Promise<void> {
    this.#home = this.pick([...HOMES, "everywhere"].filter((home) => home !== this.#home));
    await moved(this.#c, "eu1", this.#home);
  }

  async writeInMove(): Promise<void> {
    const move = this.move();
    for (let n = 0; n < 3; n++) {
      await this.#c.kernel.sleep(2_000 + this.#rng.below(1_000));
      await this.write(WRITERS);
    }
    await move;
  }

  async reshard(): Promise<void> {
    const [c, home] = [this.#c, this.#home];
    if (home === "everywhere") return;
    await setHome(c, home, { shards: this.pick([1, 2, 4]) });
    await c.kernel.sleep(60_000);
  }

  /** A reset behind a cut takes only the counts that it saw. */
  async resetInCut(): Promise<void> {
    this.#c.cutRegion("eu");
    for (const [key, entry] of [...this.entries].slice(0, 2)) {
      await ops(this.#c, "eu1", key, [update("count", { op: "reset" })]);
      this.entries.set(key, { ...entry, count: 0 });
    }
    await this.write(this.pick([WRITERS, ["us1"]]));
    this.#c.heal();
    await this.#c.kernel.sleep(25_000);
  }

  async restart(): Promise<void> {
    const node = this.pick(WRITERS);
    await this.#c.stop(node);
    this.#c.start(node);
    await this.#c.kernel.sleep(20_000);
  }

  /** Without the log, a new holder needs a copy of the rows and their receipts. */
  async handOver(): Promise<void> {
    const c = this.#c;
    for (const regions of this.#home === "everywhere" ? [] : [{ ap: 1 }, REGIONS]) {
      const holders = c.names.flatMap((node) => heldAt(c, node, shardOf(c, "a", "b")) ?? []);
      for (const { replica } of holders) await replica.syncNow();
      for (const { replica } of holders) await replica.cutLog();
      await setHome(c, this.#home, { regions });
      await c.kernel.sleep(20_000);
    }
  }
}

const EVENTS = [
  "write",
  "duplicate",
  "repeat",
  "remove",
  "resetInCut",
  "move",
  "writeInMove",
  "reshard",
  "restart",
  "handOver",
] as const;

it.each(SEEDS)("records equal their ledger after each event (seed %i)", (seed) => {
  const run = async (c: SimCluster): Promise<void> => {
    const ledger = new Ledger(c, seed);
    await ledger.begin();
    await c.kernel.sleep(5_000);
    const events = ["duplicate" as const, ...Array.from({ length: STEPS }, () => ledger.pick(EVENTS))];
    for (const [at, event] of events.entries()) {
      await ledger[event]();
      await c.kernel.sleep(5_000);
      for (const [key, entry] of ledger.entries)
        for (const node of WRITERS) {
          const { count = 0, tags = [], ...rest } = (await get(c, node, key)) as Partial<Entry>;
          expect({ ...rest, count, tags: tags.sort() }, `${key} after ${events.slice(0, at + 1)}`).toEqual(entry);
        }
    }
  };
  return inCluster(seed, run, NODES);
});
