// The two tables of one local store, as rows of the file's tables.

import type { Change, Edit, Stored } from "../device.ts";
import { decode, encode } from "../storage/encoding.ts";
import type { Disk } from "../storage/types.ts";
import type { Database, Sql } from "./database.ts";
import { storedFile, storeFile, sweepFiles } from "./files.ts";

// The key `state` comes after all numbers, as it does in IndexedDB.
const STATE = Number.MAX_SAFE_INTEGER;

interface Row {
  readonly n: number;
  readonly value: string;
}

/** Each file is replaced by its size. */
type StoredEdit = Omit<Edit, "files"> & { readonly files?: Readonly<Record<string, number>> };

export async function openDisk(database: Database, name: string): Promise<Disk> {
  const storeId = await database.transaction(async (sql) => {
    const find = (): Promise<readonly { id: number }[]> => sql("SELECT id FROM copies WHERE name = ?", name);
    if ((await find()).length === 0) await sql("INSERT INTO copies (name) VALUES (?)", name);
    const id = Number((await find())[0]?.id);
    // A process may have exited after it wrote the pieces of a file, and before it wrote their edit.
    await sweepFiles(sql, id);
    return id;
  });
  const rows = (table: string, after: number): Promise<readonly Row[]> =>
    database.sql(`SELECT n, value FROM ${table} WHERE copy = ? AND n > ? ORDER BY n`, storeId, after);
  const editOf = ({ n, value }: Row): Edit => {
    const { files, ...edit } = { ...(decode(value) as StoredEdit), n: Number(n) };
    return files
      ? { ...edit, files: mapped(files, (size, upload) => storedFile(database, storeId, upload, size)) }
      : edit;
  };
  const queued = async (after: number): Promise<Edit[]> => (await rows("edits", after)).map(editOf);
  return {
    read: async () => [(await rows("blocks", 0)).map(({ value }) => decode(value) as Stored), await queued(0)],
    queued,
    async write(changes, ifQueued) {
      if (
        ifQueued &&
        (await database.sql("SELECT 1 FROM edits WHERE copy = ? AND n = ?", storeId, ifQueued)).length === 0
      )
        return null;
      const files = changes.flatMap((change) => Object.entries(filesOf(change) ?? {}));
      try {
        for (const [upload, file] of files) await storeFile(database, storeId, upload, file);
        return await database.transaction((sql) => apply(sql, storeId, changes));
      } catch (error) {
        // If this fails, too, the next open deletes the pieces.
        if (files.length > 0) await sweepFiles(database.sql, storeId).catch(() => {});
        throw error;
      }
    },
    remove: () =>
      database.transaction(async (sql) => {
        for (const table of ["blocks", "edits", "attachments", "pieces"])
          await sql(`DELETE FROM ${table} WHERE copy = ?`, storeId);
        await sql("DELETE FROM copies WHERE id = ?", storeId);
      }),
  };
}

/** Returns the key of the first change. */
async function apply(sql: Sql, storeId: number, changes: readonly Change[]): Promise<unknown> {
  const [counter] = await sql<{ last: number }>("SELECT last_number AS last FROM copies WHERE id = ?", storeId);
  const [attached] = await sql("SELECT 1 FROM attachments WHERE copy = ? LIMIT 1", storeId);
  const before = Number(counter?.last);
  let last = before;
  const keys: unknown[] = [];
  for (const change of changes) {
    const [table, given, value] = change;
    const key = given ?? (value && ++last);
    const n = key === "state" ? STATE : key;
    keys.push(key);
    // An edit that a full disk has refused has no number, and so there is nothing to delete.
    if (n === Infinity && !value) continue;
    if (n === Infinity) throw new Error("an edit can't be stored under the number Infinity");
    const target = table === "copy" ? "blocks" : "edits";
    const drop = (from: string): Promise<unknown> =>
      n === undefined
        ? sql(`DELETE FROM ${from} WHERE copy = ?`, storeId)
        : sql(`DELETE FROM ${from} WHERE copy = ? AND n = ?`, storeId, n);
    if (table === "queue" && attached) await drop("attachments");
    if (!value || n === undefined) {
      await drop(target);
      continue;
    }
    const files = filesOf(change);
    const text = encode(files ? { ...value, files: mapped(files, ({ size }) => size) } : value);
    await sql(`INSERT OR REPLACE INTO ${target} VALUES (?, ?, ?)`, storeId, n, text);
    for (const upload of Object.keys(files ?? {}))
      await sql("INSERT OR IGNORE INTO attachments VALUES (?, ?, ?)", storeId, n, upload);
    if (table === "queue") last = Math.max(last, n);
  }
  if (last > before) await sql("UPDATE copies SET last_number = ? WHERE id = ?", last, storeId);
  // This comes last, because one write may move a file from one edit to another.
  if (attached && changes.some(([table]) => table === "queue")) await sweepFiles(sql, storeId);
  return keys[0];
}

function filesOf(change: Change): Edit["files"] {
  return change[0] === "queue" ? change[2]?.files : undefined;
}

function mapped<A, B>(all: Readonly<Record<string, A>>, map: (one: A, name: string) => B): Record<string, B> {
  return Object.fromEntries(Object.entries(all).map(([name, one]) => [name, map(one, name)]));
}
