import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { IS_FULL_RUN } from "../seed.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/** `.ci/run` sets E2E_MAIN after it has built dist/package. The gate packs that bundle. Elsewhere it may be missing or
 *  stale, so `npm pack` builds it with the `prepack` script, as for a release. */
const PACKS_BUILT_BUNDLE = !IS_FULL_RUN && process.env.E2E_MAIN !== undefined;

/** Packs this checkout, and returns the path of the tarball. */
export function packInto(folder: string): string {
  const args = ["pack", ...(PACKS_BUILT_BUNDLE ? ["--ignore-scripts"] : []), "--silent", "--pack-destination", folder];
  const printed = execFileSync("npm", args, { cwd: ROOT, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
  return join(folder, printed.trim().split("\n").at(-1) ?? "");
}
