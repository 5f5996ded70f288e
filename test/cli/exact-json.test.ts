import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { exactText, parseExact, sendable } from "../../src/cli/framework/exact-json.ts";
import { exactLine } from "../../src/cli/import/numbers.ts";

describe("JSON on the command line", () => {
  test("every number comes out as it went in", async () => {
    const digits = fc.stringMatching(/^-?(?:0|[1-9]\d{0,24})(?:\.\d{1,24})?(?:[eE][+-]?\d{1,4})?$/);
    await fc.assert(
      fc.property(fc.array(digits, { maxLength: 5 }), fc.string(), (numbers, text) => {
        const json = `{"a":[${numbers.join(",")}],"b":${JSON.stringify(text)},"__proto__":{"c":${numbers[0] ?? 1}}}`;
        expect(exactText(parseExact(json))).toBe(json);
      }),
    );
  });

  test("other JSON is as JavaScript has it, and what is no JSON is an error", async () => {
    const json = fc.json().map((text) => text.replaceAll("-0", "0"));
    await fc.assert(
      fc.property(json, (text) => {
        expect(JSON.parse(exactText(parseExact(text)))).toEqual(JSON.parse(text));
      }),
    );
    expect(exactText({ a: undefined, b: [] }, 2)).toBe(JSON.stringify({ a: undefined, b: [] }, null, 2));
    expect(() => parseExact('{"a":1.10,}')).toThrow(SyntaxError);
  });

  test("only a value with a number that a node would change goes as its bytes", () => {
    expect(sendable({ a: 1.5 })).toEqual({ a: 1.5 });
    expect(sendable(parseExact('{"id":9223372036854775807}'))).toEqual({
      $b64: Buffer.from('{"id":9223372036854775807}').toString("base64"),
      contentType: "application/json",
    });
  });
});

describe("a line of an import", () => {
  const bytes = (json: string, contentType = "application/json"): unknown => ({
    $b64: Buffer.from(json).toString("base64"),
    contentType,
  });

  test("keeps every digit in each type of record", () => {
    const id = "1895131128281567232";
    const lines: readonly (readonly [string, unknown])[] = [
      [`{"value":{"id":${id}}}`, { value: bytes(`{"id":${id}}`) }],
      [`{"value":[${id}],"contentType":"a/b+json"}`, { value: bytes(`[${id}]`, "a/b+json"), contentType: "a/b+json" }],
      [`{"value":1,"siblings":[{"value":${id}}]}`, { value: 1, siblings: [{ value: bytes(id) }] }],
      [`{"type":"counter","value":${id}}`, { type: "counter", value: id }],
      [
        `{"type":"map","value":{"a":${id},"b":{"type":"counter","value":${id}},"c":{"type":"home","value":${id}},"d":1.5}}`,
        {
          type: "map",
          value: {
            a: bytes(id),
            b: { type: "counter", value: id },
            c: bytes(`{"type":"home","value":${id}}`),
            d: 1.5,
          },
        },
      ],
    ];
    for (const [line, expected] of lines) expect(JSON.parse(exactLine(line))).toEqual(expected);
  });

  test("stays as it is where no digit would be lost, and where it is no record", () => {
    for (const line of [
      '{"value":"1895131128281567232"}',
      '{"value":19.90, "at":"2026-12-22T05:48:39.025000Z"}',
      '{"value":1895131128281567232',
      "1895131128281567232",
      "",
    ])
      expect(exactLine(line)).toBe(line);
  });
});
