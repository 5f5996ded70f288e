import { afterEach, expect, test, vi } from "vitest";
import { opsSchema } from "../../../src/api/http/handler/op-schemas.ts";
import { weighJson } from "../../../src/db/values/json-scanner.ts";
import { tooManyOps } from "../../../src/db/values/ops.ts";
import { check } from "../../../src/db/values/validate.ts";
import { utf8 } from "../../../src/kernel/bytes.ts";
import { ENTRIES } from "../../../src/replica/sync/messages.ts";
import { parseBody } from "../../../src/runtime/transport/frames.ts";
import { type Json, makeNode, slugOf } from "./harness.ts";

afterEach(() => void vi.restoreAllMocks());

const item = JSON.stringify({ action: "put", bucket: "b", key: "k", value: 1 });

test.each([
  ["a batch of numbers", "/v1/batch", `{"items":[${"1,".repeat(100_000)}1]}`, "too-many-items"],
  ["a batch of good items", "/v1/batch", `{"items":[${`${item},`.repeat(50)}${item}]}`, "too-many-items"],
  ["a list of numbers as operations", "/v1/ops/b/k", `{"ops":[${"1,".repeat(100_000)}1]}`, "too-many-ops"],
])("%s is refused for its length before it is parsed", async (_, path, body, slug) => {
  const node = makeNode(0, { limits: { batchItems: 50 } });
  const parse = vi.spyOn(JSON, "parse");
  const response = await node.call("POST", path, { headers: { "content-type": "application/json" }, body });
  expect(parse.mock.calls.filter(([text]) => text === body)).toEqual([]);
  expect([response.status, await slugOf(response)]).toEqual([413, slug]);
});

test("a batch may be as long as the limit says, whatever its values hold", async () => {
  const node = makeNode(0, { limits: { batchItems: 3 } });
  const value = { list: Array.from({ length: 20 }, (_, i) => i), text: '],"\\', more: { a: 1, b: [], c: 3, d: 4 } };
  const items = Array.from({ length: 3 }, (_, i) => ({ action: "put", bucket: "b", key: `k${i}`, value }));
  const { results }: Json = await node.json("POST", "/v1/batch", { items });
  expect(results.map(({ status }: Json) => status)).toEqual([204, 204, 204]);
  expect(await node.json("GET", "/v1/kv/b/k2")).toEqual(value);
});

test.each([
  ["[[1,2,3]]", false],
  ["[[1,2,3,4]]", true],
  ['{"a":[1,2,3],"b":[1,2,3]}', false],
  ['{"a":["1,2,3,4","\\",\\",\\",",3]}', false],
  ['{"a":["1,2,3,4","\\\\",3,4]}', true],
  ['{"a":[[1,2,3,4],{"b":1,"c":2,"d":3,"e":4}]}', false],
  ['{"a":[1,2,"an end that is missing, with, commas, in, it', false],
])("of %s, a list has more than three items: %s", (json, isLong) => {
  const weigh = (): number => weighJson(utf8(json), { itemsMax: 3, tooMany: () => tooManyOps(3) });
  if (isLong) expect(weigh).toThrow("at most 3");
  else expect(weigh).not.toThrow();
});

test.each([
  ["a request", {}, "op", "clear", (items: unknown) => check(opsSchema, { ops: items }, "bad-op"), /ops\.2\.op/],
  [
    "a peer's frame",
    { partition: 1, from: 1 },
    "actor",
    "a",
    (items: unknown) => parseBody(ENTRIES.response, { gaps: items }),
    /gaps\.2\.actor/,
  ],
])("a list in %s is looked at up to its first wrong item", (_, others, name, good, parse, place) => {
  let looks = 0;
  const item = (value: unknown): object =>
    Object.defineProperty({ ...others }, name, {
      enumerable: true,
      get: () => {
        looks += 1;
        return value;
      },
    });
  const items = [item(good), item(good), ...Array.from({ length: 1_000 }, () => item(1))];
  expect(() => parse(items)).toThrow(place);
  expect(looks).toBeLessThan(20);
});
