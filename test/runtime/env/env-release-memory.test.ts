import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, it } from "vitest";
import { SAMPLE_MS, ShrinkSchedule } from "../../../src/runtime/env/real/shrink-schedule.ts";

const MIB = 2 ** 20;

describe("the schedule of collections", () => {
  /** Returns the seconds after which collections start. */
  function run(schedule: ShrinkSchedule, seconds: number, busyShare: number, heapMib = 60): number[] {
    const times = Array.from({ length: (seconds * 1_000) / SAMPLE_MS }, (_, i) => ((i + 1) * SAMPLE_MS) / 1_000);
    return times.filter(() => schedule.isDue({ busyShare, heapBytes: heapMib * MIB }));
  }

  it("collects after each load, despite background work, and then not for a day", () => {
    const schedule = new ShrinkSchedule();
    for (let load = 0; load < 2; load++) {
      expect(run(schedule, 600, 0.8)).toEqual([]);
      expect(run(schedule, 86_400, 0.1)).toEqual([15, 65, 70, 75]);
    }
  });

  it("doesn't collect in the short pauses of a load", () => {
    const schedule = new ShrinkSchedule();
    for (let load = 0; load < 5; load++) expect([...run(schedule, 5, 0.8), ...run(schedule, 10, 0)]).toEqual([]);
  });

  it("collects after a light load that has grown the heap, but only once if that memory is in use", () => {
    const schedule = new ShrinkSchedule();
    run(schedule, 100, 0, 60);
    expect(run(schedule, 600, 0.1, 80)).toEqual([]);
    expect(run(schedule, 86_400, 0.1, 120)).toEqual([20, 70, 75, 80]);
  });
});

// V8 may rename or ignore its flags in any version, so this runs in a process without the flags of the tests.
it("a quiet process shrinks both generations of its heap, and prints nothing", async () => {
  const module = new URL("../../../dist/src/runtime/env/real/release-memory.js", import.meta.url);
  const script = `
    import { setTimeout as sleep } from "node:timers/promises";
    import { getHeapSpaceStatistics } from "node:v8";
    import { releaseMemoryWhenQuiet } from ${JSON.stringify(module)};
    const mib = (name) => getHeapSpaceStatistics().find((space) => space.space_name === name).space_size / 2 ** 20;
    const sizes = () => ({ young: mib("new_space"), old: mib("old_space") });
    globalThis.rows = Array.from({ length: 500_000 }, (_, n) => ({ n, cells: [n, n, n, n] }));
    const before = sizes();
    // What remains is spread over all pages.
    globalThis.rows = rows.filter(({ n }) => n % 20 === 0);
    let sample;
    globalThis.setInterval = (call) => ((sample = call), { unref() {} });
    releaseMemoryWhenQuiet();
    const hasShrunk = () => sizes().young < before.young / 2 && sizes().old < before.old / 2;
    for (let n = 0; n < 600 && !hasShrunk(); n++) await sleep(n < 2 ? 10 : 200).then(sample);
    console.log(hasShrunk() ? "shrunk" : JSON.stringify([before, sizes()]));`;
  const flags = ["--no-memory-reducer", "--input-type=module"];
  const output = await promisify(execFile)(process.execPath, [...flags, "--eval", script]);
  expect(output).toEqual({ stdout: "shrunk\n", stderr: "" });
});

it("a small node's full collection returns the freed pages to the system", async () => {
  const module = new URL("../../../dist/src/runtime/env/real/collector.js", import.meta.url);
  const script = `
    import { collectAll, freeMemoryWhileCollecting } from ${JSON.stringify(module)};
    freeMemoryWhileCollecting();
    globalThis.texts = Array.from({ length: 1_000 }, (_, n) => JSON.stringify("x".repeat(100_000) + n));
    collectAll();
    const before = process.memoryUsage.rss();
    globalThis.texts = null;
    collectAll();
    console.log((before - process.memoryUsage.rss()) / 2 ** 20);`;
  const flags = ["--max-semi-space-size=4", "--input-type=module"];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...flags, "--eval", script]);
  expect(stderr).toBe("");
  expect(Number(stdout)).toBeGreaterThan(80);
});
