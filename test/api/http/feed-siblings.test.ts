import { expect, test } from "vitest";
import { exchange, exported, importLines, type Json, makeNode, type Node } from "./harness.ts";

// What a stream of changes tells of values whose types differ.

const at = (field: string, op: object): object => ({ op: "update", field, ops: [op] });
const add = { op: "add", elements: ["roof"] };
const assign = { op: "assign", value: "wall" };
const increment = { op: "increment", by: 2 };

/** The record as it is told after two nodes have written it at once; the second one later. */
async function toldAfter(first: object, second: object): Promise<{ told: Json; node: Node }> {
  const [eu, us] = [makeNode(0), makeNode(1)];
  us.nowMs += 1_000;
  await eu.json("POST", "/v1/ops/b/k", { ops: [first] });
  await us.json("POST", "/v1/ops/b/k", { ops: [second] });
  exchange(eu, us);
  const response = await eu.call("GET", "/v1/changes?bucket=b", { headers: { accept: "application/x-ndjson" } });
  let text = "";
  for await (const bytes of response.body ?? []) {
    text += Buffer.from(bytes).toString();
    if (text.includes('"key"')) break;
  }
  return { told: JSON.parse(text.split("\n").find((line) => line.includes('"key"')) ?? "").data, node: eu };
}

test.each([
  ["a set behind a register", at("f", add), at("f", assign), { path: ["f"], type: "set", value: ["roof"] }],
  ["a register behind a counter", at("f", assign), at("f", increment), { path: ["f"], value: "wall" }],
  ["a map behind a register", at("f", increment), assign, { type: "map", value: { f: { type: "counter", value: 2 } } }],
])("%s is told as a sibling with both authors, and its line can be imported", async (_, first, second, hidden) => {
  const { told, node } = await toldAfter(first, second);
  const author = { by: expect.any(String), at: expect.any(String) };
  expect(told.siblings).toEqual([{ ...hidden, clash: true, ...author, shown: author }]);
  expect(Date.parse(told.siblings[0].shown.at) - Date.parse(told.siblings[0].at)).toBe(1_000);

  const { bucket, key, type, value, siblings } = told;
  const other = makeNode();
  await importLines(other, [{ bucket, key, type, value, siblings }]);
  const { conflict: _id, ...shown } = JSON.parse((await exported(node))[0] ?? "");
  expect((await exported(other)).map((line) => JSON.parse(line))).toEqual([shown]);
});
