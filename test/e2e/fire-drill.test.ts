import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { connect } from "../../src/client/index.ts";
import { json, RealCluster, type RealNode, until } from "./cluster.ts";
import { type Ended, starlingWith } from "./command.ts";
import { LifeCluster } from "./life.ts";
import { restoreInProcess } from "./restore-command.ts";

// What can get lost is lost, and restored from backups: a bucket by mistake, a node, and then all nodes.

/** More than one page of a listing. E2E_DRILL_RECORDS=10000 is the acceptance run. */
const RECORDS = Number(process.env.E2E_DRILL_RECORDS ?? 1_100);
const COUNT = RECORDS.toLocaleString("en-US");
const COMMAND_MS = 120_000;
const CUT: readonly [string, string][] = [
  ["eu", "us"],
  ["eu", "ap"],
];

const ARCHIVE = "s3://birds/e2e";

// It has no types.
const S3rver = createRequire(import.meta.url)("s3rver");
const s3Folder = mkdtempSync(join(tmpdir(), "starling-s3-"));
const s3 = new S3rver({
  directory: s3Folder,
  port: 0,
  address: "127.0.0.1",
  silent: true,
  configureBuckets: [{ name: "birds" }],
});

let old: RealCluster;
const next = new LifeCluster();
let s3Keys: Record<string, string>;
beforeAll(async () => {
  const { port } = (await s3.run()) as AddressInfo;
  const endpoint = `http://127.0.0.1:${port}`;
  s3Keys = { AWS_ACCESS_KEY_ID: "S3RVER", AWS_SECRET_ACCESS_KEY: "S3RVER", AWS_ENDPOINT_URL: endpoint };
  old = await RealCluster.make(["ap", "eu", "us"]);
  await old.startAll(s3Keys);
  await old.founded();
});
afterAll(async () => {
  await old.stopAll();
  await next.stopAll();
  await s3.close();
  rmSync(s3Folder, { recursive: true });
});

const node = (name: string): RealNode => old.node(name);
const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

async function run(at: string | null, ...args: string[]): Promise<Ended> {
  const ended = await starlingWith(
    { ...s3Keys, ...(at !== null && { STARLING_NODE: node(at).url }) },
    args,
    COMMAND_MS,
  );
  expect({ args, code: ended.code, stderr: ended.code === 0 ? "" : ended.stderr }).toEqual({
    args,
    code: 0,
    stderr: "",
  });
  return ended;
}

const backUp = (at: string): Promise<Ended> => run(at, "backup", "now", "--to", ARCHIVE);
const restore = (at: string | null, ...args: string[]): Promise<Ended> =>
  run(at, "restore", "--from", ARCHIVE, ...args);

/** The same without the cost of a process. Each kind of restore also runs once as a process. */
async function restoreHere(at: string, ...args: string[]): Promise<Ended> {
  const ended = await restoreInProcess({ ...s3Keys, STARLING_NODE: node(at).url }, ["--from", ARCHIVE, ...args]);
  expect(ended.code, ended.stderr).toBe(0);
  return ended;
}

async function put(at: string, path: string, value: unknown): Promise<void> {
  const response = await fetch(`${node(at).url}/v1/kv/${path}`, json("PUT", value));
  expect(response.status, await response.text()).toBe(204);
}

async function get(url: string, path: string): Promise<unknown> {
  const response = await fetch(`${url}/v1/kv/${path}`);
  return response.ok ? response.json() : response.status;
}

async function recordsOf(bucket: string, { url }: RealNode): Promise<number> {
  const { buckets } = (await (await fetch(`${url}/v1/kv`)).json()) as {
    buckets: { bucket: string; records: number }[];
  };
  return buckets.find((one) => one.bucket === bucket)?.records ?? 0;
}

describe("a cluster with backups", () => {
  test("gets back a bucket that was deleted by mistake, and nothing else changes", async () => {
    const lines = Array.from({ length: RECORDS }, (_, i) =>
      JSON.stringify({ bucket: "shop", key: `${i}`, value: { i } }),
    );
    await put("eu", "other/price", 1);
    const headers = { "content-type": "application/x-ndjson" };
    const imported = await fetch(`${node("eu").url}/v1/import`, { method: "POST", headers, body: lines.join("\n") });
    expect(await imported.json()).toMatchObject({ written: RECORDS });
    await backUp("eu");
    await pause(5);
    const before = new Date().toISOString();
    await pause(5);
    await run("eu", "kv", "del", "shop", "--all", "--yes");
    await put("us", "other/price", 2);
    await old.converged();
    await backUp("us");
    const bucket = ["--bucket", "shop", "--at", before];
    const trial = await restoreHere("us", ...bucket, "--dry-run");
    expect(trial.stdout.trim().split("\n")).toHaveLength(1 + RECORDS + 1);
    expect(trial.stdout).toContain(`${COUNT} records would be brought back, 0 would be set back, 0 would be deleted`);
    expect(await recordsOf("shop", node("us"))).toBe(0);
    expect((await restore("us", ...bucket)).stdout).toContain(`${COUNT} records are brought back`);
    await old.converged();
    for (const { url, ...one } of old.nodes) {
      expect(await recordsOf("shop", { url, ...one })).toBe(RECORDS);
      expect(await get(url, "shop/77")).toEqual({ i: 77 });
      expect(await get(url, "other/price")).toBe(2);
    }
    const { digest } = (await old.digests())[0] ?? {};
    expect((await restoreHere("ap", ...bucket, "--prefix", "77")).stdout).toContain("0 records are brought back");
    expect((await old.digests())[0]?.digest).toBe(digest);
  });

  let then = { at: "", digest: "", token: "" };

  test("takes backups by changing nodes while clients write", async () => {
    let isBusy = true;
    const write = async (at: string): Promise<void> => {
      for (let i = 0; isBusy; i++) {
        await put(at, `busy/${at}-${i % 50}`, i);
        await pause(25);
        await fetch(`${node(at).url}/v1/ops/busy/sum`, json("POST", { ops: [{ op: "increment", by: 1 }] }));
      }
    };
    const writing = Promise.all(["ap", "eu", "us"].map(write));
    for (const at of ["ap", "eu"]) await backUp(at);
    isBusy = false;
    await writing;
    await old.converged();
    await pause(5);
    const { digest = "" } = (await old.digests())[0] ?? {};
    then = { at: new Date().toISOString(), digest, token: await feedToken(node("eu").url) };
    await pause(5);
    await put("eu", "busy/late", "after the moment");
    await put("us", "lost/deleted", "old");
    await put("us", "lost/changed", "old");
    await old.converged();
    await backUp("us");
  });

  test("gets the last writes of a lost node, and what was deleted or changed since stays so", async () => {
    await old.network({ cut: [...CUT] });
    await put("eu", "lost/only-there", "taken behind the cut");
    await fetch(`${node("us").url}/v1/kv/lost/deleted`, { method: "DELETE" });
    await put("us", "lost/changed", "new");
    const env = { ...s3Keys, STARLING_NODE: node("eu").url };
    expect(await starlingWith(env, ["backup", "now", "--to", ARCHIVE], COMMAND_MS)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("may be missing what us wrote"),
    });
    await old.kill("eu");
    rmSync(node("eu").dataDir, { recursive: true });
    expect(await get(node("us").url, "lost/only-there")).toBe(404);
    expect((await restore("us", "--offer")).stdout).toContain("took 1 changes");
    const [ap, us] = [node("ap").url, node("us").url];
    await until("ap has it", async () => (await get(ap, "lost/only-there")) === "taken behind the cut", 10_000);
    for (const url of [ap, us])
      expect([await get(url, "lost/deleted"), await get(url, "lost/changed")]).toEqual([404, "new"]);
    expect((await restoreHere("us", "--offer")).stdout).toContain("had everything");
  });

  test("is restored elsewhere as of a given time after all disks are lost", async () => {
    await Promise.all(["ap", "us"].map((name) => old.kill(name)));
    rmSync(node("ap").dataDir, { recursive: true });
    const eu = await next.add("eu");
    const flags = eu.flags.filter((_, i) => !eu.flags.slice(Math.max(0, i - 1), i + 1).includes("--node.data_dir"));
    const said = await restore(null, "--at", then.at, "--into", eu.dataDir, "--cluster.name", "birds2", ...flags);
    expect(said.stdout).toContain("as the new cluster birds2");
    await next.start("eu");
    await until("eu is ready", () => next.isReady(eu), 10_000);
    const status = (await (await fetch(`${eu.url}/cluster/sync/status`)).json()) as { digest: string };
    expect(status.digest).toBe(then.digest);
    expect(await get(eu.url, "busy/late")).toBe(404);
    // A reader that comes back gets all records anew.
    for await (const change of connect({ nodes: [eu.url] })
      .bucket("busy")
      .changes({ since: then.token })) {
      expect(change.kind).toBe("snapshot");
      break;
    }
    const us2 = await next.join("us2", eu);
    await until("us2 has the data", async () => (await get(us2.url, "shop/77")) !== 404, 20_000);
  });

  test("is refused by the restored one if it is started again", async () => {
    expect(existsSync(node("us").dataDir)).toBe(true);
    const { gossip } = next.node("eu");
    await old.start("us", { ...s3Keys, STARLING_CLUSTER_SEEDS: gossip, STARLING_GOSSIP_LABEL: "" });
    await until("it is refused", async () => next.node("eu").said.includes("peer.refused"), 20_000);
    expect(next.node("eu").said).toMatch(/belongs to cluster [0-9a-f-]{36}, not to e2e/);
  });
});

/** The first token of a stream of changes. */
async function feedToken(url: string): Promise<string> {
  const headers = { accept: "application/x-ndjson" };
  const { body } = await fetch(`${url}/v1/changes?bucket=busy`, { headers });
  let text = "";
  for await (const part of body ?? []) {
    text += Buffer.from(part).toString();
    const [, token] = /"token":"([^"]+)"/.exec(text) ?? [];
    if (token !== undefined) return token; // which ends the stream
  }
  throw new Error("the stream ended without a token");
}
