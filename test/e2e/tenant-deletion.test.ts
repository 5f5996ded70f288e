import { afterAll, beforeAll, expect, test } from "vitest";
import { RealCluster } from "./cluster.ts";

// E2E_TENANT_RECORDS=100000 is the full size.

const RECORDS = Number(process.env.E2E_TENANT_RECORDS ?? 3_000);
const WAIT = { timeout: 60_000 + 3 * RECORDS, interval: 250 };
const KINDS = ["comment", "ticket", "usage"];
const NODES = ["eu", "us", "ap"];
const DEV = { STARLING_DEV_ENABLED: "true" };
let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.make(NODES, { secured: false });
  await cluster.startAll(DEV);
  await cluster.founded();
});
afterAll(() => cluster.stopAll());

async function ask(node: string, method: string, path: string, body?: string): Promise<string> {
  const headers = { "content-type": path === "/v1/import" ? "application/x-ndjson" : "application/json" };
  const response = await fetch(cluster.node(node).url + path, { method, ...(body && { body, headers }) });
  const text = await response.text();
  expect(response.ok, text).toBe(true);
  return text;
}

/** An export reads the whole bucket, so it doesn't depend on how a deletion finds its keys. */
async function keysAt(node: string): Promise<string[]> {
  const lines = (await ask(node, "GET", "/v1/export?bucket=app")).split("\n").filter((line) => line !== "");
  return lines.flatMap((line) => JSON.parse(line).key ?? []).sort();
}

test("a tenant is deleted through a kill -9 and a network partition", { timeout: 4 * WAIT.timeout }, async () => {
  const kept = KINDS.map((kind) => `${kind}/acme2/1`);
  const keys = [...kept, ...Array.from({ length: RECORDS }, (_, i) => `${KINDS[i % KINDS.length]}/acme/${i}`)];
  await ask("eu", "POST", "/v1/import", keys.map((key) => JSON.stringify({ bucket: "app", key, value: 1 })).join("\n"));
  await cluster.converged(WAIT.timeout);

  const cut = ["eu", "us"].flatMap((node): [string, string][] => [
    [node, "ap"],
    ["ap", node],
  ]);
  await cluster.network({ cut });
  const { id } = JSON.parse(await ask("eu", "DELETE", "/v1/kv/app?segment=2&name=acme"));
  await cluster.kill("eu");
  const jobAt = async (node: string): Promise<unknown> => JSON.parse(await ask(node, "GET", `/v1/operations/${id}`));
  await ask("ap", "PUT", "/v1/kv/app/comment/acme/late?w=node", '"a new comment"');
  await ask("ap", "PUT", "/v1/kv/app/ticket/acme/1?w=node", '"an edit"');

  await expect.poll(() => keysAt("us"), { ...WAIT, interval: 1_000 }).toEqual(kept);
  expect(await jobAt("us")).toMatchObject({ state: "running", waitsFor: ["ap", "eu"] });
  await cluster.start("eu", DEV);
  await cluster.network({});
  await expect.poll(() => jobAt("us"), WAIT).toMatchObject({ state: "done", problems: [] });
  for (const node of NODES) await expect.poll(() => keysAt(node), WAIT).toEqual(kept);
});
