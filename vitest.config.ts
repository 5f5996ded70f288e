import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/** What `npm test` runs: three minutes on two cores. All other test files, new ones too, run in `npm run test:all` and in
 *  `.ci/run` only. Who adds a line here measures what it costs. */
const QUICK = [
  "test/tidy.test.ts",
  "test/property/laws-*.test.ts",
  "test/contract/**/*.test.ts",
  "test/sim/first-seeds.test.ts",
  "test/e2e/cut.test.ts",
  "test/e2e/released.test.ts",
];

/** What starts processes, or guards its own against time and chance: what such a test leaves behind ends with its file. */
const APART = ["test/e2e/**", "test/sim/**", "test/mutants/**", "test/fuzz/**", "test/stories/**"];

/** What counts how much a node bears. */
const ALONE = ["test/e2e/flood.test.ts"];

/** What takes longest begins first, so that no worker waits for another one at the end. */
const SLOW =
  /first-seeds|e2e\/(?:package|ledger|booking|secure|damage|damaged-file|cluster-life\S*|faults-torn|console|dev|serf|editors|discovery)\.|sim\/seeds|levels|fuzz/;

class SlowFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const projects = [...new Set(sorted.map(({ project }) => project.name))];
    const place = ({ project, moduleId }: TestSpecification): number =>
      2 * projects.indexOf(project.name) + (SLOW.test(moduleId) ? 0 : 1);
    return sorted.sort((a, b) => place(a) - place(b));
  }
}

export default defineConfig({
  test: {
    projects: [
      { extends: true, test: { name: "quick", include: QUICK } },
      // One process for many files: loading the same modules again costs more than most of these tests.
      {
        extends: true,
        test: { name: "parts", include: ["test/**/*.test.ts"], exclude: [...QUICK, ...APART], isolate: false },
      },
      {
        extends: true,
        test: {
          name: "rest",
          include: APART.map((folder) => `${folder}/*.test.ts`),
          exclude: [...QUICK, ...ALONE],
          // Nodes wait for each other more than they work.
          maxWorkers: 3,
          sequence: { groupOrder: 1 },
        },
      },
      { extends: true, test: { name: "alone", include: ALONE, maxWorkers: 1, sequence: { groupOrder: 2 } } },
    ],
    // More than two workers would share two cores with the nodes that the end-to-end tests start, and their time-outs would
    // measure that.
    pool: "forks",
    // Tests that measure memory collect garbage first. Set later, while V8 runs, a flag may corrupt data, as Node's manual says.
    execArgv: ["--expose-gc"],
    maxWorkers: 2,
    sequence: { sequencer: SlowFirst },
    // Real nodes on a busy machine take long to start: a time-out is there for what hangs. Long tests set their own.
    testTimeout: 240_000,
    hookTimeout: 240_000,
    allowOnly: false,
    setupFiles: process.env.HTTP_SHARDS ? ["test/http/in-home/each-file.setup.ts"] : [],
    coverage: { provider: "v8", include: ["{crdt,gossip,src}/**/*.{ts,tsx}"], reportsDirectory: "dist/coverage" },
    reporters: ["default", "./test/skipped.reporter.ts"],
  },
});
