import { describe, expect, test } from "vitest";
import { LoadHistory } from "../../src/replica/status/load-history.ts";

describe("the last hour", () => {
  const start = { wallMs: 1_700_000_000_000, monotonicMs: 60_000 };
  const make = (): { readonly hour: LoadHistory; readonly pass: (ms: number) => void } => {
    let passedMs = 0;
    const clock = { wallMs: () => start.wallMs + passedMs, monotonicMs: () => start.monotonicMs + passedMs };
    return {
      hour: new LoadHistory(clock),
      pass: (ms) => {
        passedMs += ms;
      },
    };
  };
  const load = (writesPerSecond: number | null, diskFreeBytes = 100): Parameters<LoadHistory["note"]>[1] => ({
    load: { requestsPerSecond: null, writesPerSecond, answeredMs: null, conflicts: 0, diskFreeBytes },
    behindEntries: null,
  });

  test("keeps the worst report of each step, and null while a node was away", () => {
    const { hour, pass } = make();
    for (const [writes, freeBytes] of [
      [5, 90],
      [7, 80],
      [6, 95],
    ] as const) {
      hour.note("eu", load(writes, freeBytes));
      pass(5_000);
    }
    pass(45_000);
    hour.note("eu", load(1));
    const { untilMs, stepMs, nodes } = hour.view();
    expect(nodes.get("eu")?.writesPerSecond.slice(-5)).toEqual([null, 7, null, null, 1]);
    expect(nodes.get("eu")?.diskFreeBytes.slice(-5)).toEqual([null, 80, null, null, 100]);
    expect(nodes.get("eu")?.behindEntries.every((value) => value === null)).toBe(true);
    expect([stepMs, untilMs]).toEqual([20_000, start.wallMs + 80_000]);
  });

  test("forgets what is older, and nodes that were silent for an hour; keeps a report that has no load", () => {
    const { hour, pass } = make();
    hour.note("gone", load(1));
    for (let minute = 0; minute < 90; minute++) {
      hour.note("eu", load(minute));
      hour.note("old", { behindEntries: 3 });
      pass(60_000);
    }
    const { nodes } = hour.view();
    expect([...nodes.keys()]).toEqual(["eu", "old"]);
    const known = nodes.get("eu")?.writesPerSecond.filter((value) => value !== null);
    expect(known).toEqual(Array.from({ length: 59 }, (_, i) => 31 + i));
    expect(nodes.get("old")?.behindEntries).toContain(3);
  });

  test("is bounded, however many nodes come and go", () => {
    const { hour } = make();
    for (let i = 0; i < 1_000; i++) hour.note(`n${i}`, load(i));
    expect([...hour.view().nodes.keys()].at(0)).toBe("n744");
  });
});
