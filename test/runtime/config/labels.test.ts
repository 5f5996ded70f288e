import { expect, test } from "vitest";
import { checkLabelsFit } from "../../../src/node/member-meta.ts";
import { nodeLabels, parseReportedLabels } from "../../../src/runtime/config/node-labels.ts";

test("labels are a table, an array or a list", () => {
  for (const raw of [{ b: "x=y", a: "Zürich 1" }, ["b=x=y", "a=Zürich 1"], "b=x=y, a=Zürich 1"])
    expect(nodeLabels.show(nodeLabels.parse(raw))).toBe("a=Zürich 1,b=x=y");
});

test.each(["rack", "a=", "a=1,a=2", "a-b=1", "__proto__=1", "a=\u001b[2J", `a=${"ü".repeat(64)}`])(
  "%j is refused as a setting, and ignored in gossip",
  (text) => {
    expect(() => nodeLabels.parse(text)).toThrow("expected");
    expect(parseReportedLabels(text)).toBeUndefined();
  },
);

test("an array of labels must consist of texts", () => {
  // A table of TOML has no prototype, and so can't be converted to a string.
  for (const item of [Object.create(null), [Object.create(null)], ["a=1"], 7])
    expect(() => nodeLabels.parse([item])).toThrow("expected name=value");
});

test("labels leave room for the tags of a leader", () => {
  const meta = new Map([["client", "h".repeat(430)]]);
  checkLabelsFit(meta);
  expect(() => checkLabelsFit(meta.set("labels", "a=1"))).toThrow("node.labels don't fit");
});
