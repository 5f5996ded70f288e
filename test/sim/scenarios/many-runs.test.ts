import { expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import { agreed, planeOf } from "../../cluster/control-plane/clusters.ts";
import { joinWish, tokenWish } from "../../cluster/control-plane/joining.ts";
import { SimCluster, THREE_REGIONS } from "../cluster.ts";
import { founded, sendJson } from "../homes.ts";
import { del, Follower, get, ops, put, said, shownAt } from "./kit.ts";

// Nodes really restart and are replaced here, while old-tokens.test.ts prepares disks. RESTARTS=1000 takes 20 minutes.

const RESTARTS = Number(process.env.RESTARTS ?? 20);
const NEWCOMERS = Array.from({ length: 0.6 * RESTARTS }, (_, number) => `new-${number}`);
const FOUNDERS = THREE_REGIONS.map(({ name }) => name);
const UP = ["eu", "us"];

function config(base: Config, name: string): Config {
  const { seeds, owners } = base.cluster;
  const start = FOUNDERS.includes(name)
    ? { owners: owners.slice(0, FOUNDERS.length) }
    : { owners: [], start: { kind: "joined" as const } };
  const cluster = { ...base.cluster, seeds: seeds.slice(0, FOUNDERS.length), ...start };
  // Over years, the log is cut between two replacements.
  return { ...base, cluster, replication: { ...base.replication, historyMs: 30_000 } };
}

function ready(c: SimCluster, node: string): Promise<void> {
  return c.until(() => c.member(node).running?.replica.readiness.check().ready ?? false, 120_000, `${node} is ready`);
}

async function restart(c: SimCluster, node: string): Promise<void> {
  await c.stop(node);
  c.start(node);
  await ready(c, node);
}

/** The node's run adds an element to the set, and writes to some of the 200 keys. */
async function write(c: SimCluster, node: string, run: number): Promise<void> {
  const items = Array.from({ length: 4 }, (_, k) => {
    return { action: "put", bucket: "b", key: `k${(4 * run + k) % 200}`, value: run };
  });
  expect((await sendJson(c, node, "POST", "/v1/batch", { items })).status).toBe(200);
  expect((await ops(c, node, "tags", [{ op: "add", elements: [run] }])).status).toBe(200);
  await c.kernel.sleep(500);
}

async function joinAndGo(c: SimCluster, name: string, run: number): Promise<void> {
  c.member(name).hasLeft = false;
  await agreed(c, "eu", joinWish(c, { name, region: "eu", replace: null }));
  c.start(name);
  await c.until(() => planeOf(c, "eu").state?.members.get(name)?.state === "active", 120_000, `${name} is active`);
  await ready(c, name);
  await write(c, name, run);
  c.crash(name, "machine");
  c.wipe(name);
  c.member(name).hasLeft = true;
  const removed = await sendJson(c, "eu", "POST", `/cluster/nodes/${name}/remove?evenAlive`, { cluster: "test" });
  expect(await said(removed)).toMatch(/^200/);
}

async function header(c: SimCluster, path: string, name: string): Promise<string> {
  const response = await c.request("eu", { method: "GET", path: `/v1/kv/${path}` });
  await response.text();
  expect(response.headers.has(name), `${name} of ${path}`).toBe(true);
  return response.headers.get(name) ?? "";
}

it(`after ${NEWCOMERS.length} replaced ids and ${RESTARTS} restarts with a member away, sessions, contexts and feeds work`, {
  timeout: 60_000 + 5_000 * RESTARTS,
}, () => {
  const nodes = [...THREE_REGIONS, ...NEWCOMERS.map((name) => ({ name, region: "eu" }))];
  const c = new SimCluster({ seed: 1, nodes, config });
  for (const name of NEWCOMERS) c.member(name).hasLeft = true;
  return c.kernel.run(async () => {
    await founded(c);
    const wallMs = Math.floor(present(c.member("eu").node, "it runs").env.clock.wallMs());
    await agreed(c, "eu", tokenWish(c, NEWCOMERS.length, wallMs));
    let runs = 0;
    for (const name of NEWCOMERS) await joinAndGo(c, name, runs++);
    await c.stop("ap");
    for (let count = 0; count < RESTARTS; count++) {
      const node = UP[count % 2] as string;
      await restart(c, node);
      await write(c, node, runs++);
      await header(c, "b?limit=1000", "starling-session");
    }

    const headers = { "starling-session": await header(c, "b?limit=1000", "starling-session") };
    expect((await c.request("us", { method: "GET", path: "/v1/kv/b/k1?r=session", headers })).status).toBe(200);

    expect(await get(c, "eu", "tags")).toHaveLength(runs);
    const context = await header(c, "b/tags", "starling-context");
    await ops(c, "us", "tags", [{ op: "add", elements: ["unseen"] }]);
    await del(c, "us", "tags", { "starling-context": context });
    expect(await get(c, "us", "tags")).toEqual(["unseen"]);

    await c.kernel.sleep(500);
    const reader = new Follower();
    await reader.follow(c, "eu", 1_000);
    await restart(c, "eu");
    await put(c, "eu", "new", 1);
    await reader.follow(c, "us", 1_000);
    expect(reader.told).toEqual(["record new 1"]);
    expect(reader.records).toEqual(await shownAt(c, "us"));
  });
});
