import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { addFailure, OPEN_FAILURES, openList } from "./open-failures.ts";

const FINDING = { campaign: "sim:small", command: "npm run -s sim -- --small --seed 12", message: "a lost write" };

function newList(): string {
  const folder = mkdtempSync(join(tmpdir(), "starling-failures-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, "failures.jsonl");
}

const checkRelease = (...list: string[]) =>
  spawnSync(process.execPath, [".ci/open-failures.mjs", ...list], { encoding: "utf8" });

it("the list keeps its entries, and gets each command once, without a stack trace", () => {
  const list = newList();
  const other = { ...FINDING, command: "npm run -s sim -- --small --seed 1" };
  addFailure(list, "aaaa", { ...FINDING, message: "a lost write\n    at check (file.js:1:2)" });
  // An editor may remove the last line break.
  writeFileSync(list, readFileSync(list, "utf8").trim());
  addFailure(list, "bbbb", FINDING);
  addFailure(list, "bbbb", other);
  const lines = readFileSync(list, "utf8").trim().split("\n");
  expect(lines.map((line) => JSON.parse(line))).toEqual([
    { commit: "aaaa", ...FINDING },
    { commit: "bbbb", ...other },
  ]);
});

it("only an empty list allows a release", () => {
  const list = newList();
  expect(checkRelease(list).status, "a missing list").toBe(1);
  openList(list);
  expect(checkRelease(list).status).toBe(0);
  addFailure(list, "aaaa", FINDING);
  expect(checkRelease(list)).toMatchObject({ status: 1, stdout: expect.stringContaining(FINDING.command) });
  writeFileSync(list, "no JSON");
  expect(checkRelease(list).status).toBe(1);
});

it("the check reads the hunt's list, and the release procedure and the workflow for tags run it", () => {
  const { status, stdout, stderr } = checkRelease(OPEN_FAILURES);
  expect(stderr).toBe("");
  expect(checkRelease()).toMatchObject({ status, stdout: expect.stringContaining(stdout.split("\n")[0] ?? "") });
  expect(readFileSync("RELEASING.md", "utf8")).toContain("`node .ci/open-failures.mjs`");
  expect(readFileSync(".github/workflows/ci.yml", "utf8")).toContain("run: node .ci/open-failures.mjs\n");
});
