import { expect, it } from "vitest";
import type { NodeId } from "../../../src/kernel/ids.ts";
import type { Neighbour } from "../../../src/replica/relay/topology.ts";
import { nextUpstream, type UpstreamChoice } from "../../../src/replica/relay/upstream-choice.ts";

/** The choice in each second, for these round trips to a and b. Null stands for an owner that is silent. */
function choicesFor(seconds: readonly (readonly (number | null)[])[]): string {
  let choice: UpstreamChoice | null = null;
  const choose = (rttsMs: readonly (number | null)[], second: number) => {
    const all = rttsMs.map((rttMs, i) => ({
      node: "ab"[i],
      isReachable: rttMs !== null,
      rttMs,
      offers: new Set(["c"]),
    }));
    const neighbours = new Map((all as unknown as Neighbour[]).map((one) => [one.node, one]));
    choice = nextUpstream("edge" as NodeId, choice, neighbours, second * 1_000);
    return choice?.node;
  };
  return seconds.map(choose).join("");
}

it("a follower keeps its owner while round trips swing", () => {
  expect(choicesFor(Array.from({ length: 30 }, (_, i) => (i % 5 === 0 ? [5, 200] : [200, 5])))).toBe("a".repeat(30));
});

it("it leaves a silent owner at once, and comes back after ten seconds if that one is much nearer", () => {
  const after = (rttsMs: number[]) => choicesFor([[10, 90], [null, 90], ...Array(11).fill(rttsMs)]);
  expect(after([10, 90])).toBe(`a${"b".repeat(11)}a`);
  expect(after([60, 90])).toBe(`a${"b".repeat(12)}`);
});
