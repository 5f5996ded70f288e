import { expect, it } from "vitest";
import { Cluster } from "./cluster.ts";

it("a node's ended runs take one line, however many they are", () => {
  const cluster = new Cluster("eu", "us");
  const ended = (node: string, beforeMs: number, isAnew = false): Cluster =>
    cluster.ok("end-runs", { node, beforeMs, sum: `${beforeMs}`.padStart(16, "0"), entries: beforeMs, isAnew });
  const lineOf = (node: string): unknown => cluster.state.endedRuns.get(node);
  for (let i = 1; i <= 1_000; i++) ended("n2", i);
  const edition = cluster.index - 999;
  expect([...cluster.state.endedRuns]).toEqual([
    ["n2", { node: "n2", beforeMs: 1_000, sum: "0000000000001000", entries: 1_000, edition }],
  ]);
  const { version } = cluster.state;
  expect(ended("n2", 999).state.version).toBe(version); // what was said late
  ended("n2", 2_000, true);
  expect(lineOf("n2")).toMatchObject({ beforeMs: 2_000, edition: cluster.index });
});
