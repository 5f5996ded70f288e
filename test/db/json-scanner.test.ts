import { expect, test } from "vitest";
import { WEIGHTS } from "../../src/db/request-limits.ts";
import { JsonScanner, weighJson } from "../../src/db/values/json-scanner.ts";
import { utf8 } from "../../src/kernel/bytes.ts";
import { JSON_SHAPES, KIB, manyItems, nameOf, type Shape, times } from "../e2e/costliest-input/shapes.ts";

const { "deep nesting": _, ...SHALLOW } = JSON_SHAPES;
const DOCUMENT = '{"id":12345,"name":"Ada Lovelace","city":"London","active":true,"score":9.5,"tags":["a","b"]}';
const SHAPES: Record<string, Shape> = {
  ...SHALLOW,
  "similar documents": manyItems(DOCUMENT),
  "fractions among other values": manyItems("0.5,null,-0,12345678901"),
  "short strings": manyItems((n) => `"${nameOf(n)}"`),
  "numbers as names": manyItems('{"34":0}'),
  "escaped numbers as names": manyItems('{"3\\u0034":0}'),
  "objects that become dictionaries": manyItems(`{${times(130, (n) => `"${nameOf(n)}":0`)}}`),
  "more names than V8 shares": manyItems((n) => `{"${nameOf(n % 3_000)}":0}`),
};

function heapBytes(): number {
  if (!globalThis.gc) throw new Error("Node runs without --expose-gc: nothing can be measured");
  globalThis.gc();
  return process.memoryUsage().heapUsed;
}

test.each(Object.entries(SHAPES))("the weight of %s covers what JSON.parse allocates", (_, shape) => {
  const text = shape(512 * KIB);
  const weight = weighJson(utf8(text));
  const before = heapBytes();
  const tree: unknown = JSON.parse(text);
  // The heap also grows by compiled code and by V8's table of strings.
  expect(heapBytes() - before).toBeLessThan(1.1 * weight + 256 * KIB);
  expect(tree).toBeDefined();
  expect(weight).toBeLessThan(text.length * WEIGHTS.anyByte);
});

test("similar documents weigh less than 8 times their text, so a batch of them can fill a body", () => {
  expect(weighJson(utf8(manyItems(DOCUMENT)(64 * KIB)))).toBeLessThan(8 * 64 * KIB);
});

test("the weight doesn't depend on where the chunks end", () => {
  const json = utf8('[{"a\\"[":"\\\\","12":[1e20,-0.5,12345678901,"é\\u20ac"]},{"a\\"[":{}}]');
  const whole = new JsonScanner().take(json);
  for (let at = 0; at <= json.length; at++) {
    const scanner = new JsonScanner();
    scanner.take(json.subarray(0, at));
    expect(scanner.take(json.subarray(at))).toBe(whole);
  }
});

test("JSON may be nested 64 levels deep", () => {
  const scanner = new JsonScanner();
  scanner.take(utf8("[".repeat(64)));
  expect(() => scanner.take(utf8("{"))).toThrow("at most 64 levels");
});
