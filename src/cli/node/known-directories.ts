import { homedir } from "node:os";
import { isAbsolute, join, resolve } from "node:path";
import type { Values } from "../../runtime/config/settings.ts";
import { formatAddress } from "../../runtime/env/env.ts";
import { hasData, readIfThere, writeSecretFile } from "./cluster-file.ts";

// A relative data directory depends on the working directory, so a node that starts in another folder finds nothing beside it. The node
// therefore records the absolute path in its user's state directory, in one file for each node id and client address.
// The record is only a safeguard: a user without a home, or with a read-only one, can run nodes too.

/** Records where this node has its data, if that depends on the working directory. */
export function rememberDataDir(values: Values): void {
  const dataDir = values["node.data_dir"];
  if (isAbsolute(dataDir)) return;
  try {
    writeSecretFile(recordPath(values), resolve(dataDir));
  } catch {
    // The node runs without the record.
  }
}

/** Returns the directory in which this node ran before, if that still has data; otherwise null. */
export function earlierDataDir(values: Values): string | null {
  try {
    const earlier = readIfThere(recordPath(values));
    return earlier && hasData(earlier) ? earlier : null;
  } catch {
    return null;
  }
}

function recordPath(values: Values): string {
  const given = process.env.XDG_STATE_HOME ?? "";
  const stateHome = isAbsolute(given) ? given : join(homedir(), ".local", "state");
  const address = encodeURIComponent(formatAddress(values["client.bind"]));
  return join(stateHome, "starling", "data-dirs", `${values["node.id"]}@${address}`);
}
