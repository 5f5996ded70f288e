// `starlingdb/client/offline/sqlite`: local stores in a file, for Node and React Native.

import { storageOn } from "../storage/one-process.ts";
import type { OfflineStorage } from "../storage/types.ts";
import { openDatabase } from "./database.ts";
import { openDisk } from "./disk.ts";
import { driverOf, type SqliteDatabase } from "./drivers.ts";

export type { SqliteDatabase, SqliteDriver, SqlValue } from "./drivers.ts";

/** Creates a storage from a database that is used for nothing else. The storage's `close` closes the database.
 *  Rejects with `in-use` while another process, or another call of this function, has the file. */
export async function openSqlite(database: SqliteDatabase): Promise<Required<OfflineStorage>> {
  const file = await openDatabase(driverOf(database));
  return storageOn({
    open: (name) => openDisk(file, name),
    names: async () => (await file.sql<{ name: string }>("SELECT name FROM copies")).map(({ name }) => name),
    close: file.close,
  });
}
