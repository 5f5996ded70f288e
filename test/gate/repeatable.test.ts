import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { expect, it, onTestFinished } from "vitest";
import { SEED } from "../seed.ts";

/** The names of their tests show the seeds and the planted bugs that were chosen. */
const RANDOMIZED = ["test/crdt/lifetimes.test.ts", "test/mutants/mutants.test.ts"];

it("an empty commit changes neither the test files that the gate runs, nor their cases", () => {
  const history = mkdtempSync(join(tmpdir(), "starling-history-"));
  onTestFinished(() => rmSync(history, { recursive: true }));
  const inherited = Object.entries(process.env).filter(([name]) => !/^(?:GIT_|VITEST|TEST_SEED|CI_)/.test(name));
  // The programs run in this checkout, but git shows them a scratch history. Its dates are fixed, and with them its hashes.
  const run = (program: string, args: readonly string[], date = ""): string => {
    const git = { GIT_DIR: history, GIT_AUTHOR_DATE: date, GIT_COMMITTER_DATE: date };
    return execFileSync(program, args, { env: { ...Object.fromEntries(inherited), ...git }, encoding: "utf8" });
  };
  const chosenAfterCommitAt = (date: string) => {
    const settings = ["user.name=test", "user.email=test@example.org", "commit.gpgsign=false"];
    const commit = ["--work-tree", history, "commit", "--quiet", "--no-verify", "--allow-empty", "--message", "Empty"];
    run("git", [...settings.flatMap((setting) => ["-c", setting]), ...commit], date);
    const tests = run(process.execPath, [
      "node_modules/vitest/vitest.mjs",
      "list",
      "--no-static-parse",
      "--maxWorkers=1",
      ...RANDOMIZED,
    ]);
    return { tests: tests.split("\n").sort(), leftOut: run(process.execPath, ["dist/test/gate/main.js"]).split("\n") };
  };
  run("git", ["init", "--quiet", "--bare"]);

  const first = chosenAfterCommitAt("2026-01-01T00:00:00Z");
  expect(first.tests).toContainEqual(expect.stringMatching(/lifetimes.*\(seed \d+\)/));
  expect(first.tests).toContainEqual(expect.stringContaining("is found: "));
  expect(first.leftOut).toContainEqual(expect.stringMatching(/^test\/e2e\//));
  expect(chosenAfterCommitAt("2026-02-01T00:00:00Z")).toEqual(first);
});

it("fast-check takes its seed from the tests' seed, and not from the clock", async () => {
  expect(await fc.sample(fc.nat(), { numRuns: 5 })).toEqual(await fc.sample(fc.nat(), { numRuns: 5, seed: SEED }));
});
