import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { defineConfig, type Plugin, type TestProjectInlineConfiguration } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { ALONE, CAMPAIGNS, ISOLATED, LAST, PURE, QUICK, SIMULATIONS } from "./test/tiers.ts";

/** Whether tests import dist/ in place of the sources. `npm test` and `npm run test:all` build it first. */
const IS_BUILT = process.env.TEST_BUILT === "1" || /^test(?::all)?$/.test(process.env.npm_lifecycle_event ?? "");

/** What takes longest begins first, so that no worker waits for another one at the end. */
const SLOW =
  /seeds|mutants|object-store|readiness|import-export|e2e\/(?:cut|s3|fire-drill|restore-bucket|homes-disks|upgrade-run|kinds-and-events\/table|upgrade-from-released|package|ledger|booking|secure|damage|damaged-file|cluster-life\S*|faults-torn|console|dev|serf|editors|discovery)\.|levels|fuzz/;

class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const projects = [...new Set(sorted.map((file) => file.project.name))];
    const place = (file: TestSpecification): number =>
      2 * projects.indexOf(file.project.name) + (SLOW.test(file.moduleId) ? 0 : 1);
    return sorted.sort((a, b) => place(a) - place(b));
  }
}

// Lets tests import what the compiler has put into dist/, which Node loads by itself. Vitest loads sources more slowly, and
// each use of an import then calls a getter.

const ROOT = import.meta.dirname;
const BUILT = /^(?:crdt|gossip|src|test)\/.*\.ts$/;
/** Tests, and helpers that import one that finds files beside itself. */
const NEVER = /\.test\.ts$|^test\/(?:e2e|tidy)\//;

/** What vitest must leave to Node. */
const IN_DIST = /\/dist\/(?:crdt|gossip|src|test)\/.*\.js$/;

function built(): Plugin {
  return {
    name: "built",
    enforce: "pre",
    resolveId(source, importer) {
      if (importer === undefined || !source.startsWith(".")) return null;
      const path = relative(ROOT, resolve(dirname(importer), source)).replaceAll("\\", "/");
      if (!BUILT.test(path) || NEVER.test(path) || looksBesideItself(path)) return null;
      const compiled = join(ROOT, "dist", path.replace(/\.ts$/, ".js"));
      if (!existsSync(compiled)) throw new Error(`${path} is not built: run node bin/setup.mjs --dev`);
      return compiled;
    },
  };
}

/** The product finds its files from dist/, too; helpers of tests don't. */
function looksBesideItself(path: string): boolean {
  return path.startsWith("test/") && readFileSync(join(ROOT, path), "utf8").includes("import.meta");
}

const QUICK_ISOLATED = QUICK.filter((glob) => /^test\/(?:e2e|storage|runtime\/env)\//.test(glob));

/** CI runs the other quick files again, since `quick` tries few cases of each law. */
const QUICK_WITHOUT_LAWS = QUICK.filter((glob) => !/^test\/(?:crdt|core\/metadata)\//.test(glob));

function project(
  name: string,
  include: readonly string[],
  exclude: readonly string[],
  more: TestProjectInlineConfiguration["test"] = {},
): TestProjectInlineConfiguration {
  return { extends: true, test: { name, include: [...include], exclude: [...exclude], ...more } };
}

export default defineConfig({
  plugins: IS_BUILT ? [built()] : [],
  test: {
    server: { deps: { external: [IN_DIST] } },
    projects: [
      // One process for many files: loading the same modules again costs more than most of these tests.
      project("quick", QUICK, QUICK_ISOLATED, { isolate: false, env: { LAW_RUNS: process.env.LAW_RUNS ?? "25" } }),
      project("quick-isolated", QUICK_ISOLATED, []),
      project("parts", ["test/**/*.test.ts"], [...QUICK, ...ISOLATED, ...CAMPAIGNS, ...SIMULATIONS, ...PURE], {
        isolate: false,
      }),
      project("pure", PURE, [...SIMULATIONS, ...QUICK_WITHOUT_LAWS], { isolate: false }),
      // A process simulates several times as fast once V8 has compiled the nodes' code.
      project("simulations", SIMULATIONS, [...QUICK, ...CAMPAIGNS], { isolate: false }),
      project("campaigns", CAMPAIGNS, []),
      // Nodes wait for each other more than they work.
      project("rest", ISOLATED, [...QUICK, ...ALONE, ...LAST, ...CAMPAIGNS], {
        maxWorkers: 3,
        sequence: { groupOrder: 1 },
      }),
      project("last", LAST, [], { sequence: { groupOrder: 2 } }),
      project("alone", ALONE, [], { maxWorkers: 1, sequence: { groupOrder: 3 } }),
    ],
    // More than two workers would share two cores with the nodes that the end-to-end tests start, and their time-outs would
    // measure that.
    pool: "forks",
    // Tests that measure memory collect garbage first. Set later, while V8 runs, a flag may corrupt data, as Node's manual says.
    // The other two save processor time: simulated nodes make much garbage that dies young.
    execArgv: ["--expose-gc", "--max-semi-space-size=64", "--single-threaded-gc"],
    maxWorkers: 2,
    sequence: { sequencer: SlowFirst },
    // Real nodes on a busy machine take long to start: a time-out is there for what hangs. Long tests set their own.
    testTimeout: 240_000,
    hookTimeout: 240_000,
    allowOnly: false,
    setupFiles: process.env.HTTP_SHARDS ? ["test/api/http/in-home/each-file.setup.ts"] : [],
    coverage: {
      provider: "v8",
      include: [IS_BUILT ? "dist/{crdt,gossip,src}/**/*.js" : "{crdt,gossip,src}/**/*.{ts,tsx}"],
      reportsDirectory: "dist/coverage",
    },
    reporters: ["default", "./test/skipped.reporter.ts"],
  },
});
