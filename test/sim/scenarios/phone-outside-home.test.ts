import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { Phone } from "../phone.ts";
import { del, get, ops } from "./kit.ts";

// A phone asks only ap1, which passes its batches to the holders in eu and us.

const KEY = "dev-page-1";

/** One holder takes an edit behind a partition, and its response is lost. The other one has deleted the record, and so refuses the edit. */
async function story(body: (c: SimCluster, phone: Phone) => Promise<void>): Promise<void> {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "home", { buckets: ["b"], regions: { eu: "all", us: "all" }, shards: 1 });
    await ops(c, "us1", KEY, [{ op: "update", field: "e1", ops: [{ op: "increment" }] }], "?w=all");
    let isAnswered = false;
    const onBatch = (_: string, answer: string | null): void => {
      if (answer === null || isAnswered) return;
      isAnswered = true;
      phone.disconnect();
    };
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["ap1"], rng: seededRng(1), onBatch });
    phone.connect();
    await phone.load();
    await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
    c.cutRegion("us");
    await c.kernel.sleep(30_000);
    await del(c, "us1", KEY);
    [phone.isDeaf, phone.lostPercent] = [true, 100];
    await phone.copy.at(KEY).edit((it) => it.e2?.increment(), { onlyIf: "present" });
    await c.until(() => isAnswered, 10_000, "eu has taken the edit");
    c.heal();
    c.cutRegion("eu");
    await c.kernel.sleep(30_000);
    [phone.isDeaf, phone.lostPercent] = [false, 0];
    phone.connect();
    await body(c, phone);
    c.heal();
    await c.kernel.sleep(60_000);
    expect([phone.copy.unsent, phone.copy.refused, await get(c, "us1", KEY)]).toEqual([[], [], { e2: 1 }]);
    phone.kill();
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
}

it("a holder's refusal doesn't count while the one that may have taken the batch is away", () =>
  story(async (c, { copy }) => {
    await c.kernel.sleep(15_000);
    expect([copy.unsent.length, copy.refused]).toEqual([1, []]);
  }));

it("if that holder stays away, the edit's outcome is unknown", () =>
  story(async (c, { copy }) => {
    await c.kernel.sleep(120_000);
    expect(copy.refused.map(({ slug }) => slug)).toEqual(["outcome-unknown"]);
  }));

it("the terms of an offline edit reach the holder", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "home", { buckets: ["b"], regions: { eu: "all" }, shards: 1 });
    await ops(c, "eu1", KEY, [{ op: "assign", value: "newer" }]);
    const items = [{ action: "delete", bucket: "b", key: KEY, edit: { id: 1, n: 1 }, offline: { revision: "older" } }];
    const edits = { device: "phone", marks: {} };
    const answer = await sendJson(c, "ap1", "POST", "/v1/batch?atomic", { seen: "", edits, items });
    expect(await answer.text()).toContain("the record has changed since");
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, ap: 1 }) });
});

it("a reset takes a moved sum and leaves a later increment, also if the holder has restarted", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "home", { buckets: ["h-"], regions: { eu: "all" }, shards: 1 });
    await ops(c, "ap1", "dev-title", [{ op: "increment", by: 10 }], "?w=all");
    await moved(c, "eu1", "home");
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["ap1"], rng: seededRng(1) });
    phone.connect();
    await phone.load();
    await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
    phone.disconnect();
    await phone.copy.at("dev-title").edit((it) => it.reset());
    await c.stop("eu1");
    c.start("eu1");
    await c.kernel.sleep(20_000);
    await ops(c, "eu1", "dev-title", [{ op: "increment" }]);
    phone.connect();
    await phone.copy.arrived();
    expect(await get(c, "ap1", "dev-title")).toBe(1);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, ap: 1 }) });
});

it("a removal of a value that only an absent holder has is accepted, and takes effect when that holder returns", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "home", { buckets: ["b"], regions: { eu: "all", us: "all" }, shards: 1 });
    const add = (tag: string) => [{ op: "update", field: "tags", ops: [{ op: "add", elements: [tag] }] }];
    await ops(c, "eu1", KEY, add("ada"), "?w=all");
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1", "ap1"], rng: seededRng(1) });
    phone.connect();
    await phone.load();
    await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
    c.cutRegion("eu");
    await ops(c, "eu1", KEY, add("eve"));
    await c.kernel.sleep(2_000);
    phone.disconnect();
    c.crash("eu1");
    await c.kernel.sleep(30_000);
    phone.connect();
    await phone.copy.at(KEY).edit((it) => it.tags.remove("eve"));
    await phone.copy.arrived();
    c.heal();
    c.start("eu1");
    await c.kernel.sleep(30_000);
    for (const node of ["eu1", "us1"]) expect(await get(c, node, KEY)).toEqual({ tags: ["ada"] });
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1, ap: 1 }) });
});
