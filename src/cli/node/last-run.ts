import { statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { CliError, EXIT } from "../framework/exit.ts";
import { readIfThere, writeSecretFile } from "./cluster-file.ts";

// What a node remembers of its last run, in a file beside its data directory.

/** The last known state of a data directory. It is stored beside the directory, which may be lost, or on a disk that isn't mounted.
 *  An empty directory would then look like that of a new node. The file has no secrets. */
export interface LastRun {
  readonly node: string;
  /** The cluster's name; null if the node asked to join a cluster and has not been accepted yet. */
  readonly cluster: string | null;
  /** The client addresses of the other nodes. Empty if the node was alone. */
  readonly others: readonly string[];
  /** True if the directory was the root of a disk. */
  readonly hadDisk: boolean;
}

export function lastRunPath(dataDir: string): string {
  return `${resolve(dataDir)}.past.json`;
}

/** Returns the stored state; null if there is none, or if this version can't read it. */
export function readLastRun(dataDir: string): LastRun | null {
  const text = readIfThere(lastRunPath(dataDir));
  if (text === null) return null;
  try {
    const { node, cluster, others, hadDisk }: Record<keyof LastRun, unknown> = JSON.parse(text);
    const isPast = typeof node === "string" && (cluster === null || typeof cluster === "string");
    if (!isPast || !Array.isArray(others)) return null;
    return { node, cluster, others: others.map(String), hadDisk: hadDisk === true };
  } catch {
    return null;
  }
}

/** Stores the state. Throws a CliError if that fails: the node's user may not be allowed to write beside the directory. */
export function saveLastRun(dataDir: string, past: Omit<LastRun, "hadDisk">): void {
  const lastRun: LastRun = { ...past, hadDisk: isDisk(dataDir) };
  try {
    writeSecretFile(lastRunPath(dataDir), `${JSON.stringify(lastRun, null, 2)}\n`);
  } catch (error) {
    if (!(lastRun.hadDisk && error instanceof CliError)) throw error;
    // In a container, the node often can't write to the parent directory of a volume.
    throw new CliError(
      EXIT.failed,
      `${error.message}. Without this file, an emptied disk looks like that of a new node: set node.data_dir to a directory on the disk, such as ${resolve(dataDir)}/node`,
    );
  }
}

/** Returns the last run if the node of this empty directory has something to wait for: other members, or its disk. Otherwise null. */
export function lastRunOfEmptyDir(dataDir: string): LastRun | null {
  const past = readLastRun(dataDir);
  return past !== null && (hadOthers(past) || (past.hadDisk && !isDisk(dataDir))) ? past : null;
}

function hadOthers({ cluster, others }: LastRun): boolean {
  return cluster === null || others.length > 0;
}

function isDisk(dataDir: string): boolean {
  const path = resolve(dataDir);
  const device = (of: string): number | undefined => statSync(of, { throwIfNoEntry: false })?.dev;
  const own = device(path);
  return own !== undefined && own !== device(dirname(path));
}
