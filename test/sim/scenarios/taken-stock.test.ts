import { describe, expect, it } from "vitest";
import { type ExplainResponse, showExplanation } from "../../../src/cli/conflicts/conflict-commands.ts";
import { Output } from "../../../src/cli/output/output.ts";
import { SimCluster } from "../cluster.ts";
import { allReady, del, everywhere, get, json, ops, said } from "./kit.ts";

// The delete of a counter with bounds wins over concurrent changes, and the conflict journal says what it took.

const open = (value: number) => ({ op: "bound", value, min: 0 });
const add = (by: number) => ({ op: "increment", by });
const inField = (field: string, op: object) => ({ op: "update", field, ops: [op] });
const because = (reason: string) => ({ "starling-reason": reason });

async function write(c: SimCluster, node: string, list: object[], headers = {}): Promise<void> {
  expect(await said(await ops(c, node, "k", list, "", headers))).toMatch(/^200 /);
}

async function remove(c: SimCluster, node: string, headers = {}): Promise<void> {
  expect(await said(await del(c, node, "k", { ...because("discontinued"), ...headers }))).toMatch(/^20/);
}

async function contextAt(c: SimCluster, node: string): Promise<Record<string, string>> {
  const { headers } = await c.request(node, { method: "GET", path: "/v1/kv/b/k" });
  return { "starling-context": headers.get("starling-context") ?? "" };
}

const explain = (c: SimCluster, node: string) => c.getJson(node, "/v1/explain/b/k") as Promise<ExplainResponse>;

/** The amounts in a node's journal, the oldest first. */
async function amountsAt(c: SimCluster, node: string): Promise<unknown[]> {
  return (await explain(c, node)).journal.map(({ taken }) => taken?.amount).reverse();
}

const amountsEverywhere = (c: SimCluster) => Promise.all(["eu", "us", "ap"].map((node) => amountsAt(c, node)));

function printed(response: ExplainResponse): string {
  let text = "";
  showExplanation(new Output({ json: false, out: { write: (line) => (text += line) } }), response);
  return text;
}

/** Heals the partition, and waits until the tombstones are collected. */
async function heal(c: SimCluster): Promise<void> {
  c.heal();
  await c.converged(30_000);
  await c.kernel.sleep(90_000);
}

function scenario(name: string, run: (c: SimCluster) => Promise<void>): void {
  it(name, async () => {
    const c = new SimCluster({ seed: 41 });
    await c.kernel.run(async () => {
      await allReady(c);
      await run(c);
    });
  });
}

/** A counter at 19, of which `us` holds a share. */
async function shared(c: SimCluster, at = (op: object) => op): Promise<void> {
  await write(c, "eu", [at(open(20))]);
  await c.converged();
  await write(c, "us", [at(add(-1))]);
  await c.converged();
}

describe("the delete of a counter with bounds", () => {
  scenario("reports a concurrent sale in both orders of arrival, and can't be undone", async (c) => {
    const at = (op: object) => inField("stock", op);
    await shared(c, at);
    c.cutRegion("us");
    await write(c, "us", [at(add(-2))], because("order 7"));
    await remove(c, "eu");
    expect(await amountsEverywhere(c)).toEqual([[], [], []]);
    await heal(c);
    expect(await everywhere(c, "k")).toEqual([404, 404, 404]);
    const id = (await explain(c, "eu")).journal[0]?.before;
    for (const node of c.names) {
      const response = await explain(c, node);
      const changes = [{ node: "us", region: "us", author: expect.any(String), reason: "order 7" }];
      const record = {
        event: "taken",
        by: { reason: "discontinued" },
        taken: { path: ["stock"], amount: -2, seen: 19, changes },
      };
      expect(response.journal).toMatchObject([{ ...record, before: id, id: null }]);
      expect(printed(response)).toMatch(
        /taken with the delete by \S+: discontinued; it saw stock at 19, and missed changes of -2 in total, last by \S+ through us\n/,
      );
      expect(await c.getJson(node, `/v1/conflicts/${id}/settled`)).toMatchObject({ ...record, key: "k", kept: false });
      for (const query of ["", "?dryRun"]) {
        const undo = { method: "POST", path: `/v1/conflicts/${id}/undo${query}`, headers: json, body: "{}" };
        expect(await said(await c.request(node, undo))).toMatch(/^409 .*not-kept.*can't be undone/);
      }
      expect(await c.getJson(node, "/v1/conflicts/summary")).toMatchObject({ open: 0 });
    }
    const simulate = { method: "POST", path: "/v1/policies/b/simulate", headers: json, body: '{"show":"max"}' };
    expect(await (await c.request("eu", simulate)).json()).toMatchObject({ past: { conflicts: 0, unknown: 0 } });
  });

  scenario("reports running totals, also of changes that cancel each other out", async (c) => {
    await shared(c);
    c.cutRegion("us");
    for (const by of [-2, 2]) await write(c, "us", [add(by)]);
    await remove(c, "eu");
    await heal(c);
    expect([await amountsAt(c, "eu"), await amountsAt(c, "us")]).toEqual([[-2, 0], [0]]);
  });

  scenario("reports a delivery to a new share, and leaves a counter that was created again alone", async (c) => {
    await write(c, "eu", [open(20)]);
    await c.converged();
    c.cutRegion("us");
    await write(c, "us", [add(5)]);
    await remove(c, "eu");
    await write(c, "eu", [open(3)]);
    await heal(c);
    await write(c, "eu", [add(-1)]);
    await c.converged();
    expect(await everywhere(c, "k")).toEqual([2, 2, 2]);
    expect(await amountsEverywhere(c)).toEqual([[5], [5], [5]]);
    expect(printed(await explain(c, "ap"))).toContain("it saw the counter at 20, and missed changes of +5 in total");
  });

  scenario("reports a sale that its node had, but its context lacks", async (c) => {
    await shared(c);
    const context = await contextAt(c, "eu");
    await write(c, "eu", [add(-4)]);
    await remove(c, "eu", context);
    await heal(c);
    expect(await get(c, "eu", "k")).toBe(404);
    expect(await amountsEverywhere(c)).toEqual([[-4], [-4], [-4]]);
  });

  scenario("ends with a total of zero if its context has a sale that its node lacks", async (c) => {
    await shared(c);
    c.cutRegion("us");
    await write(c, "us", [add(-2)]);
    await remove(c, "eu", await contextAt(c, "us"));
    await heal(c);
    expect([await amountsAt(c, "eu"), await amountsAt(c, "us")]).toEqual([[2, 0], []]);
  });

  scenario("doesn't report a transfer between shares as a change", async (c) => {
    await write(c, "us", [open(20)]);
    await c.converged();
    c.cutRegion("eu");
    await remove(c, "eu");
    await write(c, "ap", [add(-1)]);
    await heal(c);
    expect(await amountsEverywhere(c)).toEqual([[-1], [-1], [-1]]);
    expect((await explain(c, "us")).journal[0]?.taken?.changes).toMatchObject([{ node: "ap" }]);
  });

  scenario("reports nothing if it saw everything, also of two counters that one request created", async (c) => {
    await write(c, "eu", [inField("a", open(20)), inField("b", open(5))]);
    await c.converged();
    await write(c, "us", [inField("a", add(-1))]);
    await c.converged();
    await remove(c, "eu", await contextAt(c, "eu"));
    await heal(c);
    expect(await amountsEverywhere(c)).toEqual([[], [], []]);
  });
});
