import { describe, expect, it } from "vitest";
import { intervalOf, lastOf, lateAfterMs, turnOf } from "../../../src/cluster/backup/create/schedule.ts";

const MINUTE = 60_000;
const EVERY = { everyMs: 10 * MINUTE, nodes: ["us", "eu", "ap"] };

describe("the schedule of backups", () => {
  it("the node with the smallest id acts when a backup is due, each further one when it is later by a tenth", () => {
    const turns = EVERY.nodes.map((node) => turnOf({ ...EVERY, node, lastMs: 100 * MINUTE, sinceMs: 0 }));
    expect(turns).toEqual([112 * MINUTE, 111 * MINUTE, 110 * MINUTE]);
  });

  it("the first backup is due at once", () => {
    const first = { ...EVERY, lastMs: null, sinceMs: 50 * MINUTE };
    expect(turnOf({ ...first, node: "ap" })).toBe(50 * MINUTE);
    expect(turnOf({ ...first, node: "eu" })).toBe(51 * MINUTE);
  });

  it("a backup that a wrong clock dated years ahead doesn't count as the newest one", () => {
    const [nowMs, dated] = [100 * MINUTE, 1e12];
    expect(lastOf([90 * MINUTE, dated], nowMs, EVERY.everyMs)).toBe(90 * MINUTE);
    expect(lastOf([dated], nowMs, EVERY.everyMs)).toBeNull();
    // Clocks differ a little.
    expect(lastOf([101 * MINUTE], nowMs, EVERY.everyMs)).toBe(101 * MINUTE);
  });

  it("a log that is shorter than the interval makes backups more frequent, up to one a minute", () => {
    const everyMs = 24 * 60 * MINUTE;
    const histories = [72 * 60 * MINUTE, 60 * MINUTE, 0];
    expect(histories.map((historyMs) => intervalOf(everyMs, historyMs))).toEqual([everyMs, 20 * MINUTE, MINUTE]);
  });

  it("backups are late after three intervals, but not within two hours", () => {
    expect([15 * MINUTE, 60 * MINUTE].map(lateAfterMs)).toEqual([120 * MINUTE, 180 * MINUTE]);
  });
});
