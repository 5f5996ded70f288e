// Looks for a planted bug with tests that are named, by a trap's number or by words: vitest, on the copy in which the bug
// was planted.

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { V8_FLAGS } from "../v8-flags.ts";
import type { NamedFinder, TrapFinder } from "./mutant.ts";
import { runNode } from "./node-process.ts";

/** As ours, but in one process; what it remembers of a run stays in the copy. */
const CONFIG = `import { built, IN_DIST } from "./dist/test/built.plugin.js";
export default {
  cacheDir: "out/vitest",
  plugins: [built(import.meta.dirname)],
  test: {
    include: ["test/**/*.test.ts"],
    setupFiles: ["test/each-file.setup.ts"],
    server: { deps: { external: [IN_DIST] } },
    pool: "forks",
    execArgv: ${JSON.stringify(V8_FLAGS)},
    maxWorkers: 1,
    testTimeout: 120_000,
    bail: 1,
  },
};
`;
const TIMEOUT_MS = 480_000;

export function patternOf(finder: TrapFinder | NamedFinder): string {
  return "item" in finder ? `items? (\\d+ and )?${finder.item}\\b` : finder.named.source;
}

interface Results {
  readonly numPassedTests: number;
  readonly testResults: readonly {
    readonly status: string;
    readonly message: string;
    readonly assertionResults: readonly { readonly status: string; readonly fullName: string }[];
  }[];
}

/** The first red test, or null when all are green. Throws when no test ran: a file that can't be loaded finds nothing. */
export async function redTest(folder: string, finder: TrapFinder | NamedFinder): Promise<string | null> {
  const { tests } = finder;
  writeFileSync(join(folder, "vitest.config.mjs"), CONFIG);
  const output = join(folder, "out", "tests.json");
  rmSync(output, { force: true });
  const pattern = patternOf(finder);
  const vitest = join(folder, "node_modules/vitest/vitest.mjs");
  const args = [vitest, "run", tests, "-t", pattern, "--root", folder, "--reporter=json", `--outputFile=${output}`];
  const { isLate, stdout, stderr } = await runNode([...args, "--configLoader=native"], folder, TIMEOUT_MS);
  if (isLate) return "never ends";
  if (!existsSync(output)) throw new Error(`vitest said nothing of ${tests}: ${stdout}${stderr}`);
  const results = JSON.parse(readFileSync(output, "utf8")) as Results;
  const cases = results.testResults.flatMap(({ assertionResults }) => assertionResults);
  const red = cases.find(({ status }) => status === "failed");
  if (!red && results.numPassedTests === 0)
    throw new Error(`no test of ${tests} ran for ${pattern}: ${results.testResults.map((file) => file.message)}`);
  return red ? `test: ${red.fullName}` : null;
}
