import { expect, test } from "vitest";
import { nodesBehind } from "../../src/testing/agreement.ts";

// The nodes with their progress, the broken links, and who is behind whom.
test.each([
  ["eu=1 us=1 ap=1", "", []],
  ["eu=1 us=2 ap=1", "", ["eu is behind us", "ap is behind us"]],
  ["eu=5 us=1 ap=1", "eu-us ap-eu", []],
  ["eu=5 us=1 ap=2", "eu-us ap-eu", ["us is behind ap"]],
  ["eu=2 us=1 ap=2", "eu-us", ["us is behind eu"]],
  ["eu=2 us=1", "eu-us", []],
  ["eu=1 us=2 ap=3", "eu-us eu-ap us-ap", []],
])("with %s and the cuts [%s], the nodes behind are %j", (nodes, cuts, behind) => {
  const replicas = nodes.split(" ").map((one) => {
    const [node = "", fingerprint = ""] = one.split("=");
    return { node, fingerprint, progress: Number(fingerprint) };
  });
  const cut = cuts.split(" ").map((pair) => pair.split("-"));
  expect(nodesBehind("x", replicas, cut)).toEqual(behind.map((text) => `the node ${text} in x`));
});
