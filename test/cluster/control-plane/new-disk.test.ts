import { expect, it } from "vitest";
import { makeConfig } from "../../../src/runtime/config/config.ts";
import { resolveSettings } from "../../../src/runtime/config/resolve.ts";
import type { Config } from "../../../src/runtime/config/types.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, setHome, settled } from "../../sim/homes.ts";
import { clientAt, puts } from "../placement/records-kit.ts";
import { get, inCluster, planeOf, put, startOne } from "./clusters.ts";

// Nodes of `cluster.owners`, started as a settings file starts them when nothing on the disk tells of a past.

const SETTINGS = `cluster = { id = "c", salt = "${"0".repeat(32)}", owners = ["n1/local", "n2/local"] }`;

function asConfigured(isDev: boolean): (config: Config) => Config {
  const file = { path: "starling.toml", text: `${SETTINGS}\ndev = { enabled = ${isDev} }` };
  const { values } = resolveSettings({ file, environment: new Map(), flags: new Map() });
  const { start } = makeConfig(values, null).cluster;
  return (config) => ({ ...config, dev: isDev, cluster: { ...config.cluster, start } });
}

async function expectNoWrite(cluster: SimCluster, name: string): Promise<void> {
  const ask = clientAt(cluster, name);
  const answers = [
    await ask("PUT /v1/kv/b/k", 1),
    await ask("DELETE /v1/kv/b/old"),
    await ask("POST /v1/batch", { items: puts("b", ["k"]) }),
    await ask("POST /v1/import", JSON.stringify({ bucket: "b", key: "k", value: 1 })),
  ];
  for (const { text } of answers) expect(text).toContain("this node is waiting for contact with its cluster");
  expect(cluster.replica(name).status().writes).toBe(0);
}

it.each([
  ["in production", { config: asConfigured(false) }],
  ["in dev mode", { config: asConfigured(true) }],
  ["with the simulator's own settings", {}],
])("%s, a node with a new disk that reaches nobody accepts no write, also after a restart", (_, options) =>
  inCluster(
    1,
    async (cluster) => {
      await founded(cluster);
      await setHome(cluster, "eu", { buckets: ["b"], regions: { eu: 1 }, shards: 1 });
      expect(await put(cluster, "us", "old")).toBe(204);
      cluster.crash("us");
      cluster.wipe("us");
      for (const other of ["eu", "ap"]) cluster.kernel.cut("us", other);
      await startOne(cluster, "us");
      await cluster.kernel.sleep(20_000);
      await expectNoWrite(cluster, "us");
      await cluster.stop("us");
      await startOne(cluster, "us");
      await expectNoWrite(cluster, "us");
      cluster.heal();
      await cluster.until(() => cluster.replica("us").owners.notServing === null, 60_000, "us serves");
      await settled(cluster);
      expect([await put(cluster, "us", "k"), await get(cluster, "us", "old")]).toEqual([204, 200]);
      expect(await cluster.replica("us").buckets()).toEqual([]);
    },
    options,
  ),
);

it("a first start says for whom it waits, and from the founding on data needs no quorum", () =>
  inCluster(
    2,
    async (cluster) => {
      await startOne(cluster, "us");
      await expectNoWrite(cluster, "us");
      expect(planeOf(cluster, "us").waitsFor).toMatch(/waiting for ap to bootstrap the cluster/);
      await founded(cluster);
      for (const name of cluster.names) cluster.crash(name);
      await startOne(cluster, "us");
      expect(await put(cluster, "us", "k")).toBe(204);
    },
    { config: asConfigured(false) },
  ));
