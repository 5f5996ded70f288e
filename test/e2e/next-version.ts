import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { LEVEL_KNOWN } from "../../src/core/metadata/state.ts";
import { MAIN } from "./cluster.ts";

export const NEXT_BUILD = "20200101.fffffff";

/** Makes this build as the next version would be: it knows one feature level more, and was built from another commit.
 *  @returns the path of its program */
export function nextVersion(dir: string): string {
  const root = join(MAIN, "../../..");
  const next = join(dir, "next");
  for (const name of ["dist/src", "dist/crdt", "dist/gossip", "package.json"])
    cpSync(join(root, name), join(next, name), { recursive: true });
  symlinkSync(join(root, "node_modules"), join(next, "node_modules"));
  const path = join(next, "dist/src/core/metadata/state.js");
  const [text, now] = [readFileSync(path, "utf8"), /LEVEL_KNOWN = \d+;/];
  expect(text).toMatch(now);
  writeFileSync(path, text.replace(now, `LEVEL_KNOWN = ${LEVEL_KNOWN + 1};`));
  writeFileSync(join(next, "dist/src/build-id"), NEXT_BUILD);
  return join(next, "dist/src/main.js");
}
