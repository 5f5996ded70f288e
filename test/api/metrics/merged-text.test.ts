import { expect, test } from "vitest";
import { mergedText } from "../../../src/api/metrics/merge-expositions.ts";

const textOf = (records: number, more = ""): string =>
  [
    "# HELP starling_records Live records.",
    "# TYPE starling_records gauge",
    `starling_records ${records}`,
    "",
    "# HELP starling_lag Entries.",
    "# TYPE starling_lag histogram",
    `starling_lag_bucket{peer="a,b}",le="+Inf"} ${records}`,
    `starling_lag_sum{peer="a,b}"} 2.5`,
    "# a remark",
    more,
  ].join("\n");

test("metrics of several nodes: each sample names its node, and lines of one metric stand together", () => {
  const info = '# TYPE starling_info gauge\nstarling_info{node="us",version="1"} 1\n';
  const merged = mergedText(
    new Map([
      ["eu", textOf(1)],
      ["us", textOf(2, info)],
    ]),
  );
  expect(merged.split("\n")).toEqual([
    "# HELP starling_records Live records.",
    "# TYPE starling_records gauge",
    'starling_records{node="eu"} 1',
    'starling_records{node="us"} 2',
    "",
    "# HELP starling_lag Entries.",
    "# TYPE starling_lag histogram",
    'starling_lag_bucket{node="eu",peer="a,b}",le="+Inf"} 1',
    'starling_lag_sum{node="eu",peer="a,b}"} 2.5',
    'starling_lag_bucket{node="us",peer="a,b}",le="+Inf"} 2',
    'starling_lag_sum{node="us",peer="a,b}"} 2.5',
    "",
    "# TYPE starling_info gauge",
    'starling_info{node="us",version="1"} 1',
    "",
  ]);
});

test("only some of them", () => {
  const merged = mergedText(new Map([["eu", textOf(1)]]), (name) => name.includes("lag"));
  expect(merged).not.toContain("records");
  expect(merged).toContain("starling_lag_sum");
});
