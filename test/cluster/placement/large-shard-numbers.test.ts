import { expect, it } from "vitest";
import { startPrivately } from "../../../src/cluster/backup/restore/private-node.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { SHARD_NUMBER_MAX } from "../../../src/core/metadata/homes.ts";
import { parseRegion } from "../../../src/kernel/ids.ts";
import { startNode } from "../../../src/node/node.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { foldersAt, newestState, sendJson, setHome, settled } from "../../sim/homes.ts";
import { setApart } from "../../sim/moves.ts";
import { Follower, get, put, said } from "../../sim/scenarios/kit.ts";
import { startOne } from "../control-plane/clusters.ts";
import { foundedWith } from "./aged-kit.ts";
import { archiveIn, backUpNow, Restorer, shardsOf, withBackups } from "./backups-kit.ts";

const KEYS = ["a", "b", "c", "d", "e", "f"];

async function restoredValues(c: SimCluster): Promise<unknown[]> {
  await backUpNow(c, "eu1");
  const restorer = new Restorer(c);
  const plan = await restorer.restoring.plan(archiveIn(c, "eu"), Infinity, { region: "eu" });
  const given = configFor(restorer.freshFolder(), plan);
  const config = { ...given, node: { ...given.node, region: parseRegion("eu") } };
  await restorer.restoring.directory(plan, config, {});
  const node = await startPrivately(config, restorer.env, startNode);
  await c.kernel.sleep(3_000);
  return Promise.all(KEYS.map(async (key) => (await node.send(`/v1/kv/b/${key}`)).json())).finally(() => node.stop());
}

async function reshardAndUse(c: SimCluster, last: number): Promise<void> {
  await setHome(c, "eu", { buckets: ["b"], regions: { eu: "all" }, shards: 1 });
  const feed = new Follower();
  const old = await put(c, "eu1", "a", 0, "?w=all");
  await feed.follow(c, "eu1", 500);
  expect(await said(await sendJson(c, "eu1", "PUT", "/cluster/homes/eu", { shards: 2 }))).toMatch(/^200/);
  await c.until(() => !newestState(c).sharding?.resharding, 120_000, "the resharding ends");
  await settled(c);
  await c.stop("eu2");
  await startOne(c, "eu2");
  await settled(c);
  expect(shardsOf(c).map(({ number }) => number)).toEqual([last - 1, last]);
  expect(foldersAt(c, "eu2")).toEqual(["eu_100000.0", "eu_100000.1"]);
  await feed.follow(c, "eu2", 500);

  setApart(c, "eu2");
  let session = old.headers.get("starling-session") ?? "";
  let context = old.headers.get("starling-context") ?? "";
  const receipts: string[] = [];
  for (const key of KEYS) {
    const headers = { "starling-session": session, ...(key === "a" && { "starling-context": context }) };
    const written = await put(c, "eu1", key, 1, "?w=node", headers);
    expect(await said(written)).toBe("204 ");
    session = written.headers.get("starling-session") ?? "";
    context = written.headers.get("starling-context") ?? "";
    const unmet = await put(c, "eu1", `${key}2`, 1, "?w=all&timeoutMs=50");
    receipts.push(JSON.parse(await unmet.text()).receipt);
  }
  const readsAtOther = async (): Promise<string[]> => {
    const headers = { "starling-session": session };
    const read = (key: string) => c.request("eu2", { method: "GET", path: `/v1/kv/b/${key}?r=session`, headers });
    return Promise.all(KEYS.map(async (key) => said(await read(key))));
  };
  const receiptsAtWriter = (): Promise<unknown[]> =>
    Promise.all(receipts.map((receipt) => c.getJson("eu1", `/v1/receipts/${receipt}`)));
  expect(await readsAtOther()).toEqual(KEYS.map(() => expect.stringMatching(/^50/)));
  expect(await receiptsAtWriter()).toMatchObject(KEYS.map(() => ({ missing: ["eu2"] })));
  c.heal();
  await c.kernel.sleep(15_000);
  expect(await readsAtOther()).toEqual(KEYS.map(() => "200 1"));
  expect(await receiptsAtWriter()).toMatchObject(KEYS.map(() => ({ missing: [] })));

  await put(c, "eu2", "f", 2, "?w=all", { "starling-context": context });
  expect(await get(c, "eu1", "f")).toBe(2);
  expect(await c.getJson("eu1", "/v1/conflicts")).toMatchObject({ conflicts: [] });
  await feed.follow(c, "eu2", 500);
  expect(feed.told).not.toContain("snapshot");
  expect(KEYS.map((key) => feed.records.get(key))).toEqual([1, 1, 1, 1, 1, 2]);
  expect(await restoredValues(c)).toEqual([1, 1, 1, 1, 1, 2]);
}

it.each([2 ** 15, SHARD_NUMBER_MAX])("a home that is resharded up to shard number %i works", (last) =>
  foundedWith({ sharding: { made: last - 3, reshardings: 99_999, version: 0, mapVersion: 0 } }, () =>
    withBackups(1, { eu: 2 }, (c) => reshardAndUse(c, last), { everyMs: 3_600_000, tuning: () => ({}) }),
  ),
);
