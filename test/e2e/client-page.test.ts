import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, test } from "vitest";

// The page about other systems' clients, made of records as test files write them.

const PROGRAM = fileURLToPath(new URL("../../.ci/clients.mjs", import.meta.url));

let folder = "";
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "starling-clients-"));
  for (const name of ["docs/protocols", "dist/clients"]) mkdirSync(join(folder, name), { recursive: true });
});
afterEach(() => rmSync(folder, { recursive: true }));

function record(file: string, works: readonly string[], more: object = {}): void {
  const all = { of: "Documents", name: "pen", triedIn: ["one", "two"], file, version: "2.5.6", works, lacks: [] };
  writeFileSync(join(folder, `dist/clients/${file}.json`), JSON.stringify({ ...all, ...more }));
}

function run(argument: string, leftOut = ""): void {
  spawnSync(process.execPath, [PROGRAM, argument], { cwd: folder, env: { ...process.env, CI_LEFT_OUT: leftOut } });
}

function written(): string[] {
  run("--write");
  const page = readFileSync(join(folder, "docs/protocols/clients.md"), "utf8");
  return page.split("\n").filter((line) => /^\| (?!client)/.test(line));
}

function failures(leftOut?: string): string[] {
  run("counts", leftOut);
  return (JSON.parse(readFileSync(join(folder, "counts"), "utf8")) as { failures: string[] }).failures;
}

test("a client's line joins what all its test files saw, each thing once", () => {
  record("two", ["cuts", "tokens"], { lacks: ["dates"] });
  record("one", ["edits", "cuts"]);
  expect(written()).toEqual(["| pen | 2.5 | edits, cuts, tokens | dates |"]);
  expect(failures()).toEqual([]);
});

test("the results of other suites stay below the tables, and their rows are no clients", () => {
  const page = join(folder, "docs/protocols/clients.md");
  const table = "| why they fail | tests |\n|---|---|\n| no locks | `lock_*` |\n";
  const results = `\n## Results of one suite\n${table}\n## Results of s3-tests\n${table}`;
  writeFileSync(page, `# Clients\n${results}`);
  record("one", ["edits"], { triedIn: ["one"] });
  written();
  expect(readFileSync(page, "utf8").split("| pen | 2.5 | edits |  |\n")[1]).toBe(results);
  expect(failures()).toEqual([]);
});

test("a line stays while a test file of its client didn't run, while nothing worked there, and without the client", () => {
  record("one", ["edits"]);
  record("two", ["cuts"]);
  const before = written();
  record("one", ["edits", "more"]);
  record("two", []);
  expect(written()).toEqual(before);
  expect(failures()).toContainEqual(expect.stringContaining("nothing of pen worked in two"));
  rmSync(join(folder, "dist/clients/two.json"));
  expect(written()).toEqual(before);
  record("one", [], { version: null });
  record("two", [], { version: null });
  expect(written()).toEqual(before);
  expect(failures()).toEqual([expect.stringContaining("pen is not installed")]);
  for (const file of ["one", "two"]) rmSync(join(folder, `dist/clients/${file}.json`));
  expect(written()).toEqual(before);
});

test("the gate checks a client only if it has run all the client's test files", () => {
  record("one", ["edits"]);
  record("two", ["cuts"]);
  written();
  record("one", ["less"]);
  expect(failures("test/e2e/three.test.ts")).toHaveLength(1);
  rmSync(join(folder, "dist/clients/two.json"));
  expect(failures("test/e2e/two.test.ts")).toEqual([]);
  expect(failures("test/e2e/three.test.ts")).not.toEqual([]);
});

test("a newer Chromium that does the same is no difference, and one that does less is", () => {
  const chromium = { of: "Browsers", name: "Chromium", triedIn: ["one"] };
  record("one", ["tabs", "console"], { ...chromium, version: "156.0" });
  written();
  record("one", ["tabs", "console"], { ...chromium, version: "157.0" });
  expect(failures()).toEqual([]);
  record("one", ["tabs"], { ...chromium, version: "157.0" });
  expect(failures()).toHaveLength(1);
});
