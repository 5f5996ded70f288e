// npm run -s test:left-out: prints the test files that the gate leaves out on this commit, one in each line.
// It explains the choice on standard error. Build first.

import { recentlyChanged, seedOfCommit } from "../commit.ts";
import { cpuTimes } from "../cpu-times.ts";
import { e2eFiles } from "./files.ts";
import { nameOf, SHARES, select } from "./selection.ts";

const root = process.cwd();
const seed = seedOfCommit(root);
const { core, share, ofChanges, leftOut } = select({
  files: e2eFiles(root),
  cpuSeconds: cpuTimes(root),
  changed: recentlyChanged(root),
  seed,
});

const names = (files: readonly string[]): string => files.map(nameOf).sort().join(", ") || "none";
console.error(`ci: the core of test/e2e: ${names(core)}`);
console.error(`ci: share ${(seed % SHARES) + 1} of ${SHARES}: ${names(share)}`);
console.error(`ci: for recent changes: ${names(ofChanges)}`);
for (const file of leftOut) console.log(file);
