import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { Connection } from "../../src/storage/sqlite/connection.ts";
import { Readers } from "../../src/storage/sqlite/readers.ts";
import { openSqliteStore } from "../../src/storage/sqlite/store.ts";
import { commitOf, type Store } from "../../src/storage/store.ts";
import { rowOf } from "../../src/storage/store-subject.test-kit.ts";

// The SQLite store's filter of absent keys (src/storage/sqlite/key-filter.ts).

const rowsOf = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, n) => rowOf(`b${n % 3}`, `${prefix}${n}`, "x"));

async function newDir(): Promise<string> {
  const dataDir = await mkdtemp(join(tmpdir(), "starling-filter-"));
  onTestFinished(() => rm(dataDir, { recursive: true, force: true }));
  return dataDir;
}

async function open(dataDir: string): Promise<Store> {
  const store = await openSqliteStore({ dataDir, nowMs: () => 0 });
  onTestFinished(() => store.close());
  await store.load();
  return store;
}

/** How many of 1,000 absent keys the store looks for in its file. */
async function absentKeysRead(store: Store): Promise<number> {
  const reads = vi.spyOn(Readers.prototype, "readRows");
  try {
    expect((await store.readRows(rowsOf("absent", 1_000), Infinity)).filter(Boolean)).toEqual([]);
    return reads.mock.calls.reduce((sum, [keys]) => sum + keys.length, 0);
  } finally {
    reads.mockRestore();
  }
}

/** @param meanwhile runs again and again while the filter is built */
async function untilFiltered(store: Store, meanwhile = async (): Promise<unknown> => null): Promise<void> {
  for (let tries = 0; (await absentKeysRead(store)) > 20; tries++) {
    expect(tries).toBeLessThan(1_000);
    await meanwhile();
  }
}

/** The keys that the store doesn't find. They are asked without their slots, as receipts are. */
async function missing(store: Store, rows: readonly { bucket: string; key: string }[]): Promise<string[]> {
  const found = await store.readRows(
    rows.map(({ bucket, key }) => ({ bucket, key })),
    Infinity,
  );
  return rows.filter((_, at) => !found[at]?.body).map(({ key }) => key);
}

it("finds each row from before its start, from while the filter was built, and from after that", async () => {
  const dataDir = await newDir();
  const odd = ["", "a\0b", "a,b", "ä€😀", "k".repeat(1_024)].map((key) => rowOf("$odd", key, "x"));
  const all = [...rowsOf("before", 20_000), ...odd];
  const first = await open(dataDir);
  await first.commit(commitOf({ rows: all }));
  await first.close();

  const store = await open(dataDir);
  expect(await absentKeysRead(store)).toBe(1_000);
  const write = (rows: typeof all): Promise<void> => {
    all.push(...rows);
    return store.commit(commitOf({ rows }));
  };
  await untilFiltered(store, () => write(rowsOf(`meanwhile${all.length}-`, 10)));
  // The filter grows for these.
  await write(rowsOf("after", 30_000));
  expect(await missing(store, all)).toEqual([]);
  expect(await absentKeysRead(store)).toBeLessThan(20);
});

it("finds rows that waited for their place when the filter was built", async () => {
  const store = await open(await newDir());
  const rows = rowsOf("waiting", 5);
  await store.commit(commitOf({ rows }));
  await untilFiltered(store);
  expect(await missing(store, rows)).toEqual([]);
});

it("finds a row that was deleted and written again", async () => {
  const store = await open(await newDir());
  await untilFiltered(store);
  for (const body of ["x", null, "y"]) {
    await store.commit(commitOf({ rows: [rowOf("b", "k", body)] }));
    expect(await missing(store, [{ bucket: "b", key: "k" }])).toEqual(body ? [] : ["k"]);
  }
});

it("reports a row whose key is damaged as damaged, and not as absent", async () => {
  const dataDir = await newDir();
  const row = rowOf("b", "key", "x");
  const first = await open(dataDir);
  await first.commit(commitOf({ rows: [row] }));
  await first.close();
  const raw = await Connection.open(join(dataDir, "data.db"), "write");
  await raw.exec("UPDATE rows SET key = CAST('kex' AS BLOB)");
  await raw.close();

  const store = await open(dataDir);
  await untilFiltered(store);
  expect(await store.readRows([row], Infinity)).toMatchObject([{ key: "key", body: null }]);
});
