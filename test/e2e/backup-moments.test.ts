import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Archive } from "../../src/cluster/backup/archive/archive.ts";
import { makeData } from "../../src/cluster/backup/restore/data.ts";
import { planRestore } from "../../src/cluster/backup/restore/plan.ts";
import { configFor } from "../../src/cluster/backup/restore/restorer.ts";
import { realArchives } from "../../src/runtime/env/real/backup-targets/targets.ts";
import { makeRealEnv } from "../../src/runtime/env/real/env.ts";
import { rngFor } from "../seed.ts";
import { ANSWER_MS, json, RealCluster, until } from "./cluster.ts";
import { pause } from "./faults.ts";

const rng = rngFor("backup-moments");

// Three nodes take writes, also on both sides of cuts, while changing nodes make backups. The data as of each moment must have the digest
// that the nodes agreed on once they had all writes up to that moment.

const MOMENTS = Number(process.env.E2E_BACKUP_MOMENTS ?? 3);
/** If set, the log reaches back only so far, and nodes must see by themselves that they need backups more often than scheduled. */
const HISTORY_MS = Number(process.env.E2E_BACKUP_HISTORY_MS ?? 0);
/** The moments are spread over so many lengths of that log. */
const HISTORIES = 2;
const TEST_MS = 240_000 + HISTORIES * HISTORY_MS + 10_000 * MOMENTS;
/** One of so many moments lies in a cut. */
const CUT_EVERY = 5;
const WRITING_MS_MAX = 400;
const KEYS = 60;
const NAMES = ["ap", "eu", "us"];

const home = mkdtempSync(join(tmpdir(), "starling-moments-"));
const place = join(home, "archive");
let cluster: RealCluster;

beforeAll(async () => {
  const log = HISTORY_MS > 0 ? `[replication]\nhistory = "${HISTORY_MS}ms"\n` : "";
  cluster = await RealCluster.make(NAMES, `${log}[backup]\nto = "${place}"\nevery = "24d"\n`);
  await cluster.startAll();
  await cluster.founded();
});

afterAll(async () => {
  await cluster.stopAll();
  rmSync(home, { recursive: true, force: true });
});

const { below } = rng;
const any = <T>(list: readonly T[]): T => list[below(list.length)] as T;

async function write(): Promise<void> {
  const [key, value] = [below(KEYS), below(1_000)];
  const items = [1, 2, 3].map((n) => ({ action: "put", bucket: "b", key: `group${key}-${n}`, value }));
  const [path, request] = any<[string, RequestInit]>([
    [`kv/b/value${key}`, json("PUT", value)],
    [`kv/b/value${key}`, { method: "DELETE" }],
    [`ops/b/counter${key}`, json("POST", { ops: [{ op: "increment", by: 3 }] })],
    [`ops/b/set${key}`, json("POST", { ops: [{ op: "add", elements: [value] }] })],
    ["batch?atomic", json("POST", { items })],
  ]);
  const response = await fetch(`${any(cluster.nodes).url}/v1/${path}`, request);
  expect([200, 204], `${path}: ${await response.text()}`).toContain(response.status);
}

async function backUp(name: string): Promise<void> {
  const url = `${cluster.node(name).url}/v1/backup`;
  expect((await fetch(url, json("POST", {}))).status).toBe(202);
  const state = async (): Promise<string> =>
    ((await (await fetch(url)).json()) as { run: { state: string } }).run.state;
  await until("the backup has ended", async () => (await state()) !== "running", ANSWER_MS);
  expect(await state()).toBe("done");
}

/** Lets clients write for a random time, and returns the moment after that. */
async function nextMoment(isCut: boolean): Promise<{ readonly atMs: number; readonly digest: string | undefined }> {
  const alone = any(NAMES);
  if (isCut) await cluster.network({ cut: NAMES.filter((name) => name !== alone).map((name) => [alone, name]) });
  let isBusy = true;
  const clients = NAMES.map(async () => {
    do await write();
    while (isBusy);
  });
  const meanwhile = async (): Promise<void> => {
    await pause(below(WRITING_MS_MAX));
    if (HISTORY_MS === 0 && (isCut || below(3) === 0)) await backUp(any(NAMES));
    isBusy = false;
  };
  await Promise.all([...clients, meanwhile()]);
  const atMs = Date.now();
  if (isCut) await cluster.network({});
  await cluster.converged();
  // The next write must have a later time.
  await until("the moment is over", async () => Date.now() > atMs, ANSWER_MS);
  await pause((HISTORIES * HISTORY_MS) / MOMENTS);
  return { atMs, digest: (await cluster.digests())[0]?.digest };
}

test("random moments are restored with the digests that the nodes had", { timeout: TEST_MS }, async () => {
  await backUp("ap");
  const moments = [];
  for (let i = 0; i < MOMENTS; i++) moments.push(await nextMoment(i % CUT_EVERY === 1));
  await write();
  await cluster.converged();
  await backUp(any(NAMES));
  if (HISTORY_MS > 0) {
    const metrics = await (await fetch(`${cluster.node("eu").url}/metrics`)).text();
    const oldestMs = Date.now() - 1_000 * Number(/^starling_log_oldest_age_seconds (.+)$/m.exec(metrics)?.[1]);
    expect(oldestMs, "the log no longer has the first moment").toBeGreaterThan(moments[0]?.atMs ?? 0);
  }
  await Promise.all(NAMES.map((name) => cluster.kill(name)));

  const none = (): void => {};
  const log = { debug: none, info: none, warn: none, error: none, child: () => log };
  const env = makeRealEnv({ log });
  const archive = new Archive({ ...env, archives: realArchives }, realArchives.open(place), "e2e", null);
  const restored = [];
  for (const { atMs } of moments) {
    const plan = await planRestore(archive, atMs);
    const dataDir = mkdtempSync(join(home, "data-"));
    restored.push({ atMs, digest: (await makeData(plan, { config: configFor(dataDir, plan), env })).digest });
    rmSync(dataDir, { recursive: true });
  }
  expect(restored).toEqual(moments);
  expect(new Set(moments.map(({ digest }) => digest)).size).toBeGreaterThan(MOMENTS / 2);
});
