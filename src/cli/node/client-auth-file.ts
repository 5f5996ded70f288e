import { join } from "node:path";
import type { Values } from "../../runtime/config/settings.ts";
import { readIfThere, writeSecretFile } from "./cluster-file.ts";

const pathIn = (dataDir: string): string => join(dataDir, "security", "clients");

/** Stores whether clients must present a token, when a node bootstraps or joins a secured cluster, or joins through a member that requires
 *  tokens. If the node is later started without this setting, it must not be open to everybody. */
export function saveClientAuth(dataDir: string, clients: Values["security.clients"]): void {
  // The default needs no file, and 0.2.0 can't read this value.
  if (clients === "auto") return;
  writeSecretFile(pathIn(dataDir), `${clients}\n`);
}

/** Returns the stored `security.clients`; null if there is none. */
export function readClientAuth(dataDir: string): string | null {
  return readIfThere(pathIn(dataDir))?.trim() ?? null;
}
