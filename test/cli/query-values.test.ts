import { expect, test, vi } from "vitest";
import { statementOf } from "../../src/api/http/sql/query.ts";
import { exactText } from "../../src/cli/framework/exact-json.ts";
import { csvOf } from "../../src/cli/sql/query-command.ts";
import { parameterOf } from "../../src/cli/sql/query-values.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { SimTables } from "../sim/tables.ts";
import { Operator } from "./apply/kit.ts";

test.each([
  ["50", "50"],
  ["-1.10", "-1.10"],
  ["9007199254740993", "9007199254740993"],
  ['"50"', '"50"'],
  ['"a\\"b"', '"a\\"b"'],
  ...["007", "+47", " 5", "", "null", "true", "[1]", '"a" or "b"', '"C:\\dir"'].map((text) => [
    text,
    JSON.stringify(text),
  ]),
])("the value %s is sent as %s", (value, json) => {
  expect(exactText(parameterOf(value))).toBe(json);
});

test.each(["9223372036854775808", "12e999"])("%s is refused, because SQL would round it", (value) => {
  expect(() => parameterOf(value)).toThrow(`'"${value}"'`);
});

test("a node keeps the digits of an integer of 64 bits", () => {
  const json = '{"sql":"","params":[9007199254740993,"9007199254740993",1e18,1.5,true]}';
  expect(statementOf(Buffer.from(json)).params).toEqual([9007199254740993n, "9007199254740993", 1e18, 1.5, 1]);
});

test("CSV tells the empty string from NULL", () => {
  const columns = ["a", "b"].map((name) => ({ name, type: null }));
  expect([...csvOf({ columns, rows: [["", null]] })]).toEqual(["a,b\r\n", '"",\r\n']);
});

test("the text true is refused only for a statement that names a boolean column", async () => {
  const operator = await Operator.start({
    tables: () => Object.assign(new SimTables(seededRng(1), async () => []), { isOver: true }),
  });
  await operator.must("table set tasks --column done:boolean --column title:text");
  const requests = vi.fn();
  operator.onRequest = (method) => (method === "POST" ? (requests() ?? new Response(null, { status: 503 })) : null);
  const refused = await operator.run("query", "SELECT key FROM tasks WHERE done = ?", "true");
  expect(refused).toMatchObject({ code: 2, err: expect.stringContaining("pass 1 or 0") });
  expect(requests).not.toHaveBeenCalled();
  await operator.run("query", "SELECT key FROM tasks WHERE title = ?", "true");
  expect(requests).toHaveBeenCalledOnce();
});
