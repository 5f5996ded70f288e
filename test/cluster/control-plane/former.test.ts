import { expect, test } from "vitest";
import { whyNoData } from "../../../src/cluster/control-plane/control-plane.ts";
import type { ControlState } from "../../../src/core/metadata/state.ts";

const MINUTE_MS = 60_000;
const gone = { by: "anna", atMs: 0, version: 3 } as const;
const state = {
  cluster: { name: "birds" },
  members: new Map([["eu", {}]]),
  followers: new Map(),
  removed: {
    ids: new Map([
      ["left", { ...gone, id: "left", how: "left" }],
      ["removed", { ...gone, id: "removed", how: "removed" }],
    ]),
  },
} as unknown as ControlState;

test("a former member gets no data: who left may hand over first, and all may hear that they are out", () => {
  const why = (node: string, atMs: number, traffic: "delta" | "control" = "delta"): string | null =>
    whyNoData(state, { node, traffic }, atMs);
  expect(why("removed", 0)).toBe("removed is no member of birds any more (removed, by anna)");
  expect([why("left", MINUTE_MS - 1), why("left", MINUTE_MS)]).toEqual([null, expect.stringContaining("no member")]);
  expect([why("removed", 0, "control"), why("eu", 0), why("new", 0)]).toEqual([null, null, null]);
});
