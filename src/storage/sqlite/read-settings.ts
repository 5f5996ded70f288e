import { existsSync } from "node:fs";
import { Connection } from "./connection.ts";
import { dataFileIn } from "./files.ts";
import { loadSettings } from "./load.ts";

// Reads a store's settings for commands that run beside its node.

/** Reads the settings of a store without its lock, so its node may be running. Empty if there is no store. */
export async function peekSettings(dataDir: string): Promise<ReadonlyMap<string, string>> {
  const data = dataFileIn(dataDir);
  if (!existsSync(data)) return new Map();
  const connection = await Connection.open(data, "read");
  try {
    return await loadSettings(connection);
  } finally {
    await connection.close();
  }
}
