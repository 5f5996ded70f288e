import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { afterAll, afterEach, expect, it } from "vitest";
import { Reader } from "../../../src/db/sql/sqlite/reader.ts";
import { Connection } from "../../../src/storage/sqlite/connection.ts";

const ENDLESS = "WITH RECURSIVE a(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM a) SELECT count(*) FROM a";
/** Keeps more than any machine has room for. */
const HEAVY = `WITH RECURSIVE a(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM a)
  SELECT x, lag(b) OVER (ORDER BY x) FROM (SELECT x, hex(zeroblob(50000)) AS b FROM a)`;
const MIB = 2 ** 20;

const folder = mkdtempSync(join(tmpdir(), "starling-reader-"));
const readers: Reader[] = [];

async function open(files: Readonly<Record<string, string>> = {}): Promise<Reader> {
  const reader = await Reader.open(Object.entries(files).map(([table, path]) => ({ table, path, copy: null })));
  readers.push(reader);
  return reader;
}

async function ask(
  reader: Reader,
  sql: string,
  params: (string | number | Uint8Array)[] = [],
  bytesMax = MIB,
): Promise<unknown> {
  const bare = sql.replaceAll(/\?\d/g, "NULL");
  return reader.read(await reader.prepare(sql, bare, 1_000), params, bytesMax);
}

afterEach(async () => {
  for (const reader of readers.splice(0)) await reader.close();
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

it("a statement that was ended is never taken for one that found nothing", async () => {
  const reader = await open();
  await reader.prepare(ENDLESS, ENDLESS, 1_000);
  // Some engines end a connection with its statement.
  for (let i = 0; i < 100 && reader.isUsable; i++) {
    let hasEnded = false;
    const ending = ask(reader, ENDLESS).finally(() => {
      hasEnded = true;
    });
    const interrupting = (async () => {
      while (!hasEnded) await sleep(2).then(() => reader.interrupt()); // none is heard before it runs
    })();
    await expect(ending).rejects.toThrow("interrupted");
    await interrupting;
  }
});

it("an interrupt while a statement is prepared leaves a reader that works, or one that says it is unusable", async () => {
  for (let i = 0; i < 40; i++) {
    const reader = await open();
    let hasEnded = false;
    const preparing = reader.prepare("SELECT 1", "SELECT 1", 1).catch(() => {});
    void preparing.then(() => {
      hasEnded = true;
    });
    for (let turn = 0; !hasEnded; turn++) {
      if (turn >= i * 4) for (let again = 0; again < 200; again++) reader.interrupt();
      await nextTurn();
    }
    if (reader.isUsable) expect(await ask(reader, "SELECT 2")).toEqual([[2]]);
    await readers.pop()?.close();
  }
});

it("a statement that takes too much memory fails, and others go on", async () => {
  const [heavy, other] = [await open(), await open()];
  const failing = expect(ask(heavy, HEAVY)).rejects.toThrow("out of memory");
  expect(await ask(other, "SELECT 1")).toEqual([[1]]);
  await failing;
  expect(await ask(other, "SELECT 2")).toEqual([[2]]);
});

it("values are what they are in SQLite", async () => {
  const reader = await open();
  const sql = "SELECT 7 / ?1, 7 / ?2, typeof(?3), typeof(?4), 9007199254740993, 2.0, x'00ff', NULL";
  const row = [3, 2.8, "text", "blob", 9_007_199_254_740_993n, 2, Buffer.from([0, 255]), null];
  expect(await ask(reader, sql, [2, 2.5, "a", Buffer.alloc(0)])).toEqual([row]);
});

it("an answer that is too large, or has a value that is, comes not at all", async () => {
  const reader = await open();
  const rows =
    "WITH RECURSIVE a(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM a LIMIT 900) SELECT hex(zeroblob(50)) FROM a";
  expect(await ask(reader, rows)).toHaveLength(900);
  expect(await ask(reader, rows, [], 50_000)).toBe(null);
  await expect(ask(reader, "SELECT hex(zeroblob(600000))")).rejects.toThrow("too big");
});

it("a statement reads the files that it is given, and writes none", async () => {
  const path = join(folder, "a table's file?.sqlite");
  const file = await Connection.open(path, "create");
  await file.exec("CREATE TABLE shop (n INTEGER); INSERT INTO shop VALUES (1)");
  await file.close();
  const reader = await open({ shop: path });
  expect(await ask(reader, "SELECT n FROM shop")).toEqual([[1]]);
  for (const sql of ["DELETE FROM shop", "INSERT INTO shop VALUES (2) RETURNING n", `ATTACH '${path}' AS again`])
    await expect(ask(reader, sql)).rejects.toThrow("syntax error");
  expect(await ask(reader, "SELECT n FROM shop")).toEqual([[1]]);
});

it("a copy has the rows of one caller after the other, and a reader whose copy has failed is used no more", async () => {
  const path = join(folder, "carts.sqlite");
  const copy = "CREATE TABLE carts (key TEXT PRIMARY KEY) WITHOUT ROWID";
  const file = await Connection.open(path, "create");
  await file.exec(`${copy}; INSERT INTO carts VALUES ('a'), ('a/'), ('a/\u{10ffff}'), ('a0'), ('b/1')`);
  await file.close();
  const reader = await Reader.open([{ table: "carts", path, copy }]);
  readers.push(reader);
  const fill = (...prefixes: string[]): Promise<void> =>
    reader.fill(new Map([["carts", prefixes.map((prefix) => ({ prefix, isExact: !prefix.endsWith("/") }))]]));
  for (const [prefixes, keys] of [
    [["a/"], "a/,a/\u{10ffff}"],
    [["a", "b/"], "a,b/1"],
    [["a\0/", "'/"], ""],
  ] as const) {
    await fill(...prefixes);
    expect(String(await ask(reader, "SELECT key FROM carts"))).toBe(keys);
    await reader.empty();
    expect(reader.isUsable).toBe(true);
  }
  await expect(fill("a", "a")).rejects.toThrow("UNIQUE");
  expect(reader.isUsable).toBe(false);
});
