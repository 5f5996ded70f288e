import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import sqlite3 from "sqlite3";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { json, RealCluster, until } from "./cluster.ts";

/** A short history, so that logs are cut within the test: whoever was away then catches up by a copy. */
const SHORT_HISTORY = '[replication]\nhistory = "2s"\nsync_interval = "500ms"\n';

let cluster: RealCluster;

async function put(name: string, keys: readonly string[], value: string): Promise<void> {
  await batch(
    name,
    keys.map((key) => ({ action: "put", bucket: "b", key, value })),
  );
}

async function del(name: string, keys: readonly string[]): Promise<void> {
  await batch(
    name,
    keys.map((key) => ({ action: "delete", bucket: "b", key })),
  );
}

async function batch(name: string, items: readonly object[]): Promise<void> {
  const response = await fetch(`${cluster.node(name).url}/v1/batch`, json("POST", { items }));
  const { results } = (await response.json()) as { results: { status: number }[] };
  for (const { status } of results) expect(status).toBeLessThan(300);
}

async function valueAt(name: string, key: string): Promise<unknown> {
  const response = await fetch(`${cluster.node(name).url}/v1/kv/b/${key}`);
  const body: unknown = await response.json();
  return response.status === 200 ? body : response.status;
}

/** All that a node has, key → value, in one answer. */
async function allAt(name: string): Promise<Map<string, unknown>> {
  const text = await (await fetch(`${cluster.node(name).url}/v1/export?bucket=b`)).text();
  const records = text.split("\n").filter((line) => line !== "");
  const parsed = records.map((line) => JSON.parse(line) as { key: string; value: unknown });
  return new Map(parsed.map(({ key, value }) => [key, value]));
}

/** Runs SQL on a node's file, past the node. */
async function sql(name: string, statement: string): Promise<number> {
  const file = join(cluster.node(name).dataDir, "data.db");
  const db = await new Promise<sqlite3.Database>((resolve, reject) => {
    const opened: sqlite3.Database = new sqlite3.Database(file, (error) => (error ? reject(error) : resolve(opened)));
  });
  db.configure("busyTimeout", 5_000);
  const changes = await new Promise<number>((resolve, reject) =>
    db.run(statement, function (error: Error | null) {
      if (error) reject(error);
      else resolve(this.changes);
    }),
  );
  await new Promise((resolve) => db.close(resolve));
  return changes;
}

async function repair(
  name: string,
): Promise<{ state: string; damagedLeaves: number; healedLeaves: number; problems: string[] }> {
  const begun = await fetch(`${cluster.node(name).url}/cluster/repair`, { method: "POST" });
  expect(begun.status).toBe(202);
  const location = begun.headers.get("location") ?? "";
  let last: { state: string } = { state: "running" };
  await until(
    "the repair has ended",
    async () => {
      last = (await (await fetch(`${cluster.node(name).url}${location}`)).json()) as { state: string };
      return last.state !== "running";
    },
    60_000,
  );
  return last as Awaited<ReturnType<typeof repair>>;
}

const keys = (from: number, to: number): string[] => Array.from({ length: to - from }, (_, i) => `k${from + i}`);
const all = (from: number, to: number, value: string): [string, string][] => keys(from, to).map((key) => [key, value]);
/** The number in a row's key. A flush doesn't write rows in the order of their commits, so ids don't tell it. */
const N = "CAST(substr(CAST(key AS TEXT), 2) AS INTEGER)";
const DAMAGE = `UPDATE rows SET sealed = zeroblob(length(sealed)) WHERE bucket = 'b' AND ${N} % 3 = 0 AND ${N} < 60`;
const REMOVE = `DELETE FROM rows WHERE bucket = 'b' AND ${N} % 3 = 1 AND ${N} < 60`;

describe("rows damaged or removed directly in one node's SQLite file", () => {
  beforeAll(async () => {
    cluster = await RealCluster.make(["us", "ap"]);
    await cluster.startAll();
    await put("us", keys(0, 100), "sound");
    await cluster.converged();
    // A clean stop flushes the rows to the file.
    await cluster.kill("ap", "SIGTERM");
    await cluster.start("ap");
    await cluster.converged();
  });
  afterAll(() => cluster.stopAll());

  it("are found and healed by POST /cluster/repair on the running node, and never spread", async () => {
    const [sound] = await cluster.digests();
    expect(await sql("ap", DAMAGE)).toBe(20);
    expect(await sql("ap", REMOVE)).toBe(20);
    const done = await repair("ap");
    expect(done).toMatchObject({ state: "done", problems: [] });
    expect(done.damagedLeaves).toBeGreaterThan(30);
    expect(done.healedLeaves).toBe(done.damagedLeaves);
    for (const { digest, records } of await cluster.digests())
      expect({ digest, records }).toEqual({ digest: sound?.digest, records: 100 });
    await cluster.kill("ap", "SIGTERM"); // so that nothing is answered from memory
    await cluster.start("ap");
    for (const name of ["ap", "us"]) expect(await allAt(name)).toEqual(new Map(all(0, 100, "sound")));
  });

  it("are healed by a read where the checksum tells", async () => {
    await cluster.kill("ap", "SIGTERM");
    expect(await sql("ap", DAMAGE)).toBeGreaterThan(10);
    await cluster.start("ap");
    for (const key of keys(0, 60)) expect(await valueAt("ap", key)).toBe("sound");
    expect(await repair("ap")).toMatchObject({ state: "done", problems: [] });
  });

  it("are not written over by a write: it waits for healing or is told to come again", async () => {
    await cluster.kill("ap", "SIGTERM");
    await sql("ap", DAMAGE);
    await cluster.start("ap");
    for (const key of keys(0, 12)) {
      const response = await fetch(
        `${cluster.node("ap").url}/v1/ops/sets/${key}`,
        json("POST", { ops: [{ op: "add", elements: [1] }] }),
      );
      expect([200, 503]).toContain(response.status);
    }
    // The writes above meet a damaged leaf only by chance. This one names a damaged row, and must replace its value.
    const replace = async (): Promise<boolean> => {
      const { status } = await fetch(`${cluster.node("ap").url}/v1/kv/b/k0`, json("PUT", "new"));
      expect([204, 503]).toContain(status);
      return status === 204;
    };
    await until("the damaged row is replaced", replace, 20_000);
    await repair("ap");
    await cluster.converged();
    for (const key of keys(1, 60)) expect(await valueAt("ap", key)).toBe("sound");
    const replaced = await fetch(`${cluster.node("us").url}/v1/kv/b/k0?siblings`);
    expect(await replaced.json()).toMatchObject({ siblings: [{ value: "new" }] });
  });
});

describe("a node that was away, or came back with old data, while logs were cut", () => {
  beforeAll(async () => {
    cluster = await RealCluster.make(["eu", "us", "ap"], SHORT_HISTORY);
    await cluster.startAll();
  });
  afterAll(() => cluster.stopAll());

  /** All of them, up to what was written last. */
  async function logsAreCut(): Promise<void> {
    const isCut = async (name: string): Promise<boolean> => {
      const answer = await fetch(`${cluster.node(name).url}/v1/partitions`);
      const { partitions } = (await answer.json()) as { partitions: { floor: object; vector: object }[] };
      return partitions.every(({ floor, vector }) => isDeepStrictEqual(floor, vector));
    };
    await until("the logs of eu and us are cut", async () => (await isCut("eu")) && (await isCut("us")), 60_000);
  }

  it("catches up by a copy, and nothing deleted returns", async () => {
    await put("eu", keys(0, 12), "first");
    await cluster.converged();
    await cluster.kill("ap");
    await del("eu", keys(0, 9));
    await put("us", keys(0, 3), "again");
    await until(
      "eu and us equal",
      async () => (await valueAt("eu", "k2")) === "again" && (await valueAt("us", "k8")) === 404,
      10_000,
    );
    await logsAreCut();
    await cluster.start("ap");
    await cluster.converged();
    expect(cluster.log("ap")).toContain("catch-up.adopted");
    expect(await allAt("ap")).toEqual(new Map([...all(0, 3, "again"), ...all(9, 12, "first")]));
  });

  it("an older copy of its data directory, put back, behaves the same", async () => {
    const { dataDir } = cluster.node("eu");
    await put("eu", keys(30, 40), "old");
    await cluster.converged();
    await cluster.kill("eu", "SIGTERM");
    cpSync(dataDir, `${dataDir}.old`, { recursive: true });
    await cluster.start("eu");
    await put("eu", keys(40, 45), "made after the copy");
    await cluster.converged();
    await del("us", keys(30, 38));
    await put("ap", keys(30, 32), "again");
    await cluster.converged();
    await logsAreCut();
    await cluster.kill("eu");
    rmSync(dataDir, { recursive: true });
    cpSync(`${dataDir}.old`, dataDir, { recursive: true });
    await cluster.start("eu");
    await put("eu", ["fresh"], "after the roll-back");
    await cluster.converged();
    const copied = [...all(30, 32, "again"), ...all(38, 40, "old"), ...all(40, 45, "made after the copy")];
    for (const name of ["eu", "us", "ap"]) {
      const there = await allAt(name);
      for (const key of keys(0, 12)) there.delete(key); // of the test before
      expect(there).toEqual(new Map([...copied, ["fresh", "after the roll-back"]]));
    }
  });
});
