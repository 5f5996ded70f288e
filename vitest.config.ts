import { join, relative } from "node:path";
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { WITHOUT_HOME } from "./test/api/http/in-home/exceptions.ts";
import { built, IN_DIST } from "./test/built.plugin.ts";
import { cpuTimes } from "./test/cpu-times.ts";
import { ALONE, ISOLATED, LAST, QUICK } from "./test/tiers.ts";
import { V8_FLAGS } from "./test/v8-flags.ts";

const ROOT = import.meta.dirname;

/** Whether tests import dist/ in place of the sources. `npm test` and `npm run test:all` build it first. */
const IS_BUILT = process.env.TEST_BUILT === "1" || /^test(?::all)?$/.test(process.env.npm_lifecycle_event ?? "");

/** Starts the most expensive files first, so that no worker waits for another one at the end. The order doesn't depend on
 *  earlier runs, as Vitest's own order does. */
class ExpensiveFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const seconds = cpuTimes(ROOT);
    const cost = (file: TestSpecification): number => seconds.get(relative(ROOT, file.moduleId)) ?? 0;
    const projects = [...new Set((await super.sort(files)).map((file) => file.project.name))];
    const place = (file: TestSpecification): number => projects.indexOf(file.project.name);
    return [...files].sort((a, b) => place(a) - place(b) || cost(b) - cost(a) || (a.moduleId < b.moduleId ? -1 : 1));
  }
}

const QUICK_ISOLATED = QUICK.filter((glob) => /^test\/(?:e2e|storage|runtime\/env)\//.test(glob));

/** `in-process` runs the other quick files again, since `quick` tries few cases of each law. */
const QUICK_WITHOUT_LAWS = QUICK.filter((glob) => !glob.startsWith("test/crdt/laws-"));

/** These would run in the same way as without HTTP_SHARDS. */
const NOT_IN_A_HOME = process.env.HTTP_SHARDS ? WITHOUT_HOME.map((name) => `test/api/http/${name}.test.ts`) : [];

/** The files that the gate leaves out (test/gate/selection.ts). `.ci/run` sets the variable. */
const LEFT_OUT = process.env.CI_LEFT_OUT?.split("\n").filter(Boolean) ?? [];

/** Whether the tests that pack the package also build it (test/e2e/tarball.ts). They must then take turns. */
const REBUILDS_PACKAGE = process.env.TEST_ALL === "1" || process.env.E2E_MAIN === undefined;

/** Some folders in test/e2e install packages, which may come with tests of their own. */
const INSTALLED = "**/node_modules/**";

function project(
  name: string,
  include: readonly string[],
  exclude: readonly string[],
  more: TestProjectInlineConfiguration["test"] = {},
): TestProjectInlineConfiguration {
  return {
    extends: true,
    test: { name, include: [...include], exclude: [...exclude, INSTALLED, ...NOT_IN_A_HOME, ...LEFT_OUT], ...more },
  };
}

export default defineConfig({
  plugins: IS_BUILT ? [built(ROOT)] : [],
  // Tests import the examples.
  resolve: {
    alias: [
      { find: "starlingdb/app", replacement: join(ROOT, "src/client/app/index.ts") },
      { find: /^starlingdb\/client$/, replacement: join(ROOT, "src/client/index.ts") },
      { find: /^starlingdb\/client\/(lock|query)$/, replacement: join(ROOT, "src/client/$1.ts") },
    ],
  },
  test: {
    server: { deps: { external: [IN_DIST] } },
    projects: [
      // One process for many files: loading the same modules again costs more than most of these tests.
      project("quick", QUICK, QUICK_ISOLATED, { isolate: false, env: { LAW_RUNS: process.env.LAW_RUNS ?? "25" } }),
      project("quick-isolated", QUICK_ISOLATED, []),
      // A process simulates several times as fast once V8 has compiled the nodes' code.
      project("in-process", ["test/**/*.test.ts"], [...QUICK_WITHOUT_LAWS, ...ISOLATED], { isolate: false }),
      // Real nodes often wait for each other, so a third worker keeps both cores busy.
      project("isolated", ISOLATED, [...QUICK, ...ALONE, ...LAST], { maxWorkers: 3, sequence: { groupOrder: 1 } }),
      project("last", LAST, [], { ...(REBUILDS_PACKAGE && { maxWorkers: 1 }), sequence: { groupOrder: 2 } }),
      project("alone", ALONE, [], { maxWorkers: 1, sequence: { groupOrder: 3 } }),
    ],
    pool: "forks",
    execArgv: [...V8_FLAGS],
    maxWorkers: 2,
    sequence: { sequencer: ExpensiveFirst },
    // Real nodes on a busy machine take long to start: a time-out is there for what hangs. Long tests set their own.
    testTimeout: 240_000,
    hookTimeout: 240_000,
    // The default of 1 s is less than one CLI process needs on a busy machine.
    expect: { poll: { timeout: 60_000 } },
    allowOnly: false,
    setupFiles: [
      "test/each-file.setup.ts",
      "test/api/http/traffic/each-file.setup.ts",
      ...(process.env.HTTP_SHARDS ? ["test/api/http/in-home/each-file.setup.ts"] : []),
    ],
    reporters: ["default", "./test/skipped.reporter.ts"],
  },
});
