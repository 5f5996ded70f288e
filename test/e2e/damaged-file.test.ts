import { closeSync, cpSync, openSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import sqlite3 from "sqlite3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { emptyAsAdvised, json, RealCluster, type RealNode, until } from "./cluster.ts";
import { starlingWith } from "./command.ts";

const PAGE_BYTES = 4_096;
/** Logs are cut within the test: sums can then not be worked out from them. */
const SHORT_HISTORY = '[replication]\nhistory = "2s"\nsync_interval = "500ms"\n';
/** Few, because a node that was emptied copies each partition that has one. */
const KEYS = 12;

interface Partition {
  readonly partition: number;
  readonly vector: object;
  readonly floor: object;
}

const isCut = ({ floor, vector }: Partition): boolean => isDeepStrictEqual(floor, vector);

function sql<Row>({ dataDir }: RealNode, statement: string): Promise<Row[]> {
  return new Promise((resolve, reject) => {
    const db = new sqlite3.Database(join(dataDir, "data.db"));
    db.all<Row>(statement, (error, rows) => db.close(() => (error ? reject(error) : resolve(rows))));
  });
}

/** Overwrites the root page of a table or an index. */
async function breakTree(node: RealNode, name: string): Promise<void> {
  const [found] = await sql<{ rootpage: number }>(node, `SELECT rootpage FROM sqlite_schema WHERE name = '${name}'`);
  const file = openSync(join(node.dataDir, "data.db"), "r+");
  writeSync(file, Buffer.alloc(PAGE_BYTES, 0xff), 0, PAGE_BYTES, ((found?.rootpage ?? 0) - 1) * PAGE_BYTES);
  closeSync(file);
}

describe("damage in one node's file, outside its rows", () => {
  let cluster: RealCluster;
  let ap: RealNode;
  beforeAll(async () => {
    cluster = await RealCluster.make(["eu", "us", "ap"], SHORT_HISTORY);
    ap = cluster.node("ap");
    await cluster.startAll();
    const items = Array.from({ length: KEYS }, (_, i) => ({ action: "put", bucket: "b", key: `k${i}`, value: i }));
    const put = await fetch(`${cluster.node("eu").url}/v1/batch`, json("POST", { items }));
    expect(put.status).toBe(200);
    await cluster.converged();
    await until("ap's log is cut", async () => (await partitionsWithData()).every(isCut), 60_000);
  });
  afterAll(() => cluster.stopAll());

  async function partitionsWithData(): Promise<Partition[]> {
    const { partitions } = (await (await fetch(`${ap.url}/v1/partitions`)).json()) as { partitions: Partition[] };
    return partitions.filter(({ vector }) => Object.keys(vector).length > 0);
  }

  /** What the node said since, once it has ended. */
  async function endOf(logFrom: number): Promise<string> {
    await until("ap has stopped", async () => ap.process === null, 15_000);
    return cluster.log("ap").slice(logFrom);
  }

  function expectAdvice(log: string, reason: RegExp): void {
    expect(log).toMatch(/^starling: the data in .* is damaged \(.*\)\. To restore it from the peers, empty the data/m);
    expect(log).toMatch(reason);
    expect(log, "no stack trace for the operator").not.toMatch(/^\s+at /m);
  }

  async function restoreFromPeers(): Promise<void> {
    emptyAsAdvised(ap.dataDir);
    await cluster.start("ap");
    await cluster.converged();
  }

  // Each test stops ap first, so none has to start it again at its end.
  it("of saved sums: the node starts with the digest it had, and asks its peers", async () => {
    const [sound] = await cluster.digests();
    const [first, second, third] = (await partitionsWithData()).map(({ partition }) => partition);
    await cluster.kill("ap", "SIGTERM");
    await sql(ap, `UPDATE sums SET sealed = zeroblob(length(sealed)) WHERE partition IN (${first}, ${second})`);
    await sql(ap, `UPDATE sums SET pos = pos + 1 WHERE partition = ${third}`);
    await cluster.start("ap");
    for (const { digest, records } of await cluster.digests())
      expect({ digest, records }).toEqual({ digest: sound?.digest, records: KEYS });
    expect(cluster.log("ap").match(/"event":"storage.sums-lost"/g)).toHaveLength(3);
    for (let i = 0; i < KEYS; i++) expect(await (await fetch(`${ap.url}/v1/kv/b/k${i}`)).json()).toBe(i);
    const metrics = async (): Promise<string> => (await fetch(`${ap.url}/metrics`)).text();
    await until("every leaf is sound again", async () => /^starling_damaged_leaves 0$/m.test(await metrics()), 60_000);
    await cluster.converged();
    const child = ap.process;
    await cluster.kill("ap", "SIGTERM");
    expect(child?.exitCode, "the links that healed it are closed with the others").toBe(0);
    // Only the file of a stopped node has all commits.
    expect(await sql(ap, "SELECT count(*) AS marks FROM damaged")).toEqual([{ marks: 0 }]);
  });

  it("of an index: the node builds it again, and goes on", async () => {
    await cluster.kill("ap", "SIGTERM");
    await breakTree(ap, "rows_by_key");
    await cluster.start("ap");
    await cluster.converged();
    expect(await (await fetch(`${ap.url}/v1/kv/b/k1`)).json()).toBe(1);
    expect(cluster.log("ap")).toContain('"event":"storage.index-rebuilt"');
  });

  const update = (change: string) => () => sql(ap, `UPDATE ${change}`);
  it.each([
    ["vectors", update("vectors SET seq = seq + 1"), /vectors: the entry of partition \d+ .* is damaged/],
    ["floors", update("floors SET seq = seq + 1"), /floors: the entry of partition \d+ .* is damaged/],
    ["settings", update("settings SET sealed = zeroblob(length(sealed))"), /setting .* is damaged/],
  ])("of %s: the node refuses to start and says what to do", { timeout: 60_000 }, async (_, damage, reason) => {
    await cluster.kill("ap", "SIGTERM");
    cpSync(ap.dataDir, `${ap.dataDir}.kept`, { recursive: true });
    await damage();
    const from = cluster.log("ap").length;
    await expect(cluster.start("ap")).rejects.toThrow("ended with 1");
    expectAdvice(await endOf(from), reason);
    emptyAsAdvised(ap.dataDir);
    cpSync(`${ap.dataDir}.kept`, ap.dataDir, { recursive: true });
    rmSync(`${ap.dataDir}.kept`, { recursive: true });
  });

  it.each([
    ["a read", "rows", async () => (await fetch(`${ap.url}/v1/kv/b/k1`)).status],
    ["the list of conflicts", "openings_by_age", async () => (await fetch(`${ap.url}/v1/conflicts?order=age`)).status],
  ])(
    "of its structure: %s finds it, and the node stops and says what to do",
    {
      timeout: 90_000,
    },
    async (_, tree, read) => {
      await cluster.kill("ap", "SIGTERM");
      await breakTree(ap, tree);
      const from = cluster.log("ap").length;
      await cluster.start("ap");
      const child = ap.process;
      expect(await read()).toBe(503);
      const log = await endOf(from);
      expect(child?.exitCode).toBe(1);
      expectAdvice(log, /a read failed: SQLITE_CORRUPT/);
      expect(log).toMatch(/"level":"error".*"event":"replica\.failed"/);
      await restoreFromPeers();
      // It answers once it has found that it has its copy again.
      await expect.poll(async () => (await fetch(`${ap.url}/v1/kv/b/k1`)).json(), { timeout: 20_000 }).toBe(1);
    },
  );
});

describe("damage in the file of a node that is alone", () => {
  let cluster: RealCluster;
  beforeAll(async () => {
    cluster = await RealCluster.make(["eu"], SHORT_HISTORY);
    await cluster.startAll();
  });
  afterAll(() => cluster.stopAll());

  it("is named and given up by `starling repair --accept`, which the audit log notes", async () => {
    const eu = cluster.node("eu");
    const statusOf = async (key: string): Promise<number> => (await fetch(`${eu.url}/v1/kv/b/${key}`)).status;
    const starling = async (...words: string[]) => {
      const ended = await starlingWith({ STARLING_NODE: eu.url }, words, 60_000);
      expect(ended.code, ended.stderr).toBe(0);
      return ended;
    };
    for (const key of ["lost", "kept"]) await fetch(`${eu.url}/v1/kv/b/${key}`, json("PUT", 1));
    await cluster.kill("eu", "SIGTERM");
    await sql(eu, "UPDATE rows SET sealed = zeroblob(length(sealed)) WHERE key = CAST('lost' AS BLOB)");
    await cluster.start("eu");
    expect(await statusOf("lost")).toBe(503);
    const health = async (): Promise<string> => (await fetch(`${eu.url}/cluster/health`)).text();
    await expect.poll(health, { timeout: 30_000 }).toContain("starling repair --accept");
    expect((await starling("repair", "--accept", "--dry-run")).stdout).toMatch(/would be accepted.*\nlost: "b\/lost"/);
    expect(await health()).toContain("1 damaged leaves");
    expect((await starling("repair", "--accept", "--yes")).stdout).toMatch(
      /are accepted.*\nlost: "b\/lost"\n.*--bucket b/,
    );
    expect([await statusOf("lost"), await statusOf("kept")]).toEqual([404, 200]);
    expect(await health()).toContain("no damaged leaf");
    const audited = await (await fetch(`${eu.url}/v1/audit?what=repair.accepted`)).json();
    expect(audited).toMatchObject({ what: "repair.accepted", leaves: 1, lost: 1, buckets: ["b"] });
  });

  it("is no reason to delete the only copy that there is", async () => {
    await cluster.kill("eu", "SIGTERM");
    await sql(cluster.node("eu"), "UPDATE counters SET value = value + 1");
    const from = cluster.log("eu").length;
    await expect(cluster.start("eu")).rejects.toThrow("ended with 1");
    const log = cluster.log("eu").slice(from);
    expect(log).toMatch(/^starling: the data in .* is damaged \(counter .*\)\. .* keep the directory/m);
    expect(log).not.toMatch(/\bempty\b|\bpeers\b/);
  });
});
