import { expect, test } from "vitest";
import { BackupThrottle } from "../../../src/cluster/backup/create/backup.ts";

/** Rests after a number of reads of 256 KiB, in ms, while each turn of the event loop takes so long. */
async function restsOf(reads: number, turnMs: number): Promise<number[]> {
  const rests: number[] = [];
  let nowMs = 0;
  const timers = {
    soon: (call: () => void) => {
      nowMs += turnMs;
      call();
    },
    after: (delayMs: number, call: () => void) => {
      rests.push(delayMs);
      call();
      return { cancel: () => {} };
    },
  };
  const pace = new BackupThrottle({ clock: { wallMs: () => nowMs, monotonicMs: () => nowMs }, timers });
  for (let i = 0; i < reads; i++) await pace.after(2 ** 18);
  return rests;
}

test("a backup rests while clients keep the node busy, the longer the busier it is, and not after each small read", async () => {
  expect(await restsOf(4, 0.1)).toEqual([]);
  expect(await restsOf(4, 10)).toEqual([40, 40]);
  expect(await restsOf(2, 1_000)).toEqual([250]);
});
