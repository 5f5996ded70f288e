import { chmodSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { CliError, EXIT } from "../framework/exit.ts";

const OTHERS = 0o077;
/** The mode bit of a shared directory, such as /tmp. */
const SHARED = 0o1000;
/** The names of a node's files in its data directory. Other files there are not touched. */
const NODE_FILES =
  /^(?:(?:data|lock)\.db|consensus\.|cluster\.json|admin-token|node\.(?:log|toml)|(?:audit|commits|copies|queries|security|staged)$)/;

/** Makes sure that only the user of this process can read the data directory and all files that the process writes from now on. Older
 *  versions made files that every user of the machine could read. Returns the reason if the user has no right to change this; else null.
 *  Throws a CliError if the store then stays readable for all users. */
export function keepPrivate(dataDir: string): string | null {
  process.umask(OTHERS);
  try {
    const { mode } = statSync(dataDir, { throwIfNoEntry: false }) ?? {};
    if (mode === undefined) return null; // the directory is created later
    if ((mode & SHARED) === 0) restrictToOwner(dataDir);
    for (const entry of readdirSync(dataDir, { withFileTypes: true })) {
      const path = join(dataDir, entry.name);
      // Skip symbolic links, whose targets may belong to somebody else.
      if (!NODE_FILES.test(entry.name) || !(entry.isFile() || entry.isDirectory())) continue;
      restrictToOwner(path);
      if (entry.isDirectory()) restrictAllIn(path);
    }
    return null;
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    if (!isReadableByAll(dataDir)) return reason;
    throw new CliError(
      EXIT.failed,
      `every user of this machine can read the data in ${dataDir}, and this node can't change that (${reason}): give the directory to ` +
        "the node's user with chown -R, or run chmod -R o= on it",
    );
  }
}

function isReadableByAll(dataDir: string): boolean {
  try {
    return (statSync(dataDir).mode & 0o001) !== 0 && (statSync(join(dataDir, "data.db")).mode & 0o004) !== 0;
  } catch {
    return false; // there is no store, or not even this user can reach it
  }
}

function restrictAllIn(folder: string): void {
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true }))
    if (entry.isFile() || entry.isDirectory()) restrictToOwner(join(entry.parentPath, entry.name));
}

function restrictToOwner(path: string): void {
  const { mode } = statSync(path);
  if ((mode & OTHERS) !== 0) chmodSync(path, mode & ~OTHERS & 0o7777);
}
