import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RealCluster } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { restoreInProcess } from "./restore-command.ts";

const COMMAND_MS = 120_000;
let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.make(["eu", "us"], { secured: false });
  await cluster.startAll({ STARLING_DEV_ENABLED: "true" });
  await cluster.founded();
});
afterAll(() => cluster.stopAll());

const textOf = ({ code, stdout, stderr }: Ended): string => `${code} ${stdout}${stderr}`;
const printed = async (node: string, ...args: string[]): Promise<string> =>
  textOf(await starlingWith({ STARLING_NODE: cluster.node(node).url }, args, COMMAND_MS));
const restoreAtEu = async (...args: string[]): Promise<string> =>
  textOf(await restoreInProcess({ STARLING_NODE: cluster.node("eu").url }, args));

async function ask(method: string, path: string, body?: string, type = "application/x-ndjson"): Promise<string> {
  const headers = { "content-type": type };
  const response = await fetch(cluster.node("eu").url + path, { method, ...(body && { body, headers }) });
  expect(response.ok).toBe(true);
  return response.text();
}

const importing = (records: readonly object[]): Promise<string> =>
  ask("POST", "/v1/import", records.map((record) => JSON.stringify({ bucket: "shop", ...record })).join("\n"));

test("two restores on both sides of a cut count once, also when they repeat an earlier restore", async () => {
  const backups = join(cluster.dir, "backups");
  const counter = { type: "counter", value: 5 };
  await importing([
    { key: "a", type: "set", value: [1] },
    { key: "changed", ...counter },
    { key: "map", type: "map", value: { name: "Ann", visits: counter } },
    { key: "plain", ...counter },
    { key: "replaced", ...counter },
    { key: "stock", type: "counter", value: 90, min: 0, max: 500 },
  ]);
  const before = await ask("GET", "/v1/export?bucket=shop");
  await cluster.converged();
  expect(await printed("eu", "backup", "now", "--to", backups)).toMatch(/^0 /);
  const lose = async (): Promise<void> => {
    // The answer names an operation, which would also delete what is written while it runs.
    const { id } = JSON.parse(await ask("DELETE", "/v1/kv/shop?all=true"));
    await expect
      .poll(() => ask("GET", `/v1/operations/${id}`), { timeout: COMMAND_MS })
      .not.toContain('"state":"running"');
    await importing([
      { key: "changed", type: "counter", value: 7 },
      { key: "replaced", value: "text" },
    ]);
    await cluster.converged();
  };
  const options = ["--from", backups, "--bucket", "shop", "--changed", "--yes"];
  const done = (gone: number, code = 0): unknown =>
    expect.stringMatching(`^${code} ${gone} records are brought back, 2 are set back`);

  await lose();
  expect([await restoreAtEu(...options), await ask("GET", "/v1/export?bucket=shop")]).toEqual([done(4), before]);
  await lose();
  await cluster.network({
    cut: [
      ["eu", "us"],
      ["us", "eu"],
    ],
  });
  // The plans differ: only that of us has the first record, which is no counter.
  await importing([{ key: "a", type: "set", value: [1] }]);
  expect(await Promise.all([printed("us", "restore", ...options), restoreAtEu(...options)])).toEqual([
    // Each restore is partial, because it can't reach the other node.
    done(4, 1),
    done(3, 1),
  ]);
  await cluster.network({});
  await cluster.converged();
  expect(await ask("GET", "/v1/export?bucket=shop")).toBe(before);
});

test("a restore that is refused one record still warns of those that it wrote, and the next one restores the settings", async () => {
  const backups = join(cluster.dir, "backups");
  expect(await printed("eu", "bucket", "create", "gear", "--ttl", "30d")).toMatch(/^0 /);
  await importing([
    { bucket: "gear", key: "loan", value: "text" },
    { bucket: "gear", key: "stock", type: "counter", value: 9, min: 0 },
  ]);
  await cluster.converged();
  expect(await printed("eu", "backup", "now", "--to", backups)).toMatch(/^0 /);
  expect(await printed("eu", "bucket", "drop", "gear", "--confirm", "gear")).toMatch(/^0 /);
  await ask("PUT", "/v1/schemas/gear?prefix=loan", '{"type":"object"}', "application/json");
  const restore = (): Promise<string> => restoreAtEu("--from", backups, "--bucket", "gear", "--yes");

  const refused = await restore();
  expect(refused).toMatch(/^1 .*1 records were refused \(loan\), 1 are back/s);
  expect(refused).toContain("can be taken again: stock");
  expect(refused).toContain("the bucket's settings are not restored");
  expect(refused).not.toContain("are brought back");
  expect(JSON.parse(await ask("GET", "/v1/buckets/gear")).ttl).toBeNull();

  await ask("DELETE", "/v1/schemas/gear?prefix=loan");
  expect(await restore()).toMatch(/^0 1 records are brought back/);
  expect(JSON.parse(await ask("GET", "/v1/buckets/gear")).ttl).not.toBeNull();
});
