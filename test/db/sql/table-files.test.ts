import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import type { KeptTable, StoredVectors, Watermark } from "../../../src/db/sql/backend.ts";
import { fileOf } from "../../../src/db/sql/sqlite/paths.ts";
import { SqliteTables } from "../../../src/db/sql/sqlite/table-files.ts";
import type { Log } from "../../../src/runtime/env/env.ts";
import { Connection } from "../../../src/storage/sqlite/connection.ts";

const TABLE: KeptTable = { table: "t", version: 1, declaration: { bucket: "b", columns: [], indexes: [] } };
const WATERMARK: Watermark = { seen: [[0, Uint8Array.of(0)]], policies: "", endedMs: 0 };
const BOUND: StoredVectors = [[3, Uint8Array.of(1, 2, 3)]];
const log: Log = { debug() {}, info() {}, warn() {}, error() {}, child: () => log };

let dataDir: string;

beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), "starling-table-files-"));
  const file = await new SqliteTables(dataDir, log).open(TABLE);
  await file.write([], [], WATERMARK);
  await file.write([{ key: "k", values: [], conflict: false, expiresMs: null }], [], null, BOUND);
  await file.close();
});
afterEach(() => rm(dataDir, { recursive: true, force: true }));

async function reopened(): Promise<unknown> {
  const file = await new SqliteTables(dataDir, log).open(TABLE);
  const keys = await file.keys(null, 10).finally(() => file.close());
  return { keys, watermark: file.watermark, bound: file.bound };
}

it("a table's file stores the bound with the rows", async () => {
  expect(await reopened()).toEqual({ keys: ["k"], watermark: WATERMARK, bound: BOUND });
});

it("a file of release 0.2.0 is replaced, because it has no bound", async () => {
  const connection = await Connection.open(fileOf(dataDir, TABLE), "create");
  await connection.exec("DELETE FROM _facts WHERE name = 'bound'; UPDATE _facts SET value = '2' WHERE name = 'format'");
  await connection.close();
  expect(await reopened()).toEqual({ keys: [], watermark: null, bound: [] });
});
