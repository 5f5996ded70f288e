import { randomUUID } from "node:crypto";
import type { Dirent } from "node:fs";
import { mkdir, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { assert } from "../../../../kernel/assert.ts";
import { removeFile, renamePath, syncDirectory } from "../../../../platform.ts";
import { type Target, TargetError } from "../../backup-target.ts";

// The backup target for a file system. Files are written atomically.

/** The name prefix of a file that is still being written. Retention removes leftovers (src/cluster/backup/archive/archive.ts). */
const UNFINISHED = ".unfinished-";

/** A local or mounted directory. Only the user that runs this process can read it. */
export function directoryTarget(path: string): Target {
  const root = resolve(path);
  const fullPathOf = (name: string): string => {
    assert(!name.split("/").some((part) => /^\.*$/.test(part)), "names of backup files stay within their folder");
    return join(root, name);
  };
  return {
    async put(name, bytes) {
      const fullPath = fullPathOf(name);
      // A UUID, not the process id: nodes in containers all have the id 1, and write to one directory.
      const unfinished = join(dirname(fullPath), `${UNFINISHED}${randomUUID()}`);
      await mkdir(dirname(fullPath), { recursive: true, mode: 0o700 }).catch(failed("write", fullPath));
      try {
        await writeDurably(unfinished, bytes);
        await renamePath(unfinished, fullPath);
        await syncDirectory(dirname(fullPath));
      } catch (error) {
        await rm(unfinished, { force: true }).catch(() => {});
        failed("write", fullPath)(error);
      }
    },
    get: (name) =>
      readFile(fullPathOf(name)).then(
        (bytes) => new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length),
        (error: NodeJS.ErrnoException) => (error.code === "ENOENT" ? null : failed("read", fullPathOf(name))(error)),
      ),
    async *list(folder) {
      for (const name of await filesIn(folder === "" ? root : fullPathOf(folder))) {
        const path = folder === "" ? name : `${folder}/${name}`;
        // Null: the file was renamed or removed since the folder was read.
        const stats = await stat(fullPathOf(path)).catch((error: NodeJS.ErrnoException) =>
          error.code === "ENOENT" ? null : failed("read", fullPathOf(path))(error),
        );
        if (stats) yield { name: path, sizeBytes: stats.size, changedMs: stats.mtimeMs };
      }
    },
    remove: (name) => removeFile(fullPathOf(name)).catch(failed("remove", fullPathOf(name))),
  };
}

async function writeDurably(path: string, bytes: Uint8Array): Promise<void> {
  const file = await open(path, "w", 0o600);
  try {
    await file.writeFile(bytes);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Returns the names of the files in a folder and below it. */
async function filesIn(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { withFileTypes: true }).catch((error: NodeJS.ErrnoException): Dirent[] =>
    error.code === "ENOENT" ? [] : failed("read", folder)(error),
  );
  const names = entries.map(async (entry) => {
    // Only root may read this folder of a mounted disk. No archive has this name.
    if (entry.name === "lost+found") return [];
    if (entry.isDirectory()) return (await filesIn(join(folder, entry.name))).map((name) => `${entry.name}/${name}`);
    return entry.isFile() ? [entry.name] : [];
  });
  return (await Promise.all(names)).flat();
}

function failed(verb: string, path: string): (error: unknown) => never {
  return (error) => {
    const why = error instanceof Error ? ((error as NodeJS.ErrnoException).code ?? error.message) : String(error);
    throw new TargetError(`cannot ${verb} ${path}: ${why}`);
  };
}
