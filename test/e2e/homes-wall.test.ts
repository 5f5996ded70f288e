import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import WebSocket from "ws";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";
import { connect } from "../../src/client/index.ts";
import { query } from "../../src/client/query.ts";
import { json, RealCluster } from "./cluster.ts";
import { filesWith } from "./file-search.ts";
import { importAt, makeHome, must, regionOf, shardsConverged } from "./homes-kit.ts";

// No key and no value of a home reaches a file outside the home's regions.

/** E2E_HOMES_RECORDS=10000 is the acceptance run. */
const RECORDS = Number(process.env.E2E_HOMES_RECORDS ?? 60);
/** E2E_HOMES_CUT_MS=60000 is the acceptance run. */
const CUT_MS = Number(process.env.E2E_HOMES_CUT_MS ?? 1_000);
const MARKER = "kingfisher";
const PATIENCE = { timeout: 60_000, interval: 250 };
/** The log of each request is one more place where a key could stand. */
const ENV = { STARLING_LOG_LEVEL: "debug" };

let cluster: RealCluster;
const urlOf = (name: string): string => cluster.node(name).url;

beforeAll(async () => {
  cluster = await RealCluster.make(["eu1", "eu2", "us1"], { regionOf });
  await cluster.startAll(ENV);
  await makeHome(cluster, "eu", { buckets: ["eu-"], regions: { eu: 2 }, shards: 2 });
  await makeHome(cluster, "strict", { buckets: ["strict-"], regions: { eu: 2 }, shards: 1, outside: "refuse" });
});
afterAll(() => cluster.stopAll());

/** The node's log counts as one of its files. */
function filesWithMarker(name: string): string[] {
  const { dataDir, logFile } = cluster.node(name);
  const files = filesWith(MARKER, dataDir);
  return readFileSync(logFile).includes(MARKER) ? [...files, logFile] : files;
}

async function writeThroughAllRegions(): Promise<void> {
  const writers = ["eu1", "us1"];
  let next = 0;
  const write = async (): Promise<void> => {
    for (let n = next++; n < RECORDS; n = next++) {
      const url = urlOf(writers[n % writers.length] ?? "");
      await must(fetch(`${url}/v1/kv/eu-people/${MARKER}-${n}`, json("PUT", { name: `${MARKER} ${n}` })));
    }
  };
  await Promise.all(Array.from({ length: 32 }, write));
  await importAt(urlOf("us1"), [{ bucket: "eu-people", key: `${MARKER}-imported`, value: { name: MARKER } }]);
  await must(fetch(`${urlOf("eu1")}/v1/kv/strict-people/${MARKER}`, json("PUT", MARKER)));
}

async function editDocumentAt(name: string): Promise<void> {
  const doc = new Y.Doc();
  // Their types differ in what y-websocket doesn't use.
  const WebSocketPolyfill = WebSocket as unknown as typeof globalThis.WebSocket;
  const url = `${urlOf(name).replace("http", "ws")}/v1/yjs/eu-notes`;
  const provider = new WebsocketProvider(url, `${MARKER}-note`, doc, { WebSocketPolyfill, disableBc: true });
  doc.getText("text").insert(0, `a ${MARKER} dives`);
  const stored = async (): Promise<string> => (await fetch(`${urlOf("us1")}/v1/kv/eu-notes/${MARKER}-note`)).text();
  await expect.poll(stored, PATIENCE).toContain(`a ${MARKER} dives`);
  provider.destroy();
  doc.destroy();
}

async function provokeErrorsAt(url: string): Promise<number[]> {
  const requests: [string, RequestInit][] = [
    [`/v1/kv/eu-people/${MARKER}-missing`, {}],
    [`/v1/kv/eu-people/${MARKER}-1`, json("PUT", MARKER, { "starling-context": MARKER })],
    [`/v1/kv/eu-people/${MARKER}-1?ttl=${MARKER}`, json("PUT", MARKER)],
    [`/v1/ops/eu-people/${MARKER}-1`, json("POST", { ops: [{ op: MARKER }] })],
    ["/v1/query", json("POST", { sql: `SELECT ${MARKER} FROM people` })],
    [`/v1/kv/strict-people/${MARKER}`, json("PUT", MARKER)],
  ];
  return Promise.all(requests.map(async ([path, init]) => (await fetch(`${url}${path}`, init)).status));
}

const countAt = (name: string): Promise<unknown> =>
  query(connect({ nodes: [urlOf(name)] }), `SELECT count(*) AS n FROM people WHERE name LIKE '${MARKER}%'`).catch(
    String,
  );

test("no file outside the home's region has a key or a value, after writes, SQL, editing, errors and a restart", async () => {
  await writeThroughAllRegions();
  const table = { bucket: "eu-people", columns: [{ name: "name", type: "text", path: ["name"] }], indexes: [] };
  await must(fetch(`${urlOf("us1")}/v1/tables/people`, json("PUT", table)));
  await editDocumentAt("us1");
  await expect.poll(() => countAt("us1"), PATIENCE).toEqual([{ n: RECORDS + 1 }]);
  expect(await provokeErrorsAt(urlOf("us1"))).toEqual([404, 400, 400, 400, 400, 421]);
  expect(await must(fetch(`${urlOf("us1")}/v1/export?bucket=eu-people`))).toContain(`${MARKER}-imported`);
  await must(fetch(`${urlOf("us1")}/v1/kv/eu-people?prefix=${MARKER}-gone`, { method: "DELETE" }));
  await Promise.all(cluster.nodes.map(({ name }) => cluster.kill(name, "SIGTERM")));
  await cluster.startAll(ENV);
  await expect.poll(() => countAt("us1"), PATIENCE).toEqual([{ n: RECORDS + 1 }]);
  expect(filesWithMarker("us1")).toEqual([]);
  expect(filesWithMarker("eu2")).not.toEqual([]);
});

test("both sides of a cut write to one home, and all siblings are there after it", async () => {
  await makeHome(cluster, "both", { buckets: ["both-"], regions: { eu: 1, us: 1 }, shards: 2 });
  await cluster.network({ cut: [["eu", "us"]] });
  let keys = 0;
  for (const untilMs = performance.now() + CUT_MS; keys < 20 || performance.now() < untilMs; keys++) {
    // With a name, a write that was passed to a holder behind the cut goes on to the next one.
    for (const name of ["eu1", "us1"])
      await must(
        fetch(`${urlOf(name)}/v1/kv/both-b/k${keys}`, json("PUT", name, { "idempotency-key": `${name}-${keys}` })),
      );
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  await cluster.network({});
  const tookMs = await shardsConverged(cluster);
  console.log(`${keys} keys written on both sides; equal digests ${tookMs.toFixed(0)} ms after the cut`);
  const summary = async (): Promise<unknown> => (await fetch(`${urlOf("eu2")}/v1/conflicts/summary`)).json();
  await expect.poll(summary, PATIENCE).toMatchObject({ byBucket: { "both-b": keys } });
  const { conflicts } = JSON.parse(await must(fetch(`${urlOf("eu2")}/v1/conflicts?bucket=both-b&limit=1`)));
  expect(conflicts[0].places[0].siblings).toHaveLength(2);
});
