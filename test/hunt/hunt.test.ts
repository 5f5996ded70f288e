import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, it } from "vitest";
import type { Campaign } from "./campaign.ts";
import { type Finding, type HuntOptions, hunt } from "./hunt.ts";
import { parseOptions } from "./options.ts";
import { campaignsIn } from "./planted.child.ts";
import { FAILED_MAX, Progress } from "./progress.ts";
import { summaryOf } from "./summary.ts";

/** Runs seeds 1 to 3 of the planted campaigns with these names. The workers run the build. */
async function huntIn(names: readonly string[], { timeoutMs = 200_000, ...more }: More = {}) {
  const findings: Finding[] = [];
  const progress = await hunt({
    campaigns: campaignsIn().filter(({ name }) => names.includes(name)),
    firstSeed: 1,
    seedsMax: 3,
    durationMs: Number.POSITIVE_INFINITY,
    workers: 1,
    worker: {
      program: resolve("dist/test/hunt/worker.child.js"),
      campaigns: pathToFileURL("dist/test/hunt/planted.child.js").href,
      cwd: ".",
      env: process.env,
      timeoutMs,
    },
    signal: new AbortController().signal,
    onFinding: (finding) => findings.push(finding),
    ...more,
  });
  return { findings, lines: summaryOf(progress) };
}
type More = Partial<HuntOptions> & { timeoutMs?: number };

it.each([
  ["reports", "a wrong value"],
  ["throws", "Error: thrown"],
  ["rejects", "Error: unhandled"],
  ["crashes", "the worker ended with SIGKILL"],
  ["deadlocks", "waits for something that can't happen"],
])("a seed that %s is a failure with a command, and the hunt continues", async (name, message) => {
  const { findings, lines } = await huntIn([name]);
  expect(findings).toEqual([{ campaign: name, command: `${name} 2`, message: expect.stringContaining(message) }]);
  expect(lines).toContainEqual(expect.stringMatching(`^${name} +3 +1 `));
  expect(lines.at(-1)).toBe("3 seeds, 1 failed");
});

it("a seed that hangs fails at the timeout", async () => {
  const { findings } = await huntIn(["hangs"], { firstSeed: 2, seedsMax: 1, timeoutMs: 500 });
  expect(findings).toEqual([{ campaign: "hangs", command: "hangs 2", message: "the seed did not end within 0.5 s" }]);
});

it("an interrupted hunt counts the finished seeds, and not the one that it kills", async () => {
  const interrupted = new AbortController();
  const onFinding = (): void => void setImmediate(() => interrupted.abort());
  const options = { firstSeed: 2, seedsMax: 1, signal: interrupted.signal, onFinding };
  const { lines } = await huntIn(["reports", "hangs"], options);
  expect(lines).toContainEqual(expect.stringMatching(/^hangs +0 +0 /));
  expect(lines.at(-1)).toBe("1 seeds, 1 failed");
});

it("seeds share a process, and the summary adds up their excuses", async () => {
  expect((await huntIn(["counts"], { seedsMax: 5 })).lines).toContain(`  ${0 + 1 + 2 + 3 + 4} earlier seeds`);
});

it("a hunt ends when its time is over", async () => {
  const { lines } = await huntIn(["counts"], { seedsMax: Number.POSITIVE_INFINITY, durationMs: 100, workers: 2 });
  expect(lines.at(-1)).toMatch(/^\d+ seeds, 0 failed$/);
});

it("a campaign that always fails is stopped", async () => {
  const { findings, lines } = await huntIn(["broken"], { seedsMax: 2 * FAILED_MAX });
  expect(findings).toHaveLength(FAILED_MAX);
  expect(lines).toContain(`broken was stopped after ${FAILED_MAX} failed seeds`);
});

it("campaigns get CPU time by their weights, whatever a seed costs", () => {
  const progressOf = (weight: number): Progress => new Progress({ ...(campaignsIn()[0] as Campaign), weight });
  const [cheap, costly] = [progressOf(1), progressOf(3)];
  for (let i = 0; i < 5_000; i++) {
    const next = cheap.load < costly.load ? cheap : costly;
    next.started += 1;
    next.add({ outcome: { failures: [] }, cpuMs: next === cheap ? 20 : 2_000, rssBytes: 0 });
  }
  expect(costly.cpuMs / cheap.cpuMs).toBeCloseTo(3, 1);
});

it.each([
  ["", "either --minutes or --seed"],
  ["--minutes 1 --seed 1", "either --minutes or --seed"],
  ["--minutes soon", "--minutes must be a positive number"],
  ["--minutes 0", "--minutes must be a positive number"],
  ["--minutes 1 --workers 0", "--workers must be a whole number"],
  ["--minutes 1 --start 1.5", "--start must be a whole number"],
  ["--minutes 1 --only counts,count", 'there is no campaign "count"'],
])("the arguments '%s' are refused", (args, message) => {
  expect(() => parseOptions(args.split(" ").filter(Boolean), campaignsIn())).toThrow(message);
});
