import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { inCluster } from "../../cluster/control-plane/clusters.ts";
import type { SimCluster, SimClusterOptions } from "../cluster.ts";
import { acceptLosses } from "../emptied.ts";
import { foldersAt, founded, nodesIn, setHome } from "../homes.ts";
import { SHARDS_DIR } from "../observed.ts";
import { age } from "../past-runs.ts";
import { Phone, type PhoneOptions } from "../phone.ts";
import { del } from "./kit.ts";

// What a phone shows when its node can't tell the changes from a log.

const PAGES = Array.from({ length: 8 }, (_, at) => `dev-page-${at}` as const);

async function countInAllPages({ copy }: Phone): Promise<void> {
  for (const page of PAGES) await copy.at(page).edit((it) => it.e1?.increment());
  await copy.arrived();
}

it.each(["stays connected", "reconnects"])(
  "a phone that %s during a snapshot transfer always shows its edits once",
  (how) => {
    const run = async (c: SimCluster): Promise<void> => {
      await founded(c);
      let away = "us1";
      const request: SimCluster["request"] = (node, ...rest) =>
        node === away ? Promise.reject(new TypeError("no route")) : c.request(node, ...rest);
      let onChange: PhoneOptions["onChange"];
      const phone = new Phone({
        cluster: c,
        bucket: "b",
        nodes: ["eu1", "us1"],
        rng: seededRng(1),
        request,
        onChange: (copy) => onChange?.(copy),
      });
      phone.connect();
      await phone.load();
      await c.until(() => phone.copy.isLoaded, 10_000, "the copy has loaded");
      c.cutRegion("us");
      await countInAllPages(phone);
      // An edit that leaves no value changes no row in the transfer.
      await phone.copy.at("dev-status").set("mine");
      await phone.copy.arrived();
      phone.disconnect();
      await del(c, "eu1", "dev-status");
      away = "eu1";
      phone.connect();
      await c.kernel.sleep(20_000);
      const shown = new Set<string>();
      onChange = (copy) => shown.add(JSON.stringify(copy.entries().filter(([key]) => key !== "dev-status")));
      if (how === "reconnects") phone.disconnect();
      c.heal();
      const path = "/v1/kv/b/dev-page-1";
      while ((await c.request("us1", { method: "GET", path })).status !== 200) await c.kernel.sleep(20);
      if (how === "reconnects") phone.connect();
      await c.kernel.sleep(30_000);
      const once = PAGES.map((page) => [page, { e1: 1 }]);
      expect([...shown]).toEqual([JSON.stringify(once)]);
      expect(phone.copy.entries()).toEqual(once);
      phone.kill();
    };
    const config: SimClusterOptions["config"] = (usual) => ({
      ...usual,
      replication: { ...usual.replication, historyMs: 2_000 },
    });
    return inCluster(1, run, { nodes: nodesIn({ eu: 2, us: 1 }), config });
  },
);

it("a phone lists its edits if the only holder of an old shard has lost its disk", () => {
  const run = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await setHome(c, "home", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
    await age(c, { runs: 30 });
    const phone = new Phone({ cluster: c, bucket: "b", nodes: ["eu1"], rng: seededRng(1) });
    phone.connect();
    await phone.load();
    await countInAllPages(phone);
    await c.kernel.sleep(1_000);
    c.crash("eu1");
    for (const shard of foldersAt(c, "eu1")) c.member("eu1").node?.disk.empty(`${SHARDS_DIR}/${shard}`);
    c.start("eu1");
    const operator = acceptLosses(c);
    await c.kernel.sleep(30_000);
    operator.stop();
    expect([phone.copy.entries(), phone.copy.refused.map(({ key }) => key)]).toEqual([[], PAGES]);
    phone.kill();
  };
  return inCluster(1, run, { nodes: nodesIn({ eu: 1, us: 2 }) });
});
