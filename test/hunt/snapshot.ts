import { cpSync, mkdtempSync, readdirSync, realpathSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";

/** No test reads these. Other hidden files and folders belong to git, editors and dev clusters. */
const NOT_COPIED = /^(?:\..*|node_modules|coverage|site)$/;

/** Copies a built checkout into a temporary folder, so that edits and builds during a hunt don't change what it tests.
 *  The caller removes the folder. */
export function snapshotOf(root: string): string {
  const copy = realpathSync(mkdtempSync(join(tmpdir(), "starling-hunt-")));
  const filter = (path: string): boolean => basename(path) !== "node_modules" && !/\.d\.ts\.map$/.test(path);
  for (const name of readdirSync(root))
    if (!NOT_COPIED.test(name)) cpSync(join(root, name), join(copy, name), { recursive: true, filter });
  symlinkSync(join(root, "node_modules"), join(copy, "node_modules"), "junction");
  return copy;
}
