import { readdirSync } from "node:fs";
import { join } from "node:path";
import { QUICK } from "../tiers.ts";

/** The test files in test/e2e that `npm test` doesn't run. */
export function e2eFiles(root: string): string[] {
  return readdirSync(join(root, "test/e2e"), { recursive: true, encoding: "utf8" })
    .map((path) => `test/e2e/${path}`)
    .filter((path) => path.endsWith(".test.ts") && !path.includes("/node_modules/") && !QUICK.includes(path));
}
