import { expect, it } from "vitest";
import { IndexChecks } from "../../src/storage/sqlite/index-checks.ts";

/** Resolves after the promises that wait for nothing else. */
async function afterPromises(): Promise<string> {
  for (let step = 0; step < 20; step++) await Promise.resolve();
  return "waits";
}

it("pauses for a hundred times a step's duration, but at least 0.2 s and at most 5 s", async () => {
  const stepsMs = [0, 0, 30, 900];
  const pausesMs: number[] = [];
  let nowMs = 0;
  const checks = new IndexChecks({
    nowMs: () => nowMs,
    readOn: async <T>() => {
      nowMs += stepsMs.shift() ?? 0;
      return 1 as T;
    },
    pause: async (ms) => {
      pausesMs.push(ms);
      nowMs += ms;
      return stepsMs.length > 0;
    },
  });
  await checks.keepChecking();
  expect(pausesMs).toEqual([200, 200, 3_000, 5_000]);
});

it("begins the first pass of a run at a row that depends on the time", async () => {
  const firstIdAt = async (nowMs: number): Promise<unknown> => {
    let firstId: unknown;
    const one = async (_sql: string, afterId?: number) => {
      firstId ??= afterId;
      return { id: 1_000_000, lastId: null, n: 0 };
    };
    const pause = async () => firstId === undefined;
    await new IndexChecks({ nowMs: () => nowMs, readOn: (read) => read({ one } as never), pause }).keepChecking();
    return firstId;
  };
  expect([await firstIdAt(500), await firstIdAt(501), await firstIdAt(999)]).toEqual([0, 2_000, 998_000]);
});

it("lets scans wait for the first count only, and counts again after an error", async () => {
  const counts: { resolve: () => void; reject: (error: Error) => void }[] = [];
  let nowMs = 0;
  const checks = new IndexChecks({
    nowMs: () => nowMs,
    readOn: <T>() => new Promise<T>((resolve, reject) => counts.push({ resolve: () => resolve(null as T), reject })),
    pause: () => new Promise(() => {}),
  });
  const scan = (): Promise<string> => Promise.race([checks.beforeScan().then(() => "runs"), afterPromises()]);
  expect([await scan(), await scan(), counts.length]).toEqual(["waits", "waits", 1]);
  counts[0]?.resolve();
  expect([await scan(), counts.length]).toEqual(["runs", 1]);
  nowMs = 1_000;
  expect([await scan(), await scan(), counts.length]).toEqual(["runs", "runs", 2]);
  counts[1]?.reject(new Error("busy"));
  await afterPromises();
  expect([await scan(), counts.length]).toEqual(["runs", 3]);
});
