import { describe, expect, it } from "vitest";
import { conflictsOf } from "../../../src/core/conflicts/conflict.ts";
import { present } from "../../../src/kernel/assert.ts";
import { isReceipt } from "../../../src/replica/idempotency/receipts.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { damageRow } from "../../../src/storage/memory/store.ts";
import { valuesOf } from "../../replica/cluster.ts";
import { type LogLine, SimCluster } from "../cluster.ts";
import { simulate } from "../simulate.ts";
import { allReady, everywhere, ops, said } from "./kit.ts";

/** All keys share one leaf, so that the damage of one is the doubt of all. */
const ONE_LEAF = { layout: { partitionBits: 0, leafBits: 0 } };
/** A commit takes 75 to 250 ms: reads fall between its begin and its end. */
const SLOW = 50;
/** A read takes 100 ms to a second. */
const VERY_SLOW = 2_000;
const READ_EVERY_MS = 20;
const READS = 50;
const PAGE = { limit: 100, maxBytes: 2 ** 20 };

async function add(cluster: SimCluster, key: string, element: string): Promise<void> {
  const response = await cluster.request("eu", {
    method: "POST",
    path: `/v1/ops/b/${key}`,
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ ops: [{ op: "add", elements: [element] }] }),
  });
  expect(response.status).toBe(200);
}

async function put(cluster: SimCluster, node: string, value: string): Promise<void> {
  const response = await cluster.request(node, {
    method: "PUT",
    path: "/v1/kv/b/register",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(value),
  });
  expect(response.status).toBeLessThan(300);
}

function damage(cluster: SimCluster, node: string, key: string): void {
  cluster.restoreImage(node, damageRow(present(cluster.image(node), "it has a disk"), "b", key, "flip"));
}

/** ap starts with a garbled row of `set`. Before that heals, an entry is applied to what is left of it. */
async function prepare(cluster: SimCluster): Promise<void> {
  await cluster.startAll();
  for (const key of ["another", "set"]) await add(cluster, key, "old");
  await cluster.converged();
  cluster.crash("ap");
  damage(cluster, "ap", "set");
  await add(cluster, "set", "new");
  cluster.start("ap");
  await cluster.until(() => cluster.member("ap").running !== null, 20_000, "ap is up");
  present(cluster.member("ap").node, "ap runs").disk.slowness = SLOW;
}

/** What ap itself has: its clients are answered by other nodes until it has caught up. */
async function elementsAtAp(cluster: SimCluster): Promise<unknown[]> {
  return valuesOf((await cluster.replica("ap").read({ bucket: "b", key: "set" })).row).elements;
}

/** Asks `what` of ap again and again while it heals, and for a while after. Returns all that was answered. */
async function askWhileHealing(cluster: SimCluster, what: () => Promise<unknown>): Promise<unknown[]> {
  const asked: Promise<unknown>[] = [];
  for (let i = 0; i < READS; i++) {
    asked.push(what());
    await cluster.kernel.sleep(READ_EVERY_MS);
  }
  await cluster.converged();
  return Promise.all(asked);
}

describe("a row that was garbled, and that an entry was applied to before it healed", () => {
  it("shows no reader what was left of it, not while its healing is being written either", async () => {
    const cluster = new SimCluster({ seed: 41, tuning: () => ONE_LEAF });
    await cluster.kernel.run(async () => {
      await prepare(cluster);
      const answers = await askWhileHealing(cluster, () => elementsAtAp(cluster));
      for (const answer of answers) expect(answer).toContain("old");
    });
  });

  it("shows no reader what was left of it whose read began before the damage was found", async () => {
    const cluster = new SimCluster({ seed: 44, tuning: () => ONE_LEAF });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      await add(cluster, "set", "old");
      await cluster.converged();
      cluster.crash("ap");
      damage(cluster, "ap", "set");
      cluster.start("ap");
      await cluster.kernel.sleep(2_000); // it is level and linked, and has not looked at the row
      const { disk } = present(cluster.member("ap").node, "ap runs");
      disk.slowness = VERY_SLOW;
      const asked = Array.from({ length: READS }, () => cluster.getJson("ap", "/v1/kv/b/set"));
      await cluster.kernel.sleep(20);
      disk.slowness = SLOW;
      await add(cluster, "set", "new");
      for (const answer of await Promise.all(asked)) expect(answer).toContain("old");
    });
  });

  it("is still refused after a restart, while no peer can heal it", async () => {
    const cluster = new SimCluster({ seed: 41, tuning: () => ONE_LEAF });
    await cluster.kernel.run(async () => {
      await prepare(cluster);
      const isOverwritten = (): boolean => [...(cluster.image("ap")?.rows.values() ?? [])].every((row) => row.isSound);
      await cluster.until(isOverwritten, 20_000, "ap has applied the entry to the garbled row");
      cluster.cutNode("ap");
      cluster.crash("ap");
      cluster.start("ap");
      await cluster.until(() => cluster.member("ap").running !== null, 20_000, "ap is up");
      await expect(elementsAtAp(cluster)).rejects.toMatchObject({ slug: "damaged" });
    });
  });

  it("is asked for once, however many reads wait for it", async () => {
    const lines: LogLine[] = [];
    const cluster = new SimCluster({ seed: 46, tuning: () => ONE_LEAF, onLog: (line) => lines.push(line) });
    await cluster.kernel.run(async () => {
      await prepare(cluster);
      let commits = 0;
      cluster.kernel.onEvent = ({ node, kind }) => {
        if (node === "ap" && kind === "commit") commits += 1;
      };
      // Some commits are those of a start, which no read causes.
      const reads = 8 * READS;
      await Promise.all(Array.from({ length: reads }, () => elementsAtAp(cluster)));
      expect(commits).toBeLessThan(reads / 20);
      expect(lines.filter(({ event }) => event === "storage.damage")).not.toEqual([]);
    });
  });

  it("is in no list as what was left of it, when it heals while the list is put together", async () => {
    const cluster = new SimCluster({ seed: 42, tuning: () => ONE_LEAF });
    await cluster.kernel.run(async () => {
      await prepare(cluster);
      const list = async (): Promise<unknown> => {
        const { rows } = await cluster.replica("ap").scan({ bucket: "b", prefix: "", ...PAGE });
        return rows.flatMap(({ key, row }) => (key === "set" ? valuesOf(row).elements : []));
      };
      for (const answer of await askWhileHealing(cluster, list)) expect(answer).toContain("old");
    });
  });
});

describe("a garbled row that was in conflict", () => {
  it("is in no list of conflicts when it heals to what was settled meanwhile", async () => {
    const cluster = new SimCluster({ seed: 45, tuning: () => ONE_LEAF });
    await cluster.kernel.run(async () => {
      await cluster.startAll();
      cluster.cutRegion("eu");
      for (const name of cluster.names) await put(cluster, name, `from ${name}`);
      cluster.heal();
      await cluster.converged();
      expect(await cluster.getJson("ap", "/v1/conflicts")).toMatchObject({ conflicts: [{ key: "register" }] });
      cluster.crash("ap");
      damage(cluster, "ap", "register");
      await put(cluster, "eu", "settled");
      cluster.start("ap");
      await cluster.until(() => cluster.member("ap").running !== null, 20_000, "ap is up");
      // As the API lists them: what was garbled may have healed to what is settled.
      const { rows } = await cluster.replica("ap").conflicts({ ...PAGE, order: "key", tags: [] });
      expect(rows.filter(({ row }) => conflictsOf(row).length > 0)).toEqual([]);
      expect(await cluster.getJson("ap", "/v1/kv/b/register")).toBe("settled");
    });
  });
});

describe("a node that must catch up by a copy, and holds a garbled row that it doesn't know of", () => {
  const told: string[] = [];
  const make = (seed: number): SimCluster =>
    new SimCluster({
      seed,
      tuning: () => ONE_LEAF,
      config: (config): Config => ({ ...config, replication: { ...config.replication, historyMs: 2_000 } }),
      onLog: ({ node, event }) => {
        if (node === "ap" && (event === "storage.damage" || event === "catch-up.adopted")) told.push(event);
      },
    });

  /** Starts ap when it has a garbled row of `set` and the others' logs don't reach back to it. */
  async function prepareBelowLogs(cluster: SimCluster): Promise<void> {
    told.length = 0;
    await cluster.startAll();
    for (const key of ["another", "set"]) await add(cluster, key, "old");
    const areCut = (...names: string[]): Promise<void> =>
      cluster.until(() => names.every((name) => cluster.image(name)?.log.length === 0), 60_000, "logs are cut");
    await areCut("eu", "us", "ap"); // a cut looks at the rows first, and would find the damage
    cluster.crash("ap");
    damage(cluster, "ap", "set");
    await add(cluster, "another", "new");
    await areCut("eu", "us");
    cluster.start("ap");
  }

  it("finds the damage before it adopts the copy: sums and rows agree after", async () => {
    const cluster = make(43);
    await cluster.kernel.run(async () => {
      await prepareBelowLogs(cluster);
      await cluster.converged();
      await cluster.kernel.sleep(10_000);
      expect(told[0]).toBe("storage.damage");
      expect(told.lastIndexOf("storage.damage")).toBe(0);
      expect(await cluster.getJson("ap", "/v1/kv/b/set")).toEqual(["old"]);
    });
  });

  it("finds it once, though it is read while the copy is being written", async () => {
    const cluster = make(47);
    await cluster.kernel.run(async () => {
      await prepareBelowLogs(cluster);
      await cluster.until(() => cluster.member("ap").running !== null, 20_000, "ap is up");
      present(cluster.member("ap").node, "ap runs").disk.slowness = SLOW;
      const answers = await askWhileHealing(cluster, () => elementsAtAp(cluster));
      for (const answer of answers) expect(answer).toEqual(["old"]);
      expect(told.filter((event) => event === "storage.damage")).toHaveLength(1);
      expect(told).toContain("catch-up.adopted");
    });
  });
});

it("leaves right sums where an increment that counted twice is taken back while its leaf heals", async () => {
  // Found by this seed: disks lose their sums, one is full, and two sides of a cut take the same request.
  const result = await simulate({ seed: 1358, small: true, homes: false });
  expect(result.ok ? "" : result.report()).toBe("");
});

it("a retry is applied once at a node whose receipt of the request is damaged", async () => {
  const cluster = new SimCluster({ seed: 1 });
  await cluster.kernel.run(async () => {
    await allReady(cluster);
    const increment = async (node: string): Promise<string> =>
      said(await ops(cluster, node, "count", [{ op: "increment", by: 2 }], "", { "idempotency-key": "once" }));
    expect(await increment("eu")).toMatch(/^200/);
    await cluster.converged();
    cluster.crash("ap");
    const image = present(cluster.image("ap"), "it has a disk");
    const { bucket, key } = present([...image.rows.values()].find(isReceipt), "it has the receipt");
    cluster.restoreImage("ap", damageRow(image, bucket, key, "flip"));
    cluster.start("ap");
    await cluster.kernel.sleep(2_000);
    expect(await increment("ap")).toMatch(/^503 .*"damaged"/);
    await cluster.kernel.sleep(2_000);
    expect(await increment("ap")).toMatch(/^200/);
    await cluster.converged();
    expect(await everywhere(cluster, "count")).toEqual([2, 2, 2]);
  });
});

it("the collection of receipts keeps a damaged one while an owner is unreachable, so that a retry still counts once", () => {
  const cluster = new SimCluster({ seed: 1 });
  return cluster.kernel.run(async () => {
    await allReady(cluster);
    const increment = async (node: string): Promise<string> =>
      said(await ops(cluster, node, "count", [{ op: "increment", by: 2 }], "", { "idempotency-key": "once" }));
    await increment("eu");
    await cluster.converged();
    cluster.crash("ap");
    cluster.cutRegion("us");
    const image = present(cluster.image("ap"), "it has a disk");
    const { bucket, key } = present([...image.rows.values()].find(isReceipt), "it has the receipt");
    cluster.restoreImage("ap", damageRow(image, bucket, key, "flip"));
    cluster.start("ap");
    await cluster.kernel.sleep(120_000);
    expect([...present(cluster.image("ap"), "it has a disk").rows.values()].filter(isReceipt)).toHaveLength(1);
    await increment("ap");
    await cluster.kernel.sleep(2_000);
    expect(await increment("ap")).toMatch(/^200/);
    cluster.heal();
    await cluster.converged(30_000);
    expect(await everywhere(cluster, "count")).toEqual([2, 2, 2]);
  });
});
