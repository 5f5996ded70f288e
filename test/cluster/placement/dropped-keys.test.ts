import { expect, it } from "vitest";
import { startPrivately } from "../../../src/cluster/backup/restore/private-node.ts";
import { configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { recover } from "../../../src/cluster/control-plane/quorum-recovery.ts";
import { DROPPED_KEYS_MAX } from "../../../src/core/metadata/dropped-keys.ts";
import { parseRegion } from "../../../src/kernel/ids.ts";
import { startNode } from "../../../src/node/node.ts";
import type { WrappingKeys } from "../../../src/runtime/env/env.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { newestState, runningAt, sendJson, setHome, settled } from "../../sim/homes.ts";
import { everywhere, put, said } from "../../sim/scenarios/kit.ts";
import { alike, startOne, voters } from "../control-plane/clusters.ts";
import { foundedWith } from "./aged-kit.ts";
import { archiveIn, backUpNow, Restorer, withBackups } from "./backups-kit.ts";
import { placesWith } from "./plain-text.ts";

const SECRET = "a secret value";
const KEYS: WrappingKeys = { find: async () => [new Uint8Array(32).fill(7)], destroy: async () => null };

/** Dropped keys that count as newer than any other, so that the second drop of a test lets the key of its first expire. */
const bucketKeys = new Map(
  Array.from({ length: DROPPED_KEYS_MAX - 1 }, (_, i) => {
    const key = { bucket: `old${i}`, fingerprint: "0".repeat(64), wrapped: null, dropped: 1e9 };
    return [key.bucket, key];
  }),
);

interface KeyFiles {
  readonly destroyed: Set<string>;
  readOnlyAt: string | null;
}

function inOldCluster(run: (c: SimCluster, files: KeyFiles) => Promise<void>): Promise<void> {
  const files: KeyFiles = { destroyed: new Set(), readOnlyAt: null };
  const wrappingKeys = (node: string): WrappingKeys => ({
    ...KEYS,
    destroy: async (bucket) => {
      if (files.readOnlyAt === node) return "remove the line";
      files.destroyed.add(`${node} ${bucket}`);
      return null;
    },
  });
  const checked = async (c: SimCluster): Promise<void> => {
    await run(c, files);
    expect(c.names.map((node) => c.member(node).failure)).toEqual(c.names.map(() => null));
  };
  const options = { wrappingKeys, everyMs: 3_600_000, tuning: () => ({}) };
  return foundedWith({ bucketKeys }, () => withBackups(1, { eu: 3 }, checked, options));
}

const send = async (c: SimCluster, method: string, path: string): Promise<string> =>
  said(await c.request("eu1", { method, path: `/v1/${path}` }));
const write = async (c: SimCluster, key: string, value = SECRET): Promise<string> =>
  said(await put(c, "eu1", key, value, "?w=all"));

async function encrypt(c: SimCluster, bucket: string): Promise<void> {
  expect(await send(c, "PUT", `buckets/${bucket}/key`)).toMatch(/^200/);
  await alike(c);
}

async function drop(c: SimCluster, bucket: string): Promise<void> {
  expect(await said(await sendJson(c, "eu1", "POST", `/v1/buckets/${bucket}/drop`, {}))).toMatch(/^202/);
  await c.until(() => !newestState(c).drops, 90_000, "the drop ends");
  await alike(c);
}

/** Each of these drops takes a dropped key one step further. */
async function dropOthers(c: SimCluster, ...buckets: string[]): Promise<void> {
  for (const bucket of buckets) {
    await encrypt(c, bucket);
    await drop(c, bucket);
  }
}

/** What a cluster that is restored as of that time answers to a read of b/k, and to a write. */
async function restored(c: SimCluster, atMs: number): Promise<string[]> {
  await backUpNow(c, "eu1");
  const restorer = new Restorer(c, { wrappingKeys: KEYS }, `restorer${Math.floor(c.kernel.nowMs)}`);
  const plan = await restorer.restoring.plan(archiveIn(c, "eu"), atMs, { region: "eu" });
  const given = configFor(restorer.freshFolder(), plan);
  const config = { ...given, node: { ...given.node, region: parseRegion("eu") } };
  await restorer.restoring.directory(plan, config, {});
  const node = await startPrivately(config, restorer.env, startNode);
  await c.kernel.sleep(3_000);
  const responses = [await node.send("/v1/kv/b/k"), await node.send("/v1/kv/b/new", { method: "PUT", body: "1" })];
  return Promise.all(responses.map(async (one) => `${one.status} ${await one.text()}`)).finally(() => node.stop());
}

it.each(["everywhere", "in a home"])("the key of a bucket that is dropped %s leaves, and no value shows", (where) =>
  inOldCluster(async (c, files) => {
    if (where === "in a home") await setHome(c, "eu", { buckets: ["b"], regions: { eu: "all" }, shards: 1 });
    await encrypt(c, "b");
    await write(c, "k");
    await backUpNow(c, "eu1");
    const beforeMs = new Restorer(c).nowMs;
    await backUpNow(c, "eu1");
    const oldDisk = c.wholeImage("eu3");
    await drop(c, "b");
    expect(await write(c, "k2")).toMatch(/^409.*bucket-dropped/);
    expect(await restored(c, beforeMs)).toEqual([`200 "${SECRET}"`, "204 "]);
    await encrypt(c, "b");
    expect(await write(c, "k2")).toBe("204 ");
    await drop(c, "b");

    await dropOthers(c, "x1");
    expect(await write(c, "k2")).toMatch(/^410/);
    await dropOthers(c, "x2");
    expect(newestState(c).bucketKeys.has("b")).toBe(false);
    expect(await write(c, "k2")).toMatch(/^409.*bucket-dropped/);
    await dropOthers(c, "x3");
    expect([...files.destroyed].filter((line) => !line.includes(" old"))).toEqual([]);
    expect(await restored(c, beforeMs)).toEqual(Array(2).fill(expect.stringMatching(/^410/)));

    // The name gets another key. One node goes back to the first key, and one reads the others' logs from their start.
    await encrypt(c, "b");
    expect(await write(c, "k3")).toBe("204 ");
    c.crash("eu3");
    c.restoreWhole("eu3", oldDisk);
    await startOne(c, "eu3");
    await settled(c);
    await c.stop("eu2");
    c.wipe("eu2");
    await startOne(c, "eu2");
    await c.kernel.sleep(20_000);
    await c.stop("eu1");
    await startOne(c, "eu1");
    await settled(c);
    await c.converged();
    expect([await everywhere(c, "k"), await everywhere(c, "k3")]).toEqual([Array(3).fill(404), Array(3).fill(SECRET)]);
    expect(await restored(c, Infinity)).toEqual([expect.stringMatching(/^404/), "204 "]);
    expect(placesWith(c, SECRET)).toEqual([]);
  }),
);

it("a destroyed key leaves only after all nodes have destroyed it, and its name is unused in the end", () =>
  inOldCluster(async (c, files) => {
    await encrypt(c, "b");
    await write(c, "k");
    files.readOnlyAt = "eu2";
    await send(c, "DELETE", "buckets/b/key");
    const oldDisk = c.wholeImage("eu3");
    expect(await said(await sendJson(c, "eu1", "POST", "/v1/buckets/b/drop", {}))).toMatch(/^409.*eu2 may still have/);
    files.readOnlyAt = null;
    await drop(c, "b");
    await dropOthers(c, "x1", "x2", "x3");
    expect(await write(c, "plain", "open")).toBe("204 ");
    expect(await everywhere(c, "k")).toEqual([404, 404, 404]);
    c.crash("eu3");
    c.restoreWhole("eu3", oldDisk);
    await startOne(c, "eu3");
    await c.kernel.sleep(40_000);
    expect([await everywhere(c, "k"), await everywhere(c, "plain")]).toEqual([
      Array(3).fill(404),
      Array(3).fill("open"),
    ]);
    // An expired key can still be destroyed in the key files.
    expect(newestState(c).bucketKeys.get("x2")?.expired).toBe(true);
    await send(c, "DELETE", "buckets/x2/key");
    await c.until(() => c.names.every((node) => files.destroyed.has(`${node} x2`)), 5_000, "it is destroyed");
  }));

it("after `recover` from an outdated member, replicas load new keys, and keep a key that the member never knew", () =>
  inOldCluster(async (c) => {
    await dropOthers(c, "x1");
    const outdated = c.wholeImage("eu1");
    await dropOthers(c, "x2");
    await encrypt(c, "b");
    const { fingerprint } = newestState(c).bucketKeys.get("b") ?? {};
    expect(await write(c, "k")).toBe("204 ");

    for (const node of c.names) await c.stop(node);
    c.restoreWhole("eu1", outdated);
    const offline = c.kernel.makeEnv({ ...c.member("eu1").spec, host: c.member("eu1").host });
    await recover({ config: c.config("eu1"), env: offline.env, voters: ["eu1"], cluster: "test" });
    offline.crash();
    for (const node of c.names) await startOne(c, node);
    await c.until(
      () => c.names.every((node) => runningAt(c, node).plane.state?.cluster.incarnation === 2),
      60_000,
      "all follow",
    );
    await voters(c, 3, 120_000);
    expect(newestState(c).bucketKeys.has("b")).toBe(false);

    await encrypt(c, "new");
    const path = "/v1/kv/new/k?w=all";
    expect(await said(await sendJson(c, "eu2", "PUT", path, "another secret"))).toBe("204 ");
    expect(placesWith(c, "another secret")).toEqual([]);

    // Later releases don't take the key either.
    await dropOthers(c, "x3", "x4");
    await c.stop("eu2");
    await startOne(c, "eu2");
    await c.converged();
    await voters(c, 3, 120_000);
    expect(await everywhere(c, "k")).toEqual(Array(3).fill(SECRET));

    await encrypt(c, "b");
    expect(newestState(c).bucketKeys.get("b")?.fingerprint).toBe(fingerprint);
    expect(await everywhere(c, "k")).toEqual(Array(3).fill(SECRET));
  }));
