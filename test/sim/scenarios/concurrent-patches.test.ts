import { isDeepStrictEqual } from "node:util";
import { expect, it } from "vitest";
import { POLICY_NAMES } from "../../../src/core/conflicts/policy-names.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { pick } from "../workload.ts";
import { del, everywhere, get, put } from "./kit.ts";

// Merge patches of one JSON value on both sides of a network partition (src/core/conflicts/concurrent-patches.ts).

const OLD = { phone: 1, city: "Oslo", tags: { a: 1 } };

async function patch(c: SimCluster, node: string, key: string, change: unknown): Promise<void> {
  const headers = { "content-type": "application/merge-patch+json" };
  const request = { method: "PATCH", path: `/v1/kv/b/${key}`, headers, body: JSON.stringify(change) };
  expect((await c.request(node, request)).status).toBe(200);
}

async function conflictOf(c: SimCluster, key: string): Promise<string | null> {
  return (await c.request("ap", { method: "GET", path: `/v1/kv/b/${key}` })).headers.get("starling-conflict");
}

/** Runs `writes` while no region reaches another. */
async function apart(c: SimCluster, writes: () => Promise<void>): Promise<void> {
  await c.converged();
  for (const region of c.regions) c.cutRegion(region);
  await writes();
  c.heal();
  await c.converged(30_000);
}

const inFounded = (run: (c: SimCluster) => Promise<void>): Promise<void> =>
  inCluster(1, async (c) => {
    await founded(c);
    await run(c);
  });

async function setPolicy(c: SimCluster, show: string): Promise<void> {
  const policy = { show, ...(show === "region-order" && { regions: ["eu", "us", "ap"] }) };
  expect((await sendJson(c, "eu", "PUT", "/v1/policies/b", policy)).status).toBe(200);
  await c.kernel.sleep(2_000);
}

it("patches of different members give all changes and no conflict, under every policy", () =>
  inFounded(async (c) => {
    await put(c, "eu", "k", OLD);
    await apart(c, async () => {
      await patch(c, "eu", "k", { phone: 2 });
      await patch(c, "eu", "k", { tags: { a: null }, seen: { eu: true } });
      await patch(c, "us", "k", { city: "Rome", tags: { b: 2 } });
      await patch(c, "ap", "k", { seen: { ap: true } });
    });
    const all = { phone: 2, city: "Rome", tags: { b: 2 }, seen: { eu: true, ap: true } };
    for (const policy of POLICY_NAMES) {
      await setPolicy(c, policy);
      expect([policy, await everywhere(c, "k"), await conflictOf(c, "k")]).toEqual([policy, [all, all, all], null]);
    }
    expect(await c.getJson("eu", "/v1/conflicts/summary")).toMatchObject({ open: 0 });
  }));

it("patches of one member conflict only there, and each choice keeps the other changes", () =>
  inFounded(async (c) => {
    await put(c, "eu", "k", OLD);
    await apart(c, async () => {
      await patch(c, "eu", "k", { phone: 2, city: "Rome" });
      await patch(c, "us", "k", { phone: 3, tags: null });
    });
    expect(await get(c, "ap", "k")).toEqual({ phone: 3, city: "Rome" });
    await setPolicy(c, "fww");
    expect(await get(c, "ap", "k")).toEqual({ phone: 2, city: "Rome" });
    const id = await conflictOf(c, "k");
    await sendJson(c, "ap", "POST", `/v1/conflicts/${id}/resolve`, { take: { region: "us" } });
    expect([await get(c, "ap", "k"), await conflictOf(c, "k")]).toEqual([{ phone: 3, city: "Rome" }, null]);
    expect((await sendJson(c, "ap", "POST", `/v1/conflicts/${id}/undo`, {})).status).toBe(200);
    expect(await get(c, "ap", "k")).toEqual({ phone: 2, city: "Rome" });
    expect(await conflictOf(c, "k")).not.toBeNull();
  }));

it("a patch and a PUT stay a conflict, and a patch beside a delete keeps the record", () =>
  inFounded(async (c) => {
    for (const key of ["put", "deleted"]) await put(c, "eu", key, OLD);
    await apart(c, async () => {
      for (const key of ["put", "deleted"]) await patch(c, "eu", key, { phone: 2 });
      await put(c, "us", "put", { ...OLD, city: "Rome" });
      await del(c, "us", "deleted");
    });
    expect(await get(c, "ap", "put")).toEqual({ ...OLD, city: "Rome" });
    expect(await conflictOf(c, "put")).not.toBeNull();
    expect(await get(c, "ap", "deleted")).toEqual({ ...OLD, phone: 2 });
  }));

it("patches that create the same field of a map give both changes", () =>
  inFounded(async (c) => {
    await apart(c, async () => {
      await patch(c, "eu", "k", { address: { city: "Rome" } });
      await patch(c, "us", "k", { address: { zip: 1 } });
    });
    expect([await get(c, "ap", "k"), await conflictOf(c, "k")]).toEqual([{ address: { city: "Rome", zip: 1 } }, null]);
  }));

it("merged patches stay merged through a restart and a move, and later patches merge again", () =>
  inFounded(async (c) => {
    await put(c, "eu", "k", OLD);
    await apart(c, async () => {
      await patch(c, "eu", "k", { phone: 2 });
      await patch(c, "us", "k", { city: "Rome" });
    });
    c.crash("eu");
    c.start("eu");
    await c.converged(30_000);
    await c.kernel.sleep(10_000);
    await setHome(c, "all", { buckets: [], regions: { eu: 1, us: 1, ap: 1 }, shards: 1 });
    await moved(c, "eu", "all");
    expect([await get(c, "eu", "k"), await conflictOf(c, "k")]).toEqual([{ ...OLD, phone: 2, city: "Rome" }, null]);
    c.cutRegion("eu");
    await patch(c, "eu", "k", { city: "Bern" });
    await patch(c, "us", "k", { phone: 3 });
    c.heal();
    await c.kernel.sleep(30_000);
    expect([await get(c, "ap", "k"), await conflictOf(c, "k")]).toEqual([{ ...OLD, phone: 3, city: "Bern" }, null]);
  }));

// ---- random patches, judged by their serial orders

type Json = unknown;
const isObject = (value: Json): value is Record<string, Json> => typeof value === "object" && value !== null;

/** RFC 7386, section 2. */
function patched(target: Json, change: Json): Json {
  if (!isObject(change)) return change;
  const result: Record<string, Json> = isObject(target) ? { ...target } : {};
  for (const [name, value] of Object.entries(change)) {
    if (value === null) delete result[name];
    else result[name] = patched(result[name], value);
  }
  return result;
}

function someObject(rng: Rng, leaves: readonly Json[], depth = 0): Json {
  const member = (): Json => (depth < 2 && rng.below(2) === 0 ? someObject(rng, leaves, depth + 1) : pick(leaves, rng));
  return Object.fromEntries(Array.from({ length: 1 + rng.below(2) }, () => [pick([..."abcde"], rng), member()]));
}

/** The results of all orders that keep the order of each node's patches. */
function serialResults(value: Json, queues: readonly (readonly Json[])[]): Json[] {
  if (queues.every((queue) => queue.length === 0)) return [value];
  return queues.flatMap(([next, ...rest], at) =>
    next === undefined ? [] : serialResults(patched(value, next), queues.with(at, rest)),
  );
}

it.each(seedsFor("concurrent patches", { gate: 1, all: 4 }))(
  "random patches end as in order if all their orders agree: seed %i",
  (seed) =>
    inFounded(async (c) => {
      const rng = seededRng(seed);
      const trials = Array.from({ length: 300 }, (_, at) => ({
        key: `k${at}`,
        start: someObject(rng, [1, 2]),
        queues: c.names.map(() => Array.from({ length: rng.below(3) }, () => someObject(rng, [1, 2, 3, null]))),
      }));
      for (const { key, start } of trials) await put(c, "eu", key, start);
      await apart(c, async () => {
        for (const { key, queues } of trials)
          for (const [at, node] of c.names.entries())
            for (const one of queues[at] ?? []) await patch(c, node, key, one);
      });
      let compared = 0;
      for (const { key, start, queues } of trials) {
        const [first, ...others] = serialResults(start, queues);
        if (!others.every((other) => isDeepStrictEqual(other, first))) continue;
        compared += others.length > 0 ? 1 : 0;
        expect(await everywhere(c, key), JSON.stringify({ start, queues })).toEqual([first, first, first]);
      }
      expect(compared).toBeGreaterThan(50);
    }),
);
