import { expect, test } from "vitest";
import { LoadSampler } from "../../../src/api/metrics/load-sampler.ts";
import { RequestStats } from "../../../src/api/metrics/request-stats.ts";

test("a node's load is that of the last seconds, whoever asks how often", async () => {
  let nowMs = 0;
  const requests = new RequestStats();
  const counts = [{ bucket: "b", regions: ["eu"], open: 4, oldestMs: 0 }];
  const clock = { monotonicMs: () => nowMs, wallMs: () => nowMs };
  const watch = new LoadSampler(requests, { conflictCounts: async () => counts }, clock);
  const at = (ms: number, writes: number): ReturnType<LoadSampler["now"]> => {
    nowMs = ms;
    return watch.now({ writes, disk: { level: "ample", freeBytes: 9 } });
  };
  const nothing = { requestsPerSecond: null, writesPerSecond: null, answeredMs: null };
  expect(at(0, 100)).toEqual({ ...nothing, conflicts: null, diskFreeBytes: 9 });
  for (let turn = 0; turn < 5; turn++) await Promise.resolve(); // the store has counted
  for (let i = 0; i < 100; i++) requests.note("/v1/kv/{bucket}/{key}", "PUT", 204, 0.002);
  requests.note("/v1/changes", "GET", 200, 4);
  expect(at(2_000, 600)).toEqual({ ...nothing, conflicts: 4, diskFreeBytes: 9 });
  const { requestsPerSecond, writesPerSecond, answeredMs } = at(10_000, 600);
  expect([requestsPerSecond, writesPerSecond]).toEqual([10, 50]);
  expect(answeredMs).toBeCloseTo(2.485, 3);
  // Nobody asked for a record since: there is nothing to say about times.
  expect(at(15_000, 600)).toMatchObject({ writesPerSecond: 0, answeredMs: null });
});
