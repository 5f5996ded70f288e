import { describe, expect, it } from "vitest";
import { present } from "../../../src/kernel/assert.ts";
import { damageRow } from "../../../src/storage/memory/store.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import type { SimDisk } from "../../sim/disk.ts";
import { founded, nodesIn, setHome, settled } from "../../sim/homes.ts";
import { SHARDS_DIR } from "../../sim/observed.ts";
import { Follower } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";
import { clientAt, numbered, puts, type Reply } from "./records-kit.ts";

// A home has three replicas in eu. One holder responds, but can't do the work.

const OUTSIDE = "us1";
const diskOf = (c: SimCluster, node: string): SimDisk => present(c.member(node).node, "it runs").disk;
const holderOf = ({ headers }: Reply): string => headers.get("starling-node") ?? "";

/** @param run gets the holder that the node outside prefers */
function withHome(run: (c: SimCluster, preferred: string) => Promise<void>, shards = 1): Promise<void> {
  const inHome = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "eu", { buckets: ["b"], regions: { eu: 3 }, shards });
    await run(c, holderOf(await clientAt(c, OUTSIDE)("PUT /v1/kv/b/first?w=all", 1)));
  };
  return inCluster(1, inHome, { nodes: nodesIn({ eu: 3, us: 1 }) });
}

/** Sends writes and reads of several kinds with one session. Returns the failed requests, and the number of increments. */
async function work(c: SimCluster, node: string, untilMs: number): Promise<{ failures: string[]; increments: number }> {
  const failures: string[] = [];
  let session: Record<string, string> = {};
  const send = async (request: string, body?: unknown): Promise<Reply> => {
    const reply = await clientAt(c, node)(request, body, session);
    const token = reply.headers.get("starling-session");
    if (token) session = { "starling-session": token };
    if (reply.status >= 300 || /"status":5\d\d/.test(reply.text)) failures.push(`${request} at ${node}: ${reply.text}`);
    return reply;
  };
  let round = 0;
  for (; c.kernel.nowMs < untilMs; round++) {
    await send("POST /v1/batch", { items: puts("b", [`${node}-a`, `${node}-b`]) });
    await send(`PUT /v1/kv/b/${node}`, round);
    expect((await send(`GET /v1/kv/b/${node}`)).json).toBe(round);
    await send("POST /v1/ops/b/count?w=quorum", { ops: [{ op: "increment" }] });
    await send("GET /v1/kv/b?limit=5");
    await c.kernel.sleep(800);
  }
  return { failures, increments: round };
}

describe("no request fails at any node, and each is applied once, while one holder", () => {
  it.each([
    ["has a full disk", { isFull: true }],
    ["takes seconds for a commit", { slowness: 1_000 }],
  ])("%s", (_, trouble) =>
    withHome(async (c, sick) => {
      Object.assign(diskOf(c, sick), trouble);
      const untilMs = c.kernel.nowMs + 12_000;
      const clients = await Promise.all(c.names.map((node) => work(c, node, untilMs)));
      expect(clients.flatMap(({ failures }) => failures)).toEqual([]);
      for (const node of c.names) expect(holderOf(await clientAt(c, node)("GET /v1/kv/b/first"))).not.toBe(sick);

      Object.assign(diskOf(c, sick), { isFull: false, slowness: 1 });
      await settled(c);
      await c.kernel.sleep(25_000);
      const count = await clientAt(c, OUTSIDE)("GET /v1/kv/b/count");
      expect([holderOf(count), count.json]).toEqual([sick, clients.reduce((sum, one) => sum + one.increments, 0)]);
    }),
  );
});

it("a write goes to the next holder if the record is damaged at the first one", () =>
  withHome(async (c, sick) => {
    await settled(c);
    await c.stop(sick);
    const folder = `${SHARDS_DIR}/eu.0`;
    c.restoreImage(sick, damageRow(present(c.image(sick, folder), "it has one"), "b", "first", "flip"), folder);
    c.start(sick);
    await c.kernel.sleep(5_000);
    const reply = await clientAt(c, sick)("PUT /v1/kv/b/first", 2);
    expect([reply.status, holderOf(reply) === sick]).toEqual([204, false]);
  }));

it("a change feed leaves a holder whose disk has become full", () =>
  withHome(async (c, sick) => {
    const reader = new Follower();
    const reading = reader.follow(c, OUTSIDE, 12_000);
    await c.kernel.sleep(1_000);
    diskOf(c, sick).isFull = true;
    const healthy = present(
      c.names.find((node) => node !== sick),
      "there are others",
    );
    expect((await clientAt(c, healthy)("PUT /v1/kv/b/later", 2)).status).toBe(204);
    await reading;
    expect(reader.records.get("later")).toBe(2);
  }));

it("if all holders are full, reads work, and the refusal of a write names a holder", () =>
  withHome(async (c, preferred) => {
    for (const node of c.names) if (node !== OUTSIDE) diskOf(c, node).isFull = true;
    const send = clientAt(c, OUTSIDE);
    const refusal = {
      status: 503,
      type: "disk-full",
      detail: expect.stringMatching(`^${preferred} responds: .*disk is full`),
    };
    expect((await send("PUT /v1/kv/b/k", 1)).json).toMatchObject(refusal);
    await c.kernel.sleep(10_000);
    expect((await send("PUT /v1/kv/b/k", 1)).json).toMatchObject(refusal);
    expect((await send("GET /v1/kv/b/first")).json).toBe(1);
    expect((await clientAt(c, preferred)("POST /cluster/sync")).json).toMatchObject({ type: "disk-full" });
    expect((await send("GET /cluster/health")).text).toMatch(/the disk of eu\d in region eu has 0 % free/);
  }));

it("a node spreads the shards of a home over its holders", () =>
  withHome(async (c) => {
    const replies = await Promise.all(numbered(40).map((key) => clientAt(c, OUTSIDE)(`PUT /v1/kv/b/${key}`, 1)));
    expect(new Set(replies.map(holderOf)).size).toBe(3);
  }, 8));
