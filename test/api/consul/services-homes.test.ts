import { expect, it } from "vitest";
import { allShards } from "../../../src/cluster/placement/shard-map.ts";
import { placesWith } from "../../cluster/placement/plain-text.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { bearer, type SimCluster } from "../../sim/cluster.ts";
import { joinFollower } from "../../sim/followers.ts";
import { holdersNow, newestState, nodesIn, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { type Reply, withPorts } from "../gateway/ports.ts";
import { ask, CONSUL, idsIn, passing, register, withTtl } from "./services-kit.ts";

const HOME = { buckets: ["services"], regions: { eu: 2 }, shards: 2 };
const LIST = "GET /v1/health/service/web?passing";
const IDS = ["web-1", "web-2", "web-3", "web-4", "web-5", "web-6"];

function withNodes(run: (c: SimCluster) => Promise<void>): Promise<void> {
  return withPorts(1, CONSUL, run, {
    nodes: nodesIn({ eu: 2, us: 1 }),
    tuning: () => ({ layout: { partitionBits: 1, leafBits: 2 } }),
  });
}

/** Begins a blocking query. */
async function watch(c: SimCluster, node: string): Promise<{ readonly reply: Promise<Reply> }> {
  const index = (await ask(c, node, LIST)).headers.get("x-consul-index");
  return { reply: ask(c, node, `${LIST}&index=${index}&wait=10m`, { timeoutMs: 60_000 }) };
}

it("a node outside the home registers, checks and watches instances, and stores none", () =>
  withNodes(async (c) => {
    await setHome(c, "eu", HOME);
    const us = clientAt(c, "us1");
    await us("PUT /v1/policies/services", { show: "lww", w: "quorum", r: "quorum" });
    for (const id of IDS) await register(c, "us1", id, id === "web-6" ? withTtl("5s") : {});
    expect([await passing(c, "us1"), await passing(c, "eu1", "web", "&dc=us")]).toEqual([IDS, IDS]);
    expect(idsIn(await (await watch(c, "us1")).reply)).toEqual(IDS.slice(0, 5));
    await ask(c, "us1", "PUT /v1/agent/check/pass/service:web-6");
    await ask(c, "us1", "PUT /v1/agent/service/deregister/web-1");
    expect(await passing(c, "us1")).toEqual(IDS.slice(1));
    expect((await us("GET /v1/services")).json.instances).toHaveLength(5);

    expect(new Set(placesWith(c, "web-2").map((place) => place.slice(0, 3)))).toEqual(new Set(["eu1", "eu2"]));

    const { reply } = await watch(c, "us1");
    await setHome(c, "eu", { outside: "refuse" });
    expect([(await reply).status, (await register(c, "us1", "web-7")).status]).toEqual([421, 421]);
    c.kernel.links.setQuality("af", "us", { delayMs: 300, jitterMs: 1 });
    await joinFollower(c, { name: "edge", region: "af" });
    for (const node of ["us1", "edge"]) expect((await clientAt(c, node)("GET /v1/services")).status).toBe(421);
    await c.kernel.sleep(11_000);
    expect(await passing(c, "eu1", "web", "&dc=us")).toEqual([]);
  }));

it("no list is short and no write fails while the bucket moves in and out, instances change owners, and holders die", () =>
  withNodes(async (c) => {
    for (const id of IDS) await register(c, "eu1", id);
    await setHome(c, "eu", { ...HOME, buckets: [] });
    await register(c, "us1", "web-0");
    const { reply } = await watch(c, "us1");
    let isOver = false;
    const repeat = async (step: (round: number) => Promise<void>): Promise<void> => {
      for (let round = 0; !isOver; round++) await step(round).then(() => c.kernel.sleep(250));
    };
    const read = async (): Promise<void> => expect(await passing(c, "us1", "web", "&dc=eu")).toEqual(IDS);
    const write = async (round: number): Promise<void> => {
      expect(await register(c, "us1", `job-${round}`)).toMatchObject({ status: 200, text: "" });
      expect(await passing(c, "us1", "job")).toEqual([`job-${round}`]);
      expect(await ask(c, "us1", `PUT /v1/agent/service/deregister/job-${round}`)).toMatchObject({ status: 200 });
    };
    const operate = async (): Promise<void> => {
      await moved(c, "us1", "eu", "services");
      for (const id of IDS) await register(c, "eu2", id);
      await moved(c, "us1", "everywhere", "services");
      await moved(c, "us1", "eu", "services");
      isOver = true;
    };
    await Promise.all([repeat(read), repeat(write), operate()]);
    await register(c, "us1", "web-9");
    expect(idsIn(await reply)).toEqual(["web-0", "web-9"]);
    for (const node of ["eu1", "eu2"]) {
      c.crash(node);
      await write(0);
      await c.startAll();
      await c.kernel.sleep(5_000);
    }
    expect((await clientAt(c, "us1")("GET /v1/kv/services")).json.items).toHaveLength(8);
  }));

it("a missing shard gives errors, and no instance fails for the heartbeats that were refused meanwhile", () =>
  withNodes(async (c) => {
    await setHome(c, "eu", { ...HOME, regions: { eu: 1 } });
    for (const id of IDS) await register(c, "us1", id, withTtl("15s"));
    const missing = allShards(newestState(c))
      .filter((shard) => holdersNow(c, shard).holds.includes("eu2"))
      .map(({ name }) => name);
    const { reply } = await watch(c, "us1");
    c.crash("eu2");
    const refusal = { status: 500, text: expect.stringContaining(`needs shard ${missing}`) };
    expect(await reply).toMatchObject(refusal);
    expect(await ask(c, "us1", "PUT /v1/agent/check/pass/service:web-1")).toMatchObject(refusal);
    expect(await clientAt(c, "us1")("GET /v1/services")).toMatchObject({ status: 503, json: { missing } });

    c.kernel.cut("eu", "us");
    await c.startAll();
    await c.kernel.sleep(20_000);
    await clientAt(c, "eu1")("DELETE /v1/kv/services/web/us1/web-1");
    expect((await ask(c, "us1", LIST)).status).toBe(500);
    c.heal();
    await c.kernel.sleep(10_000);
    expect(await passing(c, "us1")).toEqual(IDS.slice(1));
    await c.kernel.sleep(16_000);
    expect(await passing(c, "us1")).toEqual([]);
  }));

it("a node outside the home logs no name of a service or a lock", async () => {
  const logged: string[] = [];
  const run = async (c: SimCluster): Promise<void> => {
    await setHome(c, "eu", { buckets: ["services", "locks"], regions: { eu: 1 }, shards: 1 });
    const us = clientAt(c, "us1");
    const as = async (role: string) => bearer((await us("POST /v1/tokens", { roles: [role] })).json.secret);
    await register(c, "us1", "wéb-1", {}, await as("writer"));
    const headers = await as("reader");
    await ask(c, "us1", "PUT /v1/agent/service/deregister/web-2", { headers });
    await us("POST /v1/locks/web", { ttl: "1m" }, headers);
  };
  await withPorts(1, CONSUL, run, {
    nodes: nodesIn({ eu: 1, us: 1 }),
    secured: true,
    onLog: (line) => void logged.push(JSON.stringify(line)),
  });
  expect(logged.filter((line) => /forbidden|not-in-dns/.test(line))).toHaveLength(3);
  expect(logged.filter((line) => /w[eé]b/.test(line))).toEqual([]);
});
