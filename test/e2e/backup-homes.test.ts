import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { json, RealCluster, until } from "./cluster.ts";
import { LifeCluster, type LifeNode } from "./life.ts";

// A cluster with a home in each of two regions loses all disks. No node may have the data of both homes, so the restore has two steps.

const REGIONS = ["eu", "us"];
const next = new LifeCluster();
let old: RealCluster;
afterAll(async () => {
  await old.stopAll();
  await next.stopAll();
});

const placeOf = (region: string): string => join(next.dir, `backups-${region}`);
const FROM = REGIONS.flatMap((region) => ["--from", placeOf(region)]);

async function asked(url: string, request?: RequestInit): Promise<unknown> {
  const response = await fetch(url, request);
  const text = await response.text();
  return response.status === 200 ? JSON.parse(text) : response.status;
}

async function printed(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await next.starling(null, ...args);
  return `${code} ${stdout}${stderr}`;
}

const withoutDataDir = ({ flags }: LifeNode): string[] => flags.toSpliced(flags.indexOf("--node.data_dir"), 2);

test("a cluster with homes is backed up under writes, and restored with all records after all disks are lost", async () => {
  old = await RealCluster.make(REGIONS);
  await Promise.all(REGIONS.map((region) => old.start(region, { STARLING_BACKUP_TO: placeOf(region) })));
  await old.founded();
  const { url } = old.node("us");
  for (const region of REGIONS) {
    const home = json("PUT", { buckets: [`${region}-`], regions: { [region]: 1 }, shards: 2 });
    await until(
      "there is a home",
      async () => typeof (await asked(`${url}/cluster/homes/${region}`, home)) === "object",
      20_000,
    );
  }
  const records = new Map<string, number>();
  let isBusy = true;
  const write = async (bucket: string): Promise<void> => {
    for (let i = 0; isBusy; i++) {
      const path = `${bucket}/k${i % 40}`;
      if ((await asked(`${url}/v1/kv/${path}`, json("PUT", i))) === 204) records.set(path, i);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  };
  const writing = Promise.all(["eu-shop", "us-shop", "plain"].map(write));
  await until("each key is written", async () => records.size === 120, 30_000);
  expect(await printed("backup", "now", "--node", url)).toMatch(/^0 .*2 shards in \S+backups-eu/s);
  isBusy = false;
  await writing;
  const at = new Date().toISOString();
  await new Promise((resolve) => setTimeout(resolve, 5));
  for (let i = 0; i < 10; i++) await asked(`${url}/v1/kv/eu-shop/k${i}`, { method: "DELETE" });
  await asked(`${url}/v1/kv/us-shop/late`, json("PUT", 1));
  await printed("backup", "now", "--node", url);
  const back = await printed("restore", ...FROM, "--at", at, "--bucket", "eu-shop", "--node", url);
  expect(back).toContain("0 10 records are brought back, 0 are set back, 0 are deleted");
  expect(await asked(`${url}/v1/kv/eu-shop/k3`)).toBe(records.get("eu-shop/k3"));
  await asked(`${url}/v1/kv/later/k`, json("PUT", 1));
  expect(await printed("move", "later", "--to", "us", "--node", url)).toMatch(/^0 /);
  await printed("backup", "now", "--node", url);

  for (const region of REGIONS) {
    await old.kill(region);
    rmSync(old.node(region).dataDir, { recursive: true });
  }
  expect(await printed("backup", "ls", "--from", placeOf("us"))).toMatch(/us\.1\s.*no backup of eu\.0-1/s);
  expect(await printed("backup", "verify", ...FROM)).toMatch(/^0 .*home eu can be restored.*home us can be restored/s);
  const eu = await next.add("eu1");
  const into = ["restore", ...FROM, "--at", at, "--into", eu.dataDir, ...withoutDataDir(eu)];
  expect(await printed(...into, "--later", "us")).toMatch(/^2 .*not confined now: later.*--yes/s);
  expect(await printed(...into, "--later", "us", "--yes")).toMatch(/^0 .* has 80 records.*--shards us/s);
  await next.start("eu1");
  await until("eu1 is ready", () => next.isReady(eu), 20_000);
  const us = await next.join("us1", eu);
  // The new cluster has backups in that place, too.
  expect(await printed("backup", "now", "--to", placeOf("us"), "--node", eu.url)).toContain("all data");
  // The node saves the homes when it stops, at the latest.
  await next.kill("us1", "SIGTERM");
  await next.start("us1");
  expect(await printed("restore", ...FROM, "--shards", "us", ...us.flags)).toMatch(
    new RegExp(`^2 .*use --at ${at}.*Nothing is written`, "s"),
  );
  expect(await printed("restore", ...FROM, "--shards", "us", "--force", ...us.flags)).toMatch(
    /^2 .*another home at this moment .* lost: later\./s,
  );
  expect(await printed("restore", ...FROM, "--at", at, "--shards", "us", ...us.flags)).toMatch(
    /^0 .* 40 records in 2 shards/,
  );
  // The steward has had time to let the shards begin empty.
  expect(await asked(`${eu.url}/v1/kv/us-shop/k0`)).toBe(503);
  await next.kill("us1", "SIGTERM");
  await next.start("us1");
  await until("us1 holds its shards", async () => (await asked(`${eu.url}/v1/kv/us-shop/k0`)) !== 503, 20_000);

  for (const [path, value] of records) expect([path, await asked(`${us.url}/v1/kv/${path}`)]).toEqual([path, value]);
  expect(await asked(`${eu.url}/v1/kv/us-shop/late`)).toBe(404);
  expect(await asked(`${us.url}/v1/kv/eu-shop/new`, json("PUT", 1))).toBe(204);
  expect([eu, us].map(({ dataDir }) => readdirSync(join(dataDir, "shards")))).toEqual([
    ["eu.0", "eu.1"],
    ["us.0", "us.1"],
  ]);
}, 480_000);
