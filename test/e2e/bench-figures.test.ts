import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, it, onTestFinished } from "vitest";
import { ROOT } from "../tidy/tree.ts";

// The command `figures`, with quick runs of real benchmarks. It asserts only what doesn't depend on the machine's speed.

const MANUAL = "docs/reference/benchmarks.md";
const RUN = { timeout: 300_000 };
const built = (name: string) => import(pathToFileURL(join(ROOT, `dist/bench/${name}.js`)).href);

function copyOfManual(): string {
  const root = mkdtempSync(join(tmpdir(), "starling-bench-test-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  cpSync(join(ROOT, MANUAL), join(root, MANUAL));
  return root;
}

function figures(root: string, args: readonly string[], env = process.env): { status: number | null; stdout: string } {
  const command = [join(ROOT, "dist/bench/main.js"), "figures", "--quick", "--root", root, ...args];
  return spawnSync(process.execPath, command, { encoding: "utf8", env });
}

it("runs exactly the benchmarks that have a marked table in the manual", async () => {
  const marks = readFileSync(join(ROOT, MANUAL), "utf8").match(/(?<=^<!-- )(?!end )[\w-]+(?= -->$)/gm);
  expect([...(await built("catalog")).PUBLISHED].sort()).toEqual(marks?.sort());
});

it("continues after a benchmark that fails, publishes the others, and resumes with the failed one", async () => {
  const { measureFigures } = await built("figures");
  const [machine, commit] = [(await built("machine")).machineLine(), (await built("checkout")).commitOfCheckout()];
  const root = copyOfManual();
  const names = ["redis", "key-server", "small-objects"];
  /** Runs `figures` with stubs for the benchmarks, of which one may fail. */
  const run = async (failing: string | null, ...flags: string[]) => {
    const measured: string[] = [];
    const isComplete = await measureFigures([...names, "--root", root, ...flags], async (bench: string) => {
      measured.push(bench);
      if (bench === failing) throw new Error("it is broken");
      return { bench, machine, commit, peers: [], figures: [{ name: `stub of ${bench}`, value: 1, unit: "ms" }] };
    });
    const manual = readFileSync(join(root, MANUAL), "utf8");
    return { isComplete, measured, published: names.filter((name) => manual.includes(`| stub of ${name} | 1 ms |`)) };
  };
  expect(await run("redis")).toEqual({ isComplete: false, measured: names, published: names.slice(1) });
  expect(await run(null, "--resume")).toEqual({ isComplete: true, measured: ["redis"], published: names });
});

it("names a benchmark whose process fails, and fails too", RUN, () => {
  // `redis` fails without its programs.
  const root = copyOfManual();
  const ended = figures(root, ["redis"], { ...process.env, PATH: root });
  expect(ended).toMatchObject({ status: 1, stdout: expect.stringContaining("Failed: redis.") });
});

it("publishes the share of requests that succeed through each fault, and the load of two clusters", RUN, () => {
  const root = copyOfManual();
  expect(figures(root, ["failover", "scaling"])).toMatchObject({ status: 0 });
  const manual = readFileSync(join(root, MANUAL), "utf8");
  for (const fault of ["rolling restart", "kill -9", "network partition"])
    expect(manual).toMatch(new RegExp(`^\\| ${fault} \\| default \\| [\\d.]+ % \\| [1-9]`, "m"));
  expect(manual).toMatch(/the busiest of 4 nodes, relative to the busiest of 3 \| [\d.]+ ×/);
});

it("a changed or committed manual doesn't change which code was measured, but changed code does", async () => {
  const { commitOfCheckout, hasCodeOf } = await built("checkout");
  const root = copyOfManual();
  const identity = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"];
  const git = (...args: string[]): Buffer => execFileSync("git", [...identity, ...args], { cwd: root });
  mkdirSync(join(root, "src"));
  writeFileSync(join(root, "src/a.ts"), "1");
  git("init", "-q");
  git("add", ".");
  git("commit", "-qm", "code");
  const commit = commitOfCheckout(root);
  writeFileSync(join(root, MANUAL), "new figures");
  expect(commitOfCheckout(root)).toBe(commit);
  git("commit", "-qam", "figures");
  expect(hasCodeOf(commit, root)).toBe(true);
  writeFileSync(join(root, "src/a.ts"), "2");
  expect(hasCodeOf(commit, root)).toBe(false);
  expect(commitOfCheckout(root)).toMatch(/ with changes$/);
});
