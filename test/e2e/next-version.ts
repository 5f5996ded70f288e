import { cpSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { LEVEL_KNOWN } from "../../src/kernel/features.ts";
import { bundleProgram, PROGRAM } from "./bundle-program.ts";
import { MAIN } from "./cluster.ts";

export const NEXT_BUILD = "20200101.fffffff";

/** Makes this build as the next version would be: it knows one feature level more, and was built from another commit.
 *  @returns the path of its program */
export async function nextVersion(dir: string): Promise<string> {
  const root = join(MAIN, "../../..");
  const next = join(dir, "next");
  cpSync(join(root, "package.json"), join(next, "package.json"));
  symlinkSync(join(root, "node_modules"), join(next, "node_modules"));
  const handler = (text: string): string => {
    const table = "export const FEATURES = {";
    expect(text).toContain(table);
    return text.replace(table, `${table} ofNextVersion: ${LEVEL_KNOWN + 1},`);
  };
  const filter = { id: /\/src\/kernel\/features\.ts$/ };
  await bundleProgram(root, next, [{ name: "next feature level", transform: { filter, handler } }]);
  writeFileSync(join(next, PROGRAM, "../build-id"), NEXT_BUILD);
  return join(next, PROGRAM);
}
