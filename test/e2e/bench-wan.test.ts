import { execFile, spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { ROOT } from "../tidy/tree.ts";

// A quick run of the benchmark `wan`, with real servers. It asserts only what doesn't depend on the machine's speed.

const DEBIAN = "/usr/lib/postgresql";
const MANUAL = "docs/reference/benchmarks.md";
const RUN_MS = 300_000;

const postgres = existsSync(DEBIAN) ? readdirSync(DEBIAN).map((each) => join(DEBIAN, each, "bin/postgres")) : [];
const runs = (program: string): boolean => spawnSync(program, ["--version"]).status === 0;
const CAN_RUN = process.platform === "linux" && runs("etcd") && [...postgres, "postgres"].some(runs);

const bench = (...args: string[]) => promisify(execFile)(process.execPath, [join(ROOT, "dist/bench/main.js"), ...args]);

interface Outcome {
  readonly system: string;
  readonly city: string;
  readonly succeeded: Readonly<Record<string, number>>;
}

it.skipIf(!CAN_RUN)("`wan` fills the manual (skipped without etcd and PostgreSQL)", { timeout: RUN_MS }, async () => {
  const { stdout } = await bench("wan", "--quick", "--json");
  const outcomes: Outcome[] = JSON.parse(stdout).results.outcomes;
  const working = (city: string, fault: string): string[] =>
    outcomes.filter((each) => each.city === city && each.succeeded[fault] !== 0).map(({ system }) => system);
  expect(working("Frankfurt", "Frankfurt cut off")).toEqual(["Starling, default", "PostgreSQL, asynchronous"]);
  expect(working("Virginia", "Frankfurt's node killed").join()).not.toContain("PostgreSQL");

  const root = mkdtempSync(join(tmpdir(), "starling-bench-test-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "docs/images"), { recursive: true });
  cpSync(join(ROOT, MANUAL), join(root, MANUAL));
  writeFileSync(join(root, "wan.json"), stdout);
  await bench("chart", join(root, "wan.json"), "--root", root);
  const page = (path: string): string => readFileSync(join(root, path), "utf8");
  expect(page(MANUAL)).toContain("Each client sent 3 writes a second for 1 s");
  expect(page("docs/images/three-regions.svg")).toContain("Frankfurt cut off");
});
