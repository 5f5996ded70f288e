import { readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { build, type Plugin } from "rolldown";

/** Where `bundleProgram` puts the program, relative to its target. */
export const PROGRAM = "dist/src/main.js";

/** These packages read binaries from their own folders. */
const EXTERNAL = ["sqlite3", "@automerge/automerge", "msgpackr-extract", "cbor-extract"];

/** Bundles another version of the program. That takes less time than compiling it, and a bundle starts faster.
 *  @param root has the sources
 *  @param target has `package.json`, and `node_modules` in it or above it */
export async function bundleProgram(root: string, target: string, plugins: Plugin[] = []): Promise<void> {
  const sources = readdirSync(join(root, "src"), { recursive: true, encoding: "utf8" });
  // The code that starts a thread looks for the thread's file beside itself.
  const entries = ["main.ts", ...sources.filter((path) => path.endsWith(".worker.ts"))];
  await build({
    cwd: root,
    input: Object.fromEntries(entries.map((path) => [basename(path, ".ts"), join(root, "src", path)])),
    platform: "node",
    tsconfig: false,
    external: EXTERNAL,
    transform: { define: { __dirname: "import.meta.dirname", __filename: "import.meta.filename" } },
    plugins,
    output: { dir: join(target, PROGRAM, ".."), format: "esm", comments: false, keepNames: true },
  });
}
