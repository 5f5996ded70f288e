// Campaigns for the tests of the hunt, whose seeds fail in each possible way.

import type { Campaign, Outcome } from "./campaign.ts";

const PASSED: Outcome = { failures: [] };

/** Only seed 2 fails. */
function failing(name: string, fail: () => Outcome | Promise<Outcome>): Campaign {
  return { name, weight: 1, command: (seed) => `${name} ${seed}`, run: async (seed) => (seed === 2 ? fail() : PASSED) };
}

let seedsInThisProcess = 0;

export function campaignsIn(): Campaign[] {
  return [
    failing("reports", () => ({ failures: [{ message: "a wrong value" }] })),
    failing("throws", () => Promise.reject(new Error("thrown"))),
    failing("rejects", () => {
      void Promise.reject(new Error("unhandled"));
      return PASSED;
    }),
    failing("crashes", () => {
      process.kill(process.pid, "SIGKILL");
      return PASSED;
    }),
    failing("deadlocks", () => new Promise(() => {})),
    failing("hangs", () => {
      for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    }),
    {
      name: "counts",
      weight: 1,
      command: String,
      run: async () => ({ failures: [], excuses: { "earlier seeds": seedsInThisProcess++ } }),
    },
    { name: "broken", weight: 1, command: String, run: async () => ({ failures: [{ message: "always" }] }) },
  ];
}
