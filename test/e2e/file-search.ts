import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";

// Searches the files of running nodes for plain text, their commit logs included.

/** The paths of the files that have the text, relative to the folder. */
export function filesWith(text: string, folder: string): string[] {
  return overStableFiles(() =>
    readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => {
      const path = join(folder, name);
      return statSync(path).isFile() && readFileSync(path).includes(text);
    }),
  );
}

/** Repeats a walk if a file vanished under it. A node removes a segment of its commit log once the rows are in another file, which the
 *  walk may have read before. */
export function overStableFiles<T>(walk: () => T, attempts = 5): T {
  try {
    return walk();
  } catch (error) {
    if (attempts === 1 || (error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    return overStableFiles(walk, attempts - 1);
  }
}
