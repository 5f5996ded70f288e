import { chmodSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";

const OTHERS = 0o077;
/** The mode bit of a shared directory, such as /tmp. */
const SHARED = 0o1000;
/** The names of a node's files in its data directory. Other files there are not touched. */
const OWN =
  /^(?:(?:data|lock)\.db|consensus\.|cluster\.json|admin-token|node\.(?:log|toml)|(?:audit|commits|copies|queries|security|staged)$)/;

/** Makes sure that only the user of this process can read the data directory and all files that the process writes from now on. Older
 *  versions made files that every user of the machine could read. Returns the reason if the user has no right to change this; else null. */
export function keepPrivate(dataDir: string): string | null {
  process.umask(OTHERS);
  try {
    const { mode } = statSync(dataDir, { throwIfNoEntry: false }) ?? {};
    if (mode === undefined) return null; // it is made later
    if ((mode & SHARED) === 0) withhold(dataDir);
    for (const entry of readdirSync(dataDir, { withFileTypes: true })) {
      const path = join(dataDir, entry.name);
      // A link leads to what may be somebody else's.
      if (!OWN.test(entry.name) || !(entry.isFile() || entry.isDirectory())) continue;
      withhold(path);
      if (entry.isDirectory()) withholdAllIn(path);
    }
    return null;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

function withholdAllIn(folder: string): void {
  for (const entry of readdirSync(folder, { withFileTypes: true, recursive: true }))
    if (entry.isFile() || entry.isDirectory()) withhold(join(entry.parentPath, entry.name));
}

function withhold(path: string): void {
  const { mode } = statSync(path);
  if ((mode & OTHERS) !== 0) chmodSync(path, mode & ~OTHERS & 0o7777);
}
