import { expect, it } from "vitest";
import type { Written } from "./checkers/disk-state.ts";
import { isLostByItsQuorum } from "./quorums.ts";

// eu0 and eu1 confirm a write at 10 ms, and eu2 copies it at 20 ms. A read begins at 50 ms.

const write = { everAt: new Map(Object.entries({ eu0: 9, eu1: 8, eu2: 20 })) } as Written;

it.each([
  { what: "both disks of its quorum have lost it", lost: ["eu0", "eu1"], isExcused: true },
  { what: "one of them gets it back during the read", lost: ["eu0"], backMs: 60, isExcused: true },
  { what: "one of them had it back before the read", lost: ["eu0"], backMs: 40, isExcused: false },
  { what: "only one of them has lost it", lost: ["eu0", "eu2"], isExcused: false },
])("a quorum read may miss a write if $what: $isExcused", ({ lost, backMs, isExcused }) => {
  const diskOf = (node: string) => ({
    takenAway: new Set(lost.includes(node) ? [write] : []),
    regainedMs: new Map(node === "eu1" && backMs ? [[write, backMs]] : []),
  });
  expect(isLostByItsQuorum(write, diskOf, { confirmedMs: 10, beganMs: 50 })).toBe(isExcused);
});
