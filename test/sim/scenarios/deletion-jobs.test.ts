import { expect, it, onTestFinished, vi } from "vitest";
import { homeOf } from "../../../src/core/metadata/homes.ts";
import { BASE_LEVEL } from "../../../src/kernel/features.ts";
import { parseNodeId } from "../../../src/kernel/ids.ts";
import { Durability } from "../../../src/replica/peers/durability.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import {
  type Ask,
  clientAt,
  keysIn,
  numbered,
  OUTSIDE,
  puts,
  shardOf,
  withHome,
} from "../../cluster/placement/records-kit.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, heldAt, newestState, nodesIn, setHome, settled } from "../homes.ts";
import { beginMove } from "../moves.ts";

const ACME = "?segment=2&name=acme";
const OTHERS = ["acme/x/1", "flat", "tenant/acme2", "ticket/acm/1", "ticket/acme2/1", "ticket/zeta/acme"];

/** Gives the tenant acme this many records in a bucket, beside those of other tenants. */
async function fill(c: SimCluster, ask: Ask, bucket: string, records: number): Promise<void> {
  const keys = ["tenant/acme", "ticket/acme/1", ...numbered(records - 2, "comment/acme/"), ...OTHERS];
  expect((await ask("POST /v1/batch", { items: puts(bucket, keys) })).status).toBe(200);
  await c.kernel.sleep(2_000);
}

function withTenants(seed: number, records: number, run: (c: SimCluster) => Promise<void>): Promise<void> {
  const prepared = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await fill(c, clientAt(c, "eu1"), "app", records);
    await run(c);
  };
  return inCluster(seed, prepared, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
}

/** Returns the request for the job's status. */
async function begin(ask: Ask, target = `app${ACME}`): Promise<string> {
  const { status, headers } = await ask(`DELETE /v1/kv/${target}`);
  expect(status).toBe(202);
  return `GET ${headers.get("location")}`;
}

async function ended(c: SimCluster, node: string, job: string): Promise<unknown> {
  for (let seconds = 0; ; seconds++) {
    const { json } = await clientAt(c, node)(job);
    if ((json.state ?? "running") !== "running" || seconds === 60) return json;
    await c.kernel.sleep(1_000);
  }
}

/** Keeps jobs from finishing, as a slow owner would, in a cluster that is healthy enough to move data. Returns what ends the delay. */
function delayJobs(): () => void {
  const spy = vi.spyOn(Durability.prototype, "join").mockResolvedValue([parseNodeId("slow")]);
  onTestFinished(() => spy.mockRestore());
  return () => spy.mockRestore();
}

const keysAt = async (c: SimCluster, node: string, bucket = "app"): Promise<string[]> =>
  keysIn(await clientAt(c, node)(`GET /v1/kv/${bucket}?limit=1000`));

async function expectKeys(c: SimCluster, nodes: readonly string[], keys: string[], bucket = "app"): Promise<void> {
  for (const node of nodes) expect(await keysAt(c, node, bucket), node).toEqual(keys.toSorted());
}

it("a job continues after its node has restarted, also if no other node has received it", () =>
  withTenants(1, 450, async (c) => {
    c.cutRegion("eu");
    await c.kernel.sleep(10_000);
    const job = await begin(clientAt(c, "eu1"));
    c.crash("eu1", "machine");
    c.heal();
    expect((await clientAt(c, "us1")(job)).status).toBe(503);
    c.start("eu1");
    await c.kernel.sleep(2_000);
    expect(await ended(c, "us1", job)).toMatchObject({ state: "done", segment: 2, name: "acme", waitsFor: [] });
    await expectKeys(c, c.names, OTHERS);
  }));

it("another node takes over from a lost node, and the job is done once that node is removed", () =>
  withTenants(2, 10, async (c) => {
    // The first node never receives this record, so another node must delete it.
    c.cutRegion("ap");
    await clientAt(c, "ap1")("PUT /v1/kv/app/ticket/acme/2?w=node", 1);
    const job = await begin(clientAt(c, "eu1"));
    c.crash("eu1", "machine");
    c.heal();
    await c.kernel.sleep(30_000);
    await expectKeys(c, ["us1", "ap1"], OTHERS);
    expect((await clientAt(c, "ap1")(job)).json).toMatchObject({ state: "running", waitsFor: ["eu1"] });
    const { name } = c.config("us1").cluster;
    expect((await clientAt(c, "us1")("POST /cluster/nodes/eu1/remove?evenAlive", { cluster: name })).status).toBe(200);
    expect(await ended(c, "ap1", job)).toMatchObject({ state: "done", waitsFor: [] });
  }));

it("a job covers what a region accepted during a network partition, and closes the tenant's keys until it ends", () =>
  withTenants(3, 10, async (c) => {
    const [eu, us, ap] = [clientAt(c, "eu1"), clientAt(c, "us1"), clientAt(c, "ap1")];
    const assign = (field: string): object => ({ ops: [{ op: "update", field, ops: [{ op: "assign", value: 1 }] }] });
    expect((await eu("POST /v1/ops/app/ticket/acme/7?w=all", assign("subject"))).status).toBe(200);
    c.cutRegion("ap");
    const job = await begin(eu);
    await c.kernel.sleep(10_000);
    expect((await ap("PUT /v1/kv/app/comment/acme/late", "hello")).status).toBe(204);
    // The writes of an earlier run are covered too.
    await c.stop("ap1");
    c.start("ap1");
    await c.kernel.sleep(20_000);
    expect((await ap("POST /v1/ops/app/ticket/acme/7", assign("lastActivity"))).status).toBe(200);
    expect((await us(job)).json).toMatchObject({ state: "running", waitsFor: ["ap1"], progress: { done: 11 } });
    expect((await us("PUT /v1/kv/app/ticket/acme/us", "during the job")).json.type).toBe("being-deleted");

    c.heal();
    expect(await ended(c, "ap1", job)).toMatchObject({ state: "done", problems: [] });
    await ap("PUT /v1/kv/app/ticket/acme/ap?w=all", "after the job");
    await expectKeys(c, c.names, [...OTHERS, "ticket/acme/ap"]);
    expect((await eu("GET /v1/conflicts")).json.conflicts).toEqual([]);
  }));

it("a job for a prefix keeps what a node accepts after it has received the job", () =>
  withTenants(3, 2, async (c) => {
    const [us, ap] = [clientAt(c, "us1"), clientAt(c, "ap1")];
    c.cutRegion("ap");
    const job = await begin(clientAt(c, "eu1"), "app?prefix=ticket/acme/");
    await c.kernel.sleep(10_000);
    await ap("PUT /v1/kv/app/ticket/acme/late", "before the job");
    await us("PUT /v1/kv/app/ticket/acme/us", "after the job");
    c.heal();
    while ((await ap(job)).status !== 200) await c.kernel.sleep(50);
    await ap("PUT /v1/kv/app/ticket/acme/ap?w=node", "after the job");
    expect(await ended(c, "eu1", job)).toMatchObject({ state: "done", problems: [] });
    await expectKeys(c, c.names, [...OTHERS, "tenant/acme", "ticket/acme/us", "ticket/acme/ap"]);
  }));

it("jobs queue, any node cancels one, and their records keep no bucket listed", () =>
  withTenants(4, 10, async (c) => {
    const [eu, us] = [clientAt(c, "eu1"), clientAt(c, "us1")];
    c.cutRegion("ap");
    const cancelled = await begin(eu, "app?prefix=none");
    expect((await us(cancelled.replace("GET", "DELETE"))).json.state).toBe("cancelled");
    const prefixes = ["a", "c", "f", "te", "ti", "x"];
    const jobs = await Promise.all(prefixes.map((prefix) => begin(eu, `app?prefix=${prefix}`)));
    c.heal();
    for (const job of jobs) expect(await ended(c, "ap1", job)).toMatchObject({ state: "done" });
    expect(await ended(c, "ap1", cancelled)).toMatchObject({ state: "cancelled" });
    expect((await eu("GET /v1/kv")).text).not.toContain('"app"');
  }));

it("a job in a home covers all shards through a restart, and a node outside the home reports it", () =>
  withHome(5, {}, async (c) => {
    const outside = clientAt(c, OUTSIDE);
    await fill(c, outside, "homed", 40);
    expect((await outside(`DELETE /v1/kv/homed${ACME}&dryRun`)).json.records).toBe(40);
    await c.stop("eu2");
    const job = await begin(clientAt(c, "eu1"), `homed${ACME}`);
    await c.kernel.sleep(5_000);
    expect((await outside(job)).json).toMatchObject({ state: "running", waitsFor: ["eu2"], progress: { done: 40 } });
    c.crash("eu1");
    c.start("eu1");
    c.start("eu2");
    expect(await ended(c, OUTSIDE, job)).toMatchObject({ state: "done", progress: { done: 40 } });
    await expectKeys(c, c.names, OTHERS, "homed");
  }));

it("a finished job is still reported after its bucket has moved", () =>
  withTenants(6, 10, async (c) => {
    const job = await begin(clientAt(c, "eu1"));
    expect(await ended(c, "eu1", job)).toMatchObject({ state: "done" });
    await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all" }, shards: 2 });
    await beginMove(c, "eu1", "eu", "app");
    await c.kernel.sleep(30_000);
    await settled(c);
    expect(homeOf(newestState(c), "app")?.home).toBe("eu");
    expect(await ended(c, "us1", job)).toMatchObject({ state: "done", progress: { done: 10 } });
  }));

it("a job fails if its bucket moves first, and deletes nothing in the new home", () =>
  withHome(7, { shards: 1 }, async (c) => {
    const ask = clientAt(c, OUTSIDE);
    await fill(c, ask, "homed", 10);
    await setHome(c, "us", { buckets: ["other"], regions: { us: "all" }, shards: 1 });
    delayJobs();
    const job = await begin(ask, "homed?prefix=ticket/acme/");
    await c.kernel.sleep(10_000);
    await ask("PUT /v1/kv/homed/ticket/acme/new", 1);
    await beginMove(c, OUTSIDE, "us", "homed");
    const problems = [expect.stringContaining("was moved or resharded")];
    expect(await ended(c, OUTSIDE, job)).toMatchObject({ state: "failed", problems });
    await c.kernel.sleep(10_000);
    expect(await keysAt(c, OUTSIDE, "homed")).toContain("ticket/acme/new");
  }));

it("a node that becomes a holder during a job doesn't block the job, and its writes stay", () =>
  withHome(8, { regions: { eu: "all" }, shards: 1 }, async (c) => {
    const ask = clientAt(c, OUTSIDE);
    await fill(c, ask, "homed", 2);
    const resume = delayJobs();
    const job = await begin(ask, "homed?prefix=ticket/acme/");
    await setHome(c, "eu", { buckets: ["homed"], regions: { eu: "all", us: "all" }, shards: 1 });
    await c.until(() => heldAt(c, OUTSIDE, shardOf(c, "any"))?.isFit === true, 120_000, "us1 serves the shard");
    expect((await ask("PUT /v1/kv/homed/ticket/acme/new", 1)).headers.get("starling-node")).toBe(OUTSIDE);
    expect((await ask(job)).json.state).toBe("running");
    resume();
    expect(await ended(c, OUTSIDE, job)).toMatchObject({ state: "done" });
    await expectKeys(c, c.names, [...OTHERS, "tenant/acme", "ticket/acme/new"], "homed");
  }));

it("at the base level a job covers only what its first node had, and a segment is refused", () =>
  inCluster(
    9,
    async (c) => {
      c.beforeStart.push((_, launch) => ({ ...launch, extras: { ...launch.extras, levelKnown: BASE_LEVEL } }));
      await founded(c);
      const eu = clientAt(c, "eu1");
      await fill(c, eu, "app", 10);
      expect((await eu(`DELETE /v1/kv/app${ACME}`)).json.type).toBe("level-not-final");
      c.cutRegion("us");
      await clientAt(c, "us1")("PUT /v1/kv/app/unseen?w=node", 1);
      const job = await begin(eu, "app?all");
      c.heal();
      expect(await ended(c, "us1", job)).toMatchObject({ state: "done" });
      await expectKeys(c, c.names, ["unseen"]);
    },
    { nodes: nodesIn({ eu: 1, us: 1 }) },
  ));

it("a policy doesn't write a record again while a job deletes it, and continues after a cancellation", () =>
  withTenants(1, 3, async (c) => {
    const eu = clientAt(c, "eu1");
    await eu("PUT /v1/policies/app", { show: "max", settle: true });
    await c.kernel.sleep(1_000);
    c.cutRegion("ap");
    for (const [value, node] of ["us1", "ap1"].entries())
      for (const tenant of ["acme", "acme2"]) await clientAt(c, node)(`PUT /v1/kv/app/ticket/${tenant}/1`, value);
    // The sweep of a large tenant takes longer than the policy waits.
    const slow = c.names.map((node) => {
      const replica = c.replica(node);
      const scan = replica.scan.bind(replica);
      const delayed: typeof scan = (range, withMarks) =>
        c.kernel.sleep(range.withRemainders ? 30_000 : 0).then(() => scan(range, withMarks));
      return vi.spyOn(replica, "scan").mockImplementation(delayed);
    });
    const [job, cancelled] = [await begin(eu), await begin(eu, "app?prefix=ticket/acme2/")];
    c.heal();
    await c.kernel.sleep(20_000);
    expect((await eu("GET /v1/conflicts/summary")).json.open).toBe(2);
    await eu(cancelled.replace("GET", "DELETE"));
    for (const spy of slow) spy.mockRestore();
    expect(await ended(c, "us1", job)).toMatchObject({ state: "done" });
    await c.kernel.sleep(40_000);
    await expectKeys(c, c.names, OTHERS);
    expect((await eu("GET /v1/conflicts/summary")).json.open).toBe(0);
  }));
