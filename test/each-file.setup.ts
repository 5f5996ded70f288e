import { randomUUID } from "node:crypto";
import { rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterAll, afterEach } from "vitest";
import { cpuMsWithChildren } from "./cpu-times.ts";
import { IS_FULL_RUN, SEED } from "./seed.ts";
import { isolateFromAws } from "./without-aws.ts";

// Vitest runs this before each test file. It sets defaults, and measures the file's CPU time for .ci/count.reporter.mjs.

isolateFromAws(process.env);
// Nodes record their data directories here. Test files must neither share these records, nor write them to the user's home.
const stateHome = join(tmpdir(), `starling-state-${randomUUID()}`);
process.env.XDG_STATE_HOME = stateHome;
afterAll(() => rmSync(stateHome, { recursive: true, force: true }));
fc.configureGlobal({ seed: SEED });
// Simulated nodes have 8 partitions. With the 64 of real nodes (SIM_PARTITION_BITS=6), an idle cluster costs more than twice as much.
process.env.SIM_PARTITION_BITS ??= "3";

// A randomized test has its seeds in its name. If it fails, its error says how to get the same seeds again.
afterEach(({ task }) => {
  const error = task.result?.errors?.[0];
  if (!error || !/\bseeds? \d/.test(task.fullTestName)) return;
  error.message += `\nRepeat with: TEST_SEED=${SEED} ${IS_FULL_RUN ? "TEST_ALL=1 " : ""}npx vitest run ${task.file.name}`;
});

const before = cpuMsWithChildren();
// biome-ignore lint/correctness/noEmptyPattern: vitest requires a pattern as the first parameter
afterAll(({}, file) => {
  Object.assign(file.meta, { cpuMs: cpuMsWithChildren() - before });
});
