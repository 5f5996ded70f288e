import { existsSync } from "node:fs";
import { peekCommits } from "./commit-log/open.ts";
import { Connection } from "./connection.ts";
import { dataFileIn } from "./files.ts";
import { loadFlushPosition, loadSettings } from "./load.ts";
import { decodeCommit } from "./write-behind/commit-codec.ts";

// Reads a store's settings, for CLI commands that may run while the node is running.

/** Reads the settings of a node's own store without its lock, so the node may be running or killed. Empty if there is no store. */
export async function peekSettings(dataDir: string): Promise<ReadonlyMap<string, string>> {
  const data = dataFileIn(dataDir);
  if (!existsSync(data)) return new Map();
  // Read the commit log first: any commit that is removed from it meanwhile is already in the file.
  const commits = await peekCommits(dataDir);
  const connection = await Connection.open(data, "read");
  try {
    await connection.run("BEGIN");
    const settings = await loadSettings(connection);
    const position = await loadFlushPosition(connection);
    for (const { stream, seq, payload } of commits)
      if (stream === position?.stream && seq > position.seq)
        for (const { name, value } of decodeCommit(payload).rest?.settings ?? []) settings.set(name, value);
    return settings;
  } finally {
    await connection.close();
  }
}
