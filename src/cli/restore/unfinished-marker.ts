import { existsSync, readdirSync, rmdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { isProcessAlive } from "../../platform.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { mustBeFresh, readIfThere, writeSecretFile } from "../node/cluster-file.ts";

// While a restore writes to a data directory, a file there says so. If the restore is interrupted, no node starts on the directory, and the
// restore can be repeated.

const MARKER_FILE = "restore-unfinished";

interface Marker {
  /** The id of the restoring process. */
  readonly process: number;
  /** What was in the directory before; null: there was no directory. */
  readonly others: readonly string[] | null;
}

/** Throws a CliError if a restore into this directory has begun and not ended. */
export function mustNotBePartlyRestored(dataDir: string): void {
  if (readIfThere(join(dataDir, MARKER_FILE)) === null) return;
  throw new CliError(
    EXIT.failed,
    `${dataDir} has only a part of its data, because a restore was interrupted: repeat that \`starling restore\`, or empty the directory`,
  );
}

/** Marks an empty data directory. A directory in which a restore was interrupted is emptied first. */
export function beginRestore(dataDir: string): void {
  const marker = markerIn(dataDir);
  if (marker === null) mustBeFresh(dataDir, "to restore, use an empty data directory");
  else if (marker.process !== process.pid && isProcessAlive(marker.process))
    throw new CliError(
      EXIT.failed,
      `process ${marker.process} is restoring into ${dataDir}: wait for it, or use another directory`,
    );
  else empty(dataDir, marker.others ?? []);
  const others = marker ? marker.others : existsSync(dataDir) ? readdirSync(dataDir) : null;
  writeSecretFile(join(dataDir, MARKER_FILE), `${JSON.stringify({ process: process.pid, others } satisfies Marker)}\n`);
}

export function endRestore(dataDir: string): void {
  rmSync(join(dataDir, MARKER_FILE));
}

/** Returns the directory to its state before the restore. */
export function undoRestore(dataDir: string): void {
  const { others = [] } = markerIn(dataDir) ?? {};
  empty(dataDir, others ?? []);
  endRestore(dataDir);
  if (others === null) rmdirSync(dataDir);
}

function markerIn(dataDir: string): Marker | null {
  const text = readIfThere(join(dataDir, MARKER_FILE));
  if (text === null) return null;
  try {
    const { process: pid, others } = JSON.parse(text) as Partial<Marker>;
    return { process: Number(pid), others: others === undefined ? [] : others };
  } catch {
    return { process: 0, others: [] }; // it was being written
  }
}

function empty(dataDir: string, others: readonly string[]): void {
  for (const name of readdirSync(dataDir))
    if (name !== MARKER_FILE && !others.includes(name)) rmSync(join(dataDir, name), { recursive: true, force: true });
}
