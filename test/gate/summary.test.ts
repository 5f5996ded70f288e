import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect, it, onTestFinished } from "vitest";

/** Runs .ci/summary.mjs in a project with two test files, of which only `a` has run. */
function summarize({ leftOut = "", skipped = [] as object[] }) {
  const cwd = mkdtempSync(join(tmpdir(), "starling-summary-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, "test"));
  for (const name of ["a", "b"]) writeFileSync(join(cwd, `test/${name}.test.ts`), "");
  const files = [{ path: "test/a.test.ts", ms: 1, cpuMs: 1 }];
  writeFileSync(join(cwd, "part"), JSON.stringify({ passed: 3, failures: [], ran: [], skipped, files }));
  writeFileSync(join(cwd, "part.status"), "0");
  const env = { ...process.env, CI_LEFT_OUT: leftOut, TEST_ALL: "0" };
  const args = [resolve(".ci/summary.mjs"), ".", "part"];
  const { status, stdout } = spawnSync(process.execPath, args, { cwd, env, encoding: "utf8" });
  return { status, lines: stdout.trim().split("\n") };
}

it("lists a file that the gate left out, and fails for any other file that did not run", () => {
  const { status, lines } = summarize({ leftOut: "test/b.test.ts" });
  expect(lines).toContain("ci: left out: test/b.test.ts");
  expect([status, lines.at(-1)]).toEqual([0, "3 passed, 0 failed"]);
  expect(summarize({})).toMatchObject({ status: 1, lines: expect.arrayContaining(["3 passed, 1 failed"]) });
});

it("lists a test that needs external data, and fails for any other skipped test", () => {
  const skipWith = (note: string) =>
    summarize({ leftOut: "test/b.test.ts", skipped: [{ name: "test/a.test.ts > x", note }] });
  const { status, lines } = skipWith("needs external data: captures");
  expect(lines).toContain("ci: skipped: 1 tests of test/a.test.ts: needs external data: captures");
  expect([status, lines.at(-1)]).toEqual([0, "3 passed, 0 failed, 1 skipped"]);
  expect(skipWith("needs etcd").status).toBe(1);
});
