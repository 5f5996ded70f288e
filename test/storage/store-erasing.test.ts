import { mkdtemp, readdir, readFile, rm, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { pointerOf, unusedInTree } from "../../src/storage/sqlite/unused-bytes.ts";
import { commitOf, type Store, type StoredRow } from "../../src/storage/store.ts";
import { bytesOf, EU, recordOf } from "../../src/storage/store-subject.test-kit.ts";

const ROWS = 4_000;
const POLL = { timeout: 30_000, interval: 200 };

let dataDir: string;
let store: Store;
beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "starling-erasing-"));
});
afterEach(async () => {
  await store?.close();
  await rm(dataDir, { recursive: true, force: true });
});

async function open(eraseEveryMs: number): Promise<void> {
  store = await openSqliteStore({ dataDir, nowMs: () => 0, eraseEveryMs, flushAfterMs: eraseEveryMs });
}

/** Secret and other rows in turn. Their keys come in no order and their sizes differ, so that SQLite moves them between pages. */
function rowsOf(growth: number): StoredRow[] {
  return Array.from({ length: ROWS }, (_, i) => {
    const [bucket, word] = i % 2 === 0 ? ["gone", "SECRET"] : ["kept", "other"];
    const scattered = Math.imul(i + 1, 2_654_435_761) >>> 0;
    const sizeBytes = i % 101 === 0 ? 9_000 : (scattered % 300) + growth * (scattered % 7);
    const body = bytesOf(`${word}-${i}`.padEnd(sizeBytes, ` ${word}`));
    return { bucket, key: `${word}-${scattered}`, slot: scattered, conflict: false, body };
  });
}

const isSecret = ({ bucket }: StoredRow): boolean => bucket === "gone";

async function secretsInFiles(): Promise<number> {
  const files = (await readdir(dataDir, { recursive: true })).filter((name) => /^data\.db(-wal)?$|\.seg$/.test(name));
  // A segment of the commit log may be removed meanwhile.
  const texts = await Promise.all(files.map((name) => readFile(join(dataDir, name), "latin1").catch(() => "")));
  return texts.join().split("SECRET").length - 1;
}

async function sql(statements: string): Promise<unknown[]> {
  const connection = await Connection.open(join(dataDir, "data.db"), "write");
  await connection.exec(statements);
  return connection.all("PRAGMA integrity_check").finally(() => connection.close());
}

async function expectOnlyOthers(rows: readonly StoredRow[]): Promise<void> {
  await expect.poll(secretsInFiles, POLL).toBe(0);
  await store.close();
  expect(await sql("")).toEqual([{ integrity_check: "ok" }]);
  await open(60_000);
  const kept = rows.filter((row) => !isSecret(row));
  const bodies = (await store.readRows(kept, Infinity)).map((read) => Buffer.from(read?.body ?? []).toString());
  expect(bodies).toEqual(kept.map(({ body }) => Buffer.from(body).toString()));
}

describe("deleted data leaves the files", { timeout: 90_000 }, () => {
  it("of a running store: rows, log, journal and notes of deletions, while it is written to", async () => {
    await open(5);
    const body = bytesOf("SECRET");
    const noted = [{ bucket: "gone", key: "SECRET", seq: 1, atMs: 1, body }];
    await store.commit(commitOf({ log: [recordOf(1, { body })], journal: noted, deletions: noted }));
    for (const rows of [rowsOf(0), rowsOf(30)])
      for (let at = 0; at < ROWS; at += 200) await store.commit(commitOf({ rows: rows.slice(at, at + 200) }));
    expect(await secretsInFiles()).toBeGreaterThan(ROWS);
    const rows = rowsOf(30)
      .filter(isSecret)
      .map((row) => ({ ...row, body: null }));
    const cutLog = [{ partition: 0, actor: EU, seq: 1 }];
    await store.commit(commitOf({ rows, cutLog, forgetBeforeMs: { deletions: 2, journal: 2 } }));
    await expectOnlyOthers(rowsOf(30));
  });

  it("that an earlier release wrote, though nothing is written any more", async () => {
    await open(60_000);
    await store.commit(commitOf({ rows: rowsOf(0) }));
    await store.close();
    await sql("PRAGMA secure_delete = OFF; DELETE FROM rows WHERE bucket = 'gone'");
    expect(await secretsInFiles()).toBeGreaterThan(ROWS);
    await open(5);
    await expectOnlyOthers(rowsOf(0));
  });
});

describe("the unused bytes of a page", () => {
  /** A leaf with cells at 400 and 480, and a freeblock between them. */
  function page(change: Record<number, number> = {}): Buffer {
    const bytes = Buffer.alloc(512);
    bytes.writeUInt8(13);
    const fields = { 1: 440, 3: 2, 5: 400, 8: 400, 10: 480, 442: 40, ...change };
    for (const [at, value] of Object.entries(fields)) bytes.writeUInt16BE(value, Number(at));
    return bytes;
  }

  it("are its gap and its freeblocks", () => {
    expect(unusedInTree(page())).toEqual([
      { from: 12, to: 400 },
      { from: 444, to: 480 },
    ]);
  });

  it.each([
    ["the gap reaches into a cell", { 5: 410 }],
    ["a freeblock reaches into a cell", { 442: 50 }],
    ["a freeblock leads to itself", { 440: 440 }],
    ["a freeblock lies outside", { 1: 600 }],
    ["it has too many cells", { 3: 300 }],
  ])("are none if %s", (_, change) => {
    expect(unusedInTree(page(change))).toEqual([]);
  });

  it("are never looked for in pointer maps, nor in the page that SQLite locks", () => {
    expect([1, 2, 822, 262_145].map((one) => pointerOf(one, 4_096))).toEqual([null, null, null, null]);
    expect([3, 821, 823].map((one) => pointerOf(one, 4_096))).toEqual([
      { map: 2, at: 0 },
      { map: 2, at: 4_090 },
      { map: 822, at: 0 },
    ]);
  });
});

it("the WAL keeps its limit while deleted rows are overwritten", async () => {
  store = await openSqliteStore({ dataDir, nowMs: () => 0, isSmall: true });
  const body = Buffer.alloc(1 << 20, "x");
  const rows = Array.from({ length: 48 }, (_, i) => ({ bucket: "b", key: `k${i}`, slot: i, conflict: false, body }));
  for (const row of rows) await store.commit(commitOf({ rows: [row] }));
  let walBytesMax = 0;
  for (const row of rows) {
    await store.commit(commitOf({ rows: [{ ...row, body: null }] }));
    await store.placeRows();
    walBytesMax = Math.max(walBytesMax, (await stat(join(dataDir, "data.db-wal"))).size);
  }
  // A shard's limit is 4 MiB. A commit that follows a checkpoint closely keeps the WAL from starting over, for one more round.
  expect(walBytesMax).toBeLessThan(24 << 20);
});
