import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import { forEachSeed, nameSeeds, seedsFor } from "../../seed.ts";
import type { SimCluster } from "../cluster.ts";
import { founded, nodesIn, sendJson, setHome } from "../homes.ts";
import { moved } from "../moves.ts";
import { Phone } from "../phone.ts";
import { compareTwins } from "../twins.ts";

/** Each of these compares enough records. After a change, check the planted bug `edit-dated-at-arrival`. */
const REGRESSION_SEEDS = [1, 2, 3];
// More of them: DEVICE_SEEDS=1000 npx vitest run test/sim/scenarios/device-as-region.test.ts
const SEEDS = seedsFor("device as region", {
  regression: REGRESSION_SEEDS,
  gate: 4,
  all: 10,
  campaign: process.env.DEVICE_SEEDS,
});

it(`edits on a device merge as those of a region behind a cut, or are refused (${nameSeeds(SEEDS)})`, {
  timeout: 240_000 + SEEDS.length * 10_000,
}, async () => {
  const wrong: string[] = [];
  let [compared, refused] = [0, 0];
  await forEachSeed(SEEDS, async (seed) => {
    const outcome = await compareTwins(seed);
    wrong.push(...outcome.wrong.map((text) => `seed ${seed}, ${outcome.about}: ${text}`));
    compared += outcome.compared;
    refused += outcome.refused;
    if (REGRESSION_SEEDS.includes(seed)) expect(outcome.compared).toBeGreaterThan(3);
  });
  if (process.env.DEVICE_SEEDS) process.stdout.write(`${compared} records compared, ${refused} edits refused\n`);
  expect(wrong.length, wrong.slice(0, 10).join("\n\n")).toBe(0);
});

it.each([
  ["under json-merge, a value that follows the device's delete knows nothing earlier", 357],
  ["a lost answer doesn't make the queue wait anew for a node that is away", 808],
  ["after a lost answer and a move, no removal misses the device's own values", 15],
  ["no removal misses what a node that is away has taken without an answer", 25],
  ["json-merge keeps the fields of both writers after a move", 339774],
  ["json-merge keeps the fields of both writers after a move away and back", 915],
  ["json-merge keeps the fields of both writers after a restore", 1374],
  ["json-merge keeps the fields of both writers at a node that is missing what the device saw", 586617],
  ["under json-merge, a move doesn't change what a recreated record's value has seen", 90672],
  ["a node that is missing the value that the device saw doesn't settle for the value before that one", 201225],
])("%s", { timeout: 120_000 }, async (_, seed) => {
  expect((await compareTwins(seed)).wrong).toEqual([]);
});

it("json-merge keeps a device's field, and one that changed after the move of a value that was written once", async () => {
  const run = async (c: SimCluster) => {
    await founded(c);
    await sendJson(c, "eu1", "PUT", "/v1/policies/b", { show: "json-merge" });
    await setHome(c, "us", { buckets: ["us-"], regions: { us: 1 }, shards: 1 });
    await sendJson(c, "eu1", "PUT", "/v1/kv/b/dev-status", { title: "old", note: "old" });
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(1) });
    await phone.load();
    const form = phone.copy.at("dev-status");
    phone.connect();
    await c.until(() => form.now !== undefined && phone.copy.status === "live", 60_000, "the value on the device");
    phone.disconnect();
    await form.set({ title: "ada", note: "old" } as never);
    await moved(c, "eu1", "us");
    await sendJson(c, "eu1", "PUT", "/v1/kv/b/dev-status", { title: "old", note: "bob" });
    phone.connect();
    await c.until(() => phone.copy.status === "live" && phone.copy.unsent.length === 0, 120_000, "all is sent");
    await c.kernel.sleep(5_000);
    expect(form.now).toEqual({ title: "ada", note: "bob" });
    phone.kill();
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1 }) });
});

// Bob writes 50. Ada's 90 arrives first and is settled; her last value follows in a later batch.
it.each([
  { last: "10", isAnswerLost: false },
  { last: "10", isAnswerLost: true },
  { last: "95", isAnswerLost: false },
])("under max --settle, an edit replaces the device's earlier value that has won a conflict: %j", async (expected) => {
  const run = async (c: SimCluster) => {
    await founded(c);
    await sendJson(c, "eu1", "PUT", "/v1/policies/b", { show: "max", settle: true });
    let batches = 0;
    const request: SimCluster["request"] = async (node, asked, options) => {
      if (asked.body && ++batches === 2) await c.kernel.sleep(8_000);
      const response = await c.request(node, asked, options);
      if (asked.body && batches === 1 && expected.isAnswerLost) throw new TypeError("the answer was lost");
      return response;
    };
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(1), request });
    await phone.load();
    const [score, count] = [phone.copy.at("dev-status"), phone.copy.at("dev-title")];
    await score.set("90");
    await count.edit((it) => it.increment(1));
    // A reset begins a new batch.
    await count.edit((it) => it.reset());
    await score.set(expected.last);
    await sendJson(c, "eu1", "PUT", "/v1/kv/b/dev-status", "50");
    phone.connect();
    await c.until(() => phone.copy.status === "live" && phone.copy.unsent.length === 0, 120_000, "all is sent");
    await c.kernel.sleep(5_000);
    expect([score.now, phone.copy.refused.map(({ slug }) => slug)]).toEqual([expected.last, []]);
    phone.kill();
  };
  await inCluster(1, run, { nodes: nodesIn({ eu: 1 }) });
});

it.each(["set", "delete"])(
  "under max --settle, a %s that saw a conflict takes its winner, although the conflict was settled since",
  async (verb) => {
    const run = async (c: SimCluster) => {
      await founded(c);
      const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(1) });
      c.cutRegion("us");
      await sendJson(c, "eu1", "PUT", "/v1/kv/b/dev-status", "50");
      await sendJson(c, "us1", "PUT", "/v1/kv/b/dev-status", "30");
      c.heal();
      await c.converged();
      await phone.load();
      const score = phone.copy.at("dev-status");
      phone.connect();
      await c.until(() => score.siblings.length === 1, 60_000, "the conflict on the device");
      phone.disconnect();
      await (verb === "set" ? score.set("20") : score.delete());
      await sendJson(c, "eu1", "PUT", "/v1/policies/b", { show: "max", settle: true });
      await c.kernel.sleep(30_000);
      phone.connect();
      await c.until(() => phone.copy.status === "live" && phone.copy.unsent.length === 0, 120_000, "all is sent");
      await c.kernel.sleep(10_000);
      expect([score.now, phone.copy.refused]).toEqual([verb === "set" ? "20" : undefined, []]);
      phone.kill();
    };
    await inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 1 }) });
  },
);
