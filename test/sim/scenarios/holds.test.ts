import { describe, expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import { SimCluster } from "../cluster.ts";
import type { ClientResponse } from "../http.ts";
import { allReady, del, everywhere, get, json, ops, put } from "./kit.ts";

// A hold takes places from a counter with bounds for a while. They come back once, whatever happens meanwhile, or they are sold.

const open = (value: number, more: object = {}) => ({ op: "bound", value, min: 0, ...more });
type Headers = Readonly<Record<string, string>>;

async function ask(c: SimCluster, node: string, name: string, body: object, query = "", headers: Headers = {}) {
  const path = `/v1/holds/b/${name}${query}`;
  const init = { method: "POST", path, headers: { ...json, ...headers }, body: JSON.stringify(body) };
  return slugOf(await c.request(node, init));
}

async function slugOf(response: ClientResponse): Promise<string | number> {
  return response.status < 300 ? response.status : ((await response.json()) as { type: string }).type;
}

const hold = (c: SimCluster, node: string, name: string, by = 1, ttl = "20s", headers: Headers = {}) =>
  ask(c, node, name, { op: "take", counter: { bucket: "b", key: "seats" }, by }, `?ttl=${ttl}`, headers);
const keep = (c: SimCluster, node: string, name: string) => ask(c, node, name, { op: "keep" });
const giveBack = (c: SimCluster, node: string, name: string) => ask(c, node, name, { op: "giveBack" });

/** So long after its start all have heard of a node, but not what others wrote since. */
const HEARD_MS = 1_500;

/** All nodes run, and share a counter. */
async function opened(c: SimCluster, value: number, more: object = {}): Promise<void> {
  await allReady(c);
  await ops(c, "eu", "seats", [open(value, more)], "?w=all");
  await c.converged();
  await c.kernel.sleep(3_000);
}

/** How many are sold until one is refused everywhere. */
async function sellOut(c: SimCluster): Promise<number> {
  let sold = 0;
  for (const node of c.names) while ((await ops(c, node, "seats", [{ op: "take" }])).status === 200) sold += 1;
  return sold;
}

async function settled(c: SimCluster, seats: number, withinMs = 30_000): Promise<void> {
  const untilMs = c.kernel.nowMs + withinMs;
  while (c.kernel.nowMs < untilMs && (await everywhere(c, "seats")).some((value) => value !== seats))
    await c.kernel.sleep(1_000);
  await c.converged();
  expect(await everywhere(c, "seats")).toEqual(c.names.map(() => seats));
}

function scenario(seed: number, run: (c: SimCluster) => Promise<void>): () => Promise<void> {
  return async () => {
    const cluster = new SimCluster({ seed });
    await cluster.kernel.run(() => run(cluster));
  };
}

describe("a hold", () => {
  it(
    "gives back at its end what it took, or earlier, or never where it was kept",
    scenario(41, async (c) => {
      await opened(c, 10, { max: 10 });
      for (const name of ["ended", "returned", "kept"]) expect(await hold(c, "us", name, 2)).toBe(200);
      expect(await hold(c, "us", "ended", 2)).toBe("key-in-use");
      expect(await hold(c, "us", "many", 5)).toBe("out-of-bounds");
      await c.converged();
      expect(await get(c, "eu", "kept")).toMatchObject({ state: "held", by: 2 });
      // What is held may come back: nobody may fill its place.
      expect(await slugOf(await ops(c, "eu", "seats", [{ op: "giveBack" }]))).toBe("out-of-bounds");
      expect([await keep(c, "ap", "kept"), await keep(c, "eu", "kept")]).toEqual([200, 200]);
      expect([await giveBack(c, "eu", "returned"), await giveBack(c, "eu", "returned")]).toEqual([204, 204]);
      await settled(c, 6);
      await c.kernel.sleep(20_000);
      await settled(c, 8);
      expect([await keep(c, "us", "ended"), await keep(c, "us", "returned")]).toEqual(["hold-ended", "hold-ended"]);
      expect([await keep(c, "us", "kept"), await giveBack(c, "us", "kept")]).toEqual([200, "hold-kept"]);
      await c.kernel.sleep(5_000);
      expect(await slugOf(await ops(c, "eu", "seats", [{ op: "giveBack", by: 2 }]))).toBe(200);
      await c.converged();
      expect(await sellOut(c)).toBe(10);
    }),
  );

  it(
    "is nothing that another write can make, replace or delete",
    scenario(42, async (c) => {
      await opened(c, 3);
      await hold(c, "us", "ann", 2);
      const type = "application/vnd.starling.hold+json";
      const value = await get(c, "us", "ann");
      expect(await slugOf(await put(c, "us", "forged", value, "?ttl=5s", { "content-type": type }))).toBe(
        "bad-content-type",
      );
      expect(await slugOf(await put(c, "us", "ann", "mine"))).toBe("holds-places");
      expect(await slugOf(await del(c, "us", "ann"))).toBe("holds-places");
      const patch = {
        method: "PATCH",
        path: "/v1/kv/b/ann",
        headers: { "content-type": "application/merge-patch+json" },
      };
      expect(await slugOf(await c.request("us", { ...patch, body: '{"by":100}' }))).toBe("holds-places");
      expect(await ask(c, "us", "bob", { op: "take", counter: { bucket: "b", key: "none" } }, "?ttl=5s")).toBe(
        "no-bounds",
      );
      expect(await ask(c, "us", "bob", { op: "take", counter: { bucket: "b", key: "seats" } })).toBe("bad-ttl");
      expect(await hold(c, "us", "bob", -1)).toBe("bad-hold");
      // Who deletes many records passes over it, and what comes from an export holds nothing.
      const deletion = await c.request("us", { method: "DELETE", path: "/v1/kv/b?prefix=ann" });
      await c.kernel.sleep(1_000);
      const done = await c.getJson("us", deletion.headers.get("location") ?? "");
      expect(done).toMatchObject({ state: "done", progress: { done: 0 } });
      const lines = await (await c.request("us", { method: "GET", path: "/v1/export?bucket=b&prefix=ann" })).text();
      const copy = { method: "POST", path: "/v1/import", headers: { "content-type": "application/x-ndjson" } };
      const imported = await c.request("us", { ...copy, body: lines.replace('"key":"ann"', '"key":"copy"') });
      expect(await imported.json()).toMatchObject({ written: 1, refused: 0 });
      await c.kernel.sleep(20_000);
      await settled(c, 3);
    }),
  );
});

describe("what a hold took comes back once", () => {
  it(
    "though its node was away at its end, both sides of a cut end it when that is back, and one of them is killed",
    scenario(43, async (c) => {
      await opened(c, 12);
      for (let i = 0; i < 9; i++) expect(await hold(c, "eu", `hold-${i}`)).toBe(200);
      await c.converged();
      c.crash("eu");
      // By then it is each node's turn.
      await c.kernel.sleep(240_000);
      expect([await get(c, "us", "seats"), await get(c, "ap", "seats")]).toEqual([3, 3]);
      c.kernel.cut("us", "ap");
      c.start("eu");
      await c.until(() => c.member("eu").running !== null, 20_000, "eu is back");
      await c.kernel.sleep(HEARD_MS);
      c.kernel.cut("us", "eu");
      await c.kernel.sleep(10_000);
      expect([await get(c, "us", "seats"), await get(c, "ap", "seats")]).toEqual([12, 12]);
      c.crash("us");
      c.heal();
      c.start("us");
      await c.until(() => c.member("us").running !== null, 20_000, "us is back");
      await settled(c, 12);
      await c.kernel.sleep(5_000);
      expect(await sellOut(c)).toBe(12);
    }),
  );

  it(
    "where its request was repeated at another node in a cut",
    scenario(44, async (c) => {
      await opened(c, 12);
      c.cutRegion("eu");
      const name = { "idempotency-key": "cart-17" };
      for (const node of ["eu", "us"]) expect(await hold(c, node, "cart", 2, "20s", name)).toBe(200);
      await c.kernel.sleep(60_000);
      c.heal();
      await settled(c, 12);
      expect(await sellOut(c)).toBe(12);
    }),
  );

  it.each([
    ["left in peace", "decommission"],
    ["was removed by force", "remove?evenAlive"],
  ])("though its node %s", async (_, how) => {
    const c = new SimCluster({ seed: 48, nodes: ["ap", "eu", "me", "us"].map((name) => ({ name, region: name })) });
    await c.kernel.run(async () => {
      await opened(c, 12);
      await c.kernel.sleep(20_000);
      expect([await hold(c, "ap", "cart", 2, "5m"), await hold(c, "ap", "kept", 1, "5m")]).toEqual([200, 200]);
      await c.converged();
      if (how !== "decommission") c.crash("ap", "machine");
      const path = `/cluster/nodes/ap/${how}`;
      const answer = await c.request("eu", { method: "POST", path, headers: json, body: '{"cluster":"test"}' });
      expect(answer.status).toBeLessThan(300);
      await c.until(() => !c.isAlive("ap"), 200_000, "ap has left");
      c.member("ap").hasLeft = true;
      expect(await keep(c, "us", "kept")).toBe(200);
      await settled(c, 11, 400_000);
    });
  });

  it(
    "and never to a counter that was begun at its key after it was deleted",
    scenario(45, async (c) => {
      await opened(c, 12);
      await hold(c, "us", "cart", 4);
      await c.converged();
      await del(c, "eu", "seats");
      await c.converged();
      expect(await giveBack(c, "eu", "cart")).toBe("no-bounds");
      await ops(c, "eu", "seats", [open(5)], "?w=all");
      expect(await giveBack(c, "eu", "cart")).toBe("no-bounds");
      await c.kernel.sleep(30_000);
      expect(await get(c, "eu", "cart")).toBe(404);
      expect(await c.getJson("eu", "/v1/kv")).toEqual({ buckets: [{ bucket: "b", records: 1 }] });
      await settled(c, 5);
      expect(await sellOut(c)).toBe(5);
    }),
  );
});

describe("a hold that one side of a cut keeps", () => {
  it(
    "stays kept, though the other side gave it back: nobody sold that meanwhile",
    scenario(46, async (c) => {
      await opened(c, 4);
      for (const name of ["one", "other"]) expect(await hold(c, "eu", name, 2)).toBe(200);
      await c.converged();
      c.cutRegion("ap");
      expect([await giveBack(c, "eu", "one"), await keep(c, "ap", "one")]).toEqual([204, 200]);
      expect([await giveBack(c, "ap", "other"), await keep(c, "eu", "other")]).toEqual([204, 200]);
      expect([await get(c, "eu", "seats"), await get(c, "ap", "seats")]).toEqual([2, 2]);
      expect(await sellOut(c)).toBe(0);
      c.heal();
      await settled(c, 0);
      expect(await sellOut(c)).toBe(0);
      for (const name of ["one", "other"]) expect(await get(c, "us", name)).toMatchObject({ state: "kept" });
    }),
  );

  it(
    "stays kept, though its clock was an hour behind and the time was over",
    scenario(47, async (c) => {
      await opened(c, 12);
      await hold(c, "eu", "cart", 4);
      await c.converged();
      c.cutRegion("ap");
      c.member("ap").node?.clock.jump(-3_600_000);
      await c.kernel.sleep(60_000);
      expect([await keep(c, "us", "cart"), await keep(c, "ap", "cart")]).toEqual(["hold-ended", 200]);
      c.heal();
      await settled(c, 8);
      expect(await sellOut(c)).toBe(8);
    }),
  );
});

it.each(seedsFor("holds", { gate: 2, all: 4 }))(
  "many who hold, keep, give back, abandon and take at three regions, through cuts and kills, never get more than there is (seed %i)",
  async (seed) => {
    const c = new SimCluster({ seed });
    await c.kernel.run(async () => {
      await opened(c, 40);
      const rng = seededRng(seed);
      let sold = 0;
      const customer = async (name: string): Promise<void> => {
        for (let i = 0; i < 12; i++) {
          await c.kernel.sleep(rng.below(8_000));
          const [node, by] = [c.names[rng.below(3)] ?? "", 1 + rng.below(3)];
          // One whose answer gets lost is asked for again, at any node: as clients do.
          const sure = async (send: (at: string) => Promise<string | number>): Promise<string | number> => {
            for (let at = node; ; at = c.names[rng.below(3)] ?? "") {
              const answer = await Promise.race([send(at).catch(() => 0), c.kernel.sleep(10_000).then(() => 0)]);
              if (answer !== 0 && !PASSING.has(answer)) return answer;
              await c.kernel.sleep(500);
            }
          };
          const [cart, plan] = [`${name}-${i}`, rng.below(4)];
          const key = { "idempotency-key": cart };
          if (plan === 0) {
            const taken = await sure(async (at) => slugOf(await ops(c, at, "seats", [{ op: "take", by }], "", key)));
            if (taken === 200) sold += by;
            continue;
          }
          if ((await sure((at) => hold(c, at, cart, by, "15s", key))) !== 200) continue;
          await c.kernel.sleep(rng.below(12_000));
          if (plan === 1 && (await sure((at) => keep(c, at, cart))) === 200) sold += by;
          if (plan === 2) await sure((at) => giveBack(c, at, cart));
        }
      };
      const trouble = async (): Promise<void> => {
        for (let i = 0; i < 4; i++) {
          const node = c.names[rng.below(3)] ?? "";
          await c.kernel.sleep(rng.below(10_000));
          c.cutRegion(node);
          await c.kernel.sleep(rng.below(15_000));
          c.heal();
          c.crash(node);
          c.start(node);
        }
      };
      await Promise.all([trouble(), ...["ann", "bob", "eve", "joe", "kim"].map(customer)]);
      await c.until(() => c.names.every((node) => c.member(node).running !== null), 20_000, "all are back");
      await settled(c, 40 - sold, 90_000);
      await c.kernel.sleep(5_000);
      expect([sold <= 40, sold + (await sellOut(c))]).toEqual([true, 40]);
    });
  },
);

/** Answers that say to ask again. */
const PASSING: ReadonlySet<string | number> = new Set(["catching-up", "in-progress", "overloaded", "level-not-met"]);

describe("a node that lacks a hold", () => {
  it(
    "waits for it before it gives it back",
    scenario(61, async (c) => {
      await opened(c, 30);
      for (const _ of [1, 2]) {
        expect([await hold(c, "eu", "ann", 2, "1h"), await giveBack(c, "ap", "ann")]).toEqual([200, 204]);
        await settled(c, 30);
      }
      expect(await giveBack(c, "ap", "never")).toBe(204);
    }),
  );

  it(
    "refuses to give it back in a cut, unless it has seen the hold end",
    scenario(62, async (c) => {
      await opened(c, 30);
      await hold(c, "us", "returned", 1, "1h");
      await hold(c, "us", "expired", 1, "5s");
      c.cutRegion("eu");
      await hold(c, "eu", "ann", 2, "1h");
      await c.kernel.sleep(10_000);
      expect(await giveBack(c, "us", "ann")).toBe("catching-up");
      for (const name of ["returned", "returned", "expired"]) expect(await giveBack(c, "us", name)).toBe(204);
    }),
  );
});

it(
  "a repeated giveBack leaves a newer hold at its key, at any node, and may have the name of its take",
  scenario(63, async (c) => {
    await opened(c, 30);
    const cancel = (node: string, name: string) =>
      ask(c, node, "ann", { op: "giveBack" }, "", { "idempotency-key": name });
    await hold(c, "us", "ann", 2, "1h", { "idempotency-key": "first" });
    expect([await cancel("us", "first"), await cancel("us", "idle")]).toEqual([204, 204]);
    await hold(c, "us", "ann", 5, "1h");
    await c.converged();
    for (const node of ["us", "eu"]) for (const name of ["first", "idle"]) expect(await cancel(node, name)).toBe(200);
    await settled(c, 25);
  }),
);
