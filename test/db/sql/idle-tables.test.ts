import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished, vi } from "vitest";
import { Policies } from "../../../src/core/conflicts/policy.ts";
import { TABLES_MAX } from "../../../src/core/metadata/tables.ts";
import { type KeptTable, TableDamaged } from "../../../src/db/sql/backend.ts";
import { fileOf } from "../../../src/db/sql/sqlite/paths.ts";
import { SqliteTables } from "../../../src/db/sql/sqlite/table-files.ts";
import { Tables } from "../../../src/db/sql/tables.ts";
import { seededRng } from "../../../src/kernel/rng.ts";
import { LOG } from "../../api/postgres/shop.ts";
import { put, ReplicaCluster } from "../../replica/cluster.ts";
import { SimTables } from "../../sim/tables.ts";

const tableOf = (i: number): KeptTable => ({
  table: `t${i}`,
  version: 1,
  declaration: { bucket: "test", prefix: `${i}/`, columns: [], indexes: [] },
});

it("idle tables set no timers and write nothing while another table changes, but still follow the log", async () => {
  const cluster = new ReplicaCluster(1, ["eu"]);
  await cluster.kernel.run(async () => {
    const { replica, node } = await cluster.start("eu");
    const files = Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true });
    const after = vi.fn(node.env.timers.after.bind(node.env.timers));
    const env = { ...node.env, timers: Object.assign(Object.create(node.env.timers), { after }) };
    const declared = new Map(Array.from({ length: TABLES_MAX }, (_, i) => [`t${i}`, tableOf(i)]));
    const plane = { state: { tables: declared }, onChange: () => () => {} };
    const tables = new Tables({ replica, env, policies: new Policies(() => null), plane, files });
    await cluster.until(() => tables.ready.length === TABLES_MAX, "all are built");
    await cluster.kernel.sleep(20_000);

    const written = new Set<string>();
    files.onShown = ({ table }) => void written.add(table);
    after.mockClear();
    await replica.write(put("7/k", "v"));
    await cluster.kernel.sleep(60_000);
    expect(files.rowsOf(tableOf(7))).toHaveLength(1);
    expect([...written]).toEqual(["t7"]);
    expect(after.mock.calls.length).toBeLessThan(20);
    await cluster.kernel.sleep(600_000);
    expect(written.size).toBe(TABLES_MAX);
    await tables.stop();
  });
});

it("an idle table's file is closed, is opened again for a write, and counts as damaged if it was lost meanwhile", async () => {
  const dir = await mkdtemp(join(tmpdir(), "starling-idle-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const table = tableOf(1);
  const file = await new SqliteTables(dir, LOG, { eraseEveryMs: 20 }).open(table);
  const write = (key: string) => file.write([{ key, values: [], conflict: false, expiresMs: null }], [], null);
  // SQLite removes the WAL when the last connection closes.
  const isOpen = (): boolean => existsSync(`${fileOf(dir, table)}-wal`);
  for (const key of ["1/a", "1/b"]) {
    await write(key);
    await expect.poll(isOpen, { timeout: 20_000 }).toBe(false);
  }
  expect([await file.keys(null, 10), isOpen()]).toEqual([["1/a", "1/b"], false]);
  await rm(fileOf(dir, table));
  await expect(write("1/c")).rejects.toThrow(TableDamaged);
  await file.close();
});
