import { describe, expect, it } from "vitest";
import type { IdempotencyKey, Op } from "../../crdt/index.ts";
import { encodeElement, VersionVector } from "../../crdt/index.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import type { ClientWrite, PartitionSeen } from "../../src/replica/api.ts";
import { DAY_MS } from "../../src/replica/idempotency/receipts.ts";
import { seedsFor } from "../seed.ts";
import { del, ReplicaCluster, valuesOf, write } from "./cluster.ts";

const NODES = ["eu", "us", "ap"] as const;
const by = (n: number): Op[] => [{ path: [], slot: { op: "increment", by: BigInt(n) } }];
const markOf = (n: number): IdempotencyKey => {
  const id = new Uint8Array(16);
  new DataView(id.buffer).setUint32(0, n);
  return { id, body: new Uint8Array(8) };
};

async function counterAt(cluster: ReplicaCluster, name: string, key = "n"): Promise<bigint | null> {
  return valuesOf((await cluster.at(name).read({ bucket: "test", key })).row).counter;
}

describe("a request that names itself", () => {
  it.each(seedsFor("idempotency", { gate: 3, all: 6 }))(
    "counts once wherever it is repeated, cuts and restarts between (seed %i)",
    async (seed) => {
      const cluster = new ReplicaCluster(seed, NODES, seed % 3 === 0 ? { historyMs: 2_000 } : {});
      const rng = seededRng(seed);
      const [requests, rounds] = [60, 3];
      await cluster.kernel.run(async () => {
        await cluster.startAll();
        for (let round = 0; round < rounds; round++) {
          if (round === 1) {
            cluster.kernel.cut("eu", "us");
            cluster.kernel.cut("eu", "ap");
          }
          // New ones behind the cut: each side takes them without a way to know of the other's.
          const names = round === 0 ? 0 : 500;
          for (let i = 0; i < requests; i++) {
            const at = NODES[rng.below(3)] as string;
            await cluster.at(at).write(write("n", by(1 + (i % 3)), { idempotencyKey: markOf(names + i) }));
            if (round === 1)
              await cluster
                .at(at === "eu" ? "us" : "eu")
                .write(write("n", by(1 + (i % 3)), { idempotencyKey: markOf(names + i) }));
            const add: Op[] = [{ path: [], slot: { op: "add", elements: [encodeElement(i)] } }];
            await cluster.at(at).write(write("s", add, { idempotencyKey: markOf(1_000 + names + i) }));
          }
          if (round === 1) {
            // Longer than the log where that is short: what was taken twice meets by copies.
            await cluster.kernel.sleep(15_000);
            cluster.kernel.heal();
            await cluster.converged();
          }
        }
        await cluster.converged();
        for (const name of NODES) expect(await counterAt(cluster, name)).toBe(BigInt(2 * (requests / 3) * (1 + 2 + 3)));
      });
      expect(cluster.failures).toEqual([]);
    },
  );

  it("shows the same at all nodes after a delete that had seen both of its increments, but not the one after them", async () => {
    const cluster = new ReplicaCluster(7, NODES);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
      for (const name of ["eu", "us"]) await cluster.at(name).write(write("n", by(5), { idempotencyKey: markOf(1) }));
      cluster.kernel.heal();
      await cluster.converged();
      for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
      await cluster.at("us").write(write("n", by(2)));
      await cluster.at("ap").write(del("n"));
      cluster.kernel.heal();
      await cluster.converged();
      expect(await Promise.all(NODES.map((name) => counterAt(cluster, name)))).toEqual([2n, 2n, 2n]);
    });
  });

  describe("that eu and us count during a cut, before us deletes the counter,", () => {
    const both = async (cluster: ReplicaCluster, n: number): Promise<void> => {
      for (const name of ["eu", "us"]) await cluster.at(name).write(write("n", by(1), { idempotencyKey: markOf(n) }));
    };
    const atEu = (cluster: ReplicaCluster, n: number): Promise<unknown> => cluster.at("eu").write(write("n", by(n)));
    const cases: [string, (cluster: ReplicaCluster) => Promise<unknown>, bigint | null][] = [
      ["brings back nothing that eu had counted before the cut", (cluster) => both(cluster, 1), null],
      ["does so neither after several such requests", (cluster) => both(cluster, 1).then(() => both(cluster, 2)), null],
      // The delete removes the 5 and the request, which it has seen. The increment of 10 stays.
      ["keeps an unseen increment before it", (cluster) => atEu(cluster, 10).then(() => both(cluster, 1)), 10n],
      ["keeps an unseen increment after it", (cluster) => both(cluster, 1).then(() => atEu(cluster, 10)), 10n],
    ];
    const deletes = [del("n"), { ...del("n"), idempotencyKey: markOf(9) }];
    it.each(cases)("%s", async (_, duringCut, expected) => {
      for (const deletion of deletes) {
        const cluster = new ReplicaCluster(8, NODES);
        const shown = (): Promise<(bigint | null)[]> => Promise.all(NODES.map((name) => counterAt(cluster, name)));
        await cluster.kernel.run(async () => {
          await cluster.startAll();
          await atEu(cluster, 5);
          await cluster.converged();
          for (const other of ["us", "ap"]) cluster.kernel.cut("eu", other);
          await duringCut(cluster);
          await cluster.at("us").write(deletion);
          cluster.kernel.heal();
          await cluster.converged();
          expect(await shown()).toEqual([expected, expected, expected]);
          await atEu(cluster, 100);
          await cluster.converged();
          expect(await shown()).toEqual(NODES.map(() => (expected ?? 0n) + 100n));
        });
        expect(cluster.failures).toEqual([]);
      }
    });
  });

  it("that two nodes took is on as many disks as each said, also while the one is taken back", async () => {
    const cluster = new ReplicaCluster(5, NODES);
    const { kernel } = cluster;
    const keys = ["n", "m"];
    const marked = (n: number): ClientWrite[] =>
      keys.map((key, i) => write(`${key}${n}`, by(5), { idempotencyKey: markOf(10 * n + i) }));
    await kernel.run(async () => {
      await cluster.startAll();
      kernel.cut("eu", "us");
      kernel.cut("eu", "ap");
      const wrote: PartitionSeen[] = [];
      for (const name of ["eu", "us"])
        for (const [n, isAtomic] of [false, true].entries())
          for (const result of await cluster.at(name).writeAll(marked(n), isAtomic)) {
            if (result instanceof Error) throw result;
            const [dot] = result.dots;
            if (name === "us" && dot)
              wrote.push({ partition: result.partition, vector: new VersionVector([[dot.actor, dot.seq]]) });
          }
      expect(await cluster.at("us").durability.reach(wrote, { among: "owners", amount: 2 }, 5_000)).toBe(true);
      // What eu wrote stands. Only us hears of it, and may be gone before anybody else does.
      const told: (bigint | null)[] = [];
      cluster.at("ap").subscribe((event) => {
        if (event.kind === "committed") told.push(valuesOf(event.row).counter);
      });
      kernel.heal("eu", "us");
      await cluster.converged();
      expect(told.length).toBeGreaterThan(3);
      expect(told.filter((counter) => counter === null || counter < 5n)).toEqual([]);
      for (const key of ["n0", "m0", "n1", "m1"]) expect(await counterAt(cluster, "ap", key)).toBe(5n);
    });
    expect(cluster.failures).toEqual([]);
  });

  it("stays removed at all nodes if two nodes accepted it on different days", async () => {
    const cluster = new ReplicaCluster(9, NODES);
    const change = (op: "add" | "remove"): Op[] => [{ path: [], slot: { op, elements: [encodeElement("ada")] } }];
    const addTwiceAndRemove = async (request: number, pauseMs: number): Promise<void> => {
      for (const other of ["us", "ap"]) cluster.kernel.cut("eu", other);
      await cluster.at("us").write(write("s", change("add"), { idempotencyKey: markOf(request) }));
      await cluster.kernel.sleep(pauseMs);
      await cluster.at("eu").write(write("s", change("add"), { idempotencyKey: markOf(request) }));
      await cluster.at("eu").write(write("s", change("remove")));
      cluster.kernel.heal();
      await cluster.converged();
    };
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const toMidnightMs = DAY_MS - ((cluster.members.get("eu")?.node.clock.wallMs() ?? 0) % DAY_MS);
      for (const { node } of cluster.members.values()) node.clock.jump(toMidnightMs - 5_000);
      await addTwiceAndRemove(1, 10_000);
      await addTwiceAndRemove(2, 0);
      for (const name of NODES) {
        const { row } = await cluster.at(name).read({ bucket: "test", key: "s" });
        expect([name, valuesOf(row).elements]).toEqual([name, []]);
      }
    });
  });

  it("isn't done again where what it did was undone since", async () => {
    const cluster = new ReplicaCluster(4, NODES);
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      const first = await cluster.at("eu").write(write("n", by(5), { idempotencyKey: markOf(1) }));
      await cluster.converged();
      await cluster.at("us").write(del("n"));
      await cluster.converged();
      const again = await cluster.at("ap").write(write("n", by(5), { idempotencyKey: markOf(1) }));
      expect([first.isRepeated, again.isRepeated]).toEqual([false, true]);
      expect(await counterAt(cluster, "ap")).toBeNull();
      const other = write("n", by(5), { idempotencyKey: { ...markOf(1), body: new Uint8Array(8).fill(1) } });
      await expect(cluster.at("ap").write(other)).rejects.toMatchObject({ slug: "other-body" });
    });
    expect(cluster.failures).toEqual([]);
  });
});

it.each([
  ["", ["eu", "us"], 3n],
  [", and so does a repetition, whichever two nodes meet first", NODES, 4n],
])("two requests that share a name by mistake, at nodes that can't know it, both count%s", async (_, names, sum) => {
  const cluster = new ReplicaCluster(5, NODES);
  const adding = (element: number): Op[] => [{ path: [], slot: { op: "add", elements: [encodeElement(element)] } }];
  await cluster.kernel.run(async () => {
    await cluster.startAll();
    for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
    cluster.kernel.cut("eu", "ap");
    for (const name of names) {
      const request = name === "us" ? 2 : 1;
      const mark = { ...markOf(1), body: new Uint8Array(8).fill(request) };
      await cluster.at(name).write(write("s", adding(request), { idempotencyKey: mark }));
      await cluster.at(name).write(write("n", by(request), { idempotencyKey: mark }));
    }
    cluster.kernel.heal();
    for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
    await cluster.kernel.sleep(10_000);
    expect(await counterAt(cluster, "eu")).toBe(1n);
    cluster.kernel.heal();
    await cluster.converged();
    for (const name of NODES) {
      const { row } = await cluster.at(name).read({ bucket: "test", key: "s" });
      expect([row.cells.size, row.copies, await counterAt(cluster, name)]).toEqual([names.length, undefined, sum]);
    }
  });
  expect(cluster.failures).toEqual([]);
});
