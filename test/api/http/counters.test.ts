import { expect, test } from "vitest";
import { realNode } from "./real-node.ts";

const plus = (by: number): unknown => ({ op: "increment", by });
const inField = (...ops: unknown[]): unknown => ({ op: "update", field: "milk", ops });
const RESET = { op: "reset" };

// The context has seen the count of 4, and not the later count of 100.
const CASES = [
  { removal: "a reset", count: plus, ops: [plus(1), RESET], left: 100 },
  { removal: "a reset and an increment", count: plus, ops: [plus(1), RESET, plus(2)], left: 102 },
  {
    removal: "the removal of its field",
    count: (by: number) => inField(plus(by)),
    ops: [inField(plus(1)), { op: "removeField", field: "milk" }],
    left: { milk: 100 },
  },
];

test.each(CASES)("with a context, an increment and then $removal leave what others counted", async (one) => {
  const node = await realNode();
  const send = async (path: string, body: unknown, more = {}): Promise<Response> => {
    const headers = { "content-type": "application/json", ...more };
    const answer = await node.call("POST", path, { headers, body: JSON.stringify(body) });
    expect(answer.status).toBe(200);
    return answer;
  };
  const contextBeforeOthers = async (key: string): Promise<string | null> => {
    const read = await send(`/v1/ops/b/${key}`, { ops: [one.count(4)] });
    await send(`/v1/ops/b/${key}`, { ops: [one.count(100)] });
    return read.headers.get("starling-context");
  };
  await send("/v1/ops/b/alone", { ops: one.ops }, { "starling-context": await contextBeforeOthers("alone") });
  const item = { action: "ops", bucket: "b", key: "in-batch", ops: one.ops };
  await send("/v1/batch", { items: [{ ...item, context: await contextBeforeOthers("in-batch") }] });
  expect([await node.json("GET", "/v1/kv/b/alone"), await node.json("GET", "/v1/kv/b/in-batch")]).toEqual([
    one.left,
    one.left,
  ]);
});

test("a hold refuses a condition, which it could not keep", async () => {
  const node = await realNode();
  const body = JSON.stringify({ op: "giveBack" });
  const headers = { "content-type": "application/json", "if-match": '"other"' };
  const answer = await node.call("POST", "/v1/holds/b/hold", { body, headers });
  expect([answer.status, await answer.json()]).toMatchObject([400, { type: "precondition-not-offered" }]);
});
