import * as fc from "fast-check";
import { beforeAll, describe, expect, test } from "vitest";
import { canonicalText } from "../../../src/cli/apply/json-values.ts";
import { readFile } from "../../../src/cli/apply/read-file.ts";
import { parseText, yamlOf } from "../../../src/cli/apply/yaml-text.ts";
import { exactText, parseExact } from "../../../src/cli/framework/exact-json.ts";
import { fileWith, Operator } from "./kit.ts";

// Notation that people write in JSON and YAML files, and what each reader makes of it.

let operator: Operator;
beforeAll(async () => {
  operator = await Operator.start();
});

/** Each mistake is in line 2. */
const NOT_JSON = [
  ["a // comment above a name", '{"properties": {\n// the price\n"price": true}}'],
  ["a // comment behind a value", '{"properties": {\n"name": true, // shown\n"price": true}}'],
  ["a /* */ comment", '{"properties": {\n/* the price */ "price": true}}'],
  ["a # comment", '{"properties": {\n# the price\n"price": true}}'],
  ["a trailing comma in an object", '{"properties":\n{"price": true,}}'],
  ["a trailing comma in an array", '{"required":\n["price",]}'],
  ["a missing comma", '{"required": ["name"\n"price"]}'],
  ["single quotes", "{\"properties\":\n{'price': true}}"],
  ["typographic quotes", '{"properties":\n{“price”: true}}'],
  ["an unquoted name", '{"properties":\n{price: true}}'],
  ["a duplicate key", '{"minimum": 1,\n"minimum": 2}'],
  ["a missing value", '{"const":\n{"price"}}'],
  ["a leading zero", '{"const":\n010}'],
  ["a second value", "{}\n{}"],
];

describe("JSON", () => {
  test.each(NOT_JSON)("each reader refuses %s, and names the line", async (_, text) => {
    const [file, unmarked, before] = [fileWith(text, "c.json"), fileWith(text, "c.txt"), operator.version];
    // `starling dev` reads its file with this function.
    await expect(readFile(file)).rejects.toThrow("c.json, line 2: ");
    for (const line of [
      `apply ${file}`,
      `schema set b ${unmarked}`,
      `schema try b ${unmarked}`,
      `config text set t ${file}`,
      `config text set t ${unmarked} --format json`,
    ]) {
      const { code, err } = await operator.run(...line.split(" "));
      expect([code > 0, err, operator.version], line).toEqual([true, expect.stringMatching(/line 2[:,]/), before]);
    }
  });

  test.each(["c.json", "c.yaml"])("%s may have a byte order mark, CRLF, tabs and long numbers", async (name) => {
    const file = fileWith('\ufeff{\r\n\t"const":9223372036854775807,\r\n\t"title":"a // b"\r\n}\r\n', name);
    const expected = '{"const":9223372036854775807,"title":"a // b"}';
    expect(exactText((await readFile(file)).configuration)).toBe(expected);
    await operator.must(`schema set exact ${file}`);
    expect(await operator.must("schema get exact --json")).toContain(expected);
  });
});

describe("YAML", () => {
  test.each([
    ["a comment", "a: 1 # one\n# b: 2", '{"a":1}'],
    ["an anchor", "a: &x [1]\nb: *x", '{"a":[1],"b":[1]}'],
    ["a merge key", "a: &x { b: 1, c: 1 }\nd: { c: 2, <<: *x }", '{"a":{"b":1,"c":1},"d":{"b":1,"c":2}}'],
    ["a quoted merge key", '"<<": { a: 1 }', '{"<<":{"a":1}}'],
    ["a trailing comma, and single quotes", "a: ['no', '010',]", '{"a":["no","010"]}'],
    ["keys that look like other types", "1.10: a\n010: b\n~: c\non: d", '{"010":"b","1.10":"a","on":"d","~":"c"}'],
    ["numbers", "a: [1.10, 1e3, -0.5, 9223372036854775807]", '{"a":[1.1,1000,-0.5,9223372036854775807]}'],
    ["a date", "a: 2026-01-31", '{"a":"2026-01-31"}'],
    ["Booleans and null", "a: [true, False, null]", '{"a":[true,false,null]}'],
    ["// as a part of a text", "a: https://b // c", '{"a":"https://b // c"}'],
  ])("%s is read", (_, text, json) => {
    expect(canonicalText(parseText("c.yaml", text).configuration)).toBe(json);
  });

  test.each([
    ...["yes", "no", "on", "Off", "y", "010", "0x1f", "0o17", "1_000", "+1", ".5", ".inf", "12:30", "~"].map(
      (value) => [`b: ${value}`, `${value} is ambiguous`],
    ),
    ["b:", "a value is missing"],
    ["b: #fff", "a value is missing"],
    ["b: { c: }", "a value is missing"],
    ["a: 2", "the key a appears twice"],
    ["b: !env B", "Unresolved tag"],
    ["b: !!binary aGk=", "Unresolved tag"],
    ["b: *other", "Unresolved alias"],
    ["b: { <<: 1 }", "Merge sources must be maps"],
    ["---\nb: 1", "a second document"],
    ["[b]: 1", "With stringKeys, all keys must be strings"],
    ["b:1\nc: 1", "Implicit keys need to be on a single line"],
    ["// the b\nb: 1", "Implicit keys need to be on a single line"],
    ["\tb: 1", ""],
  ])("%j is refused with its line", (rest, problem) => {
    expect(() => parseText("c.yaml", `a: [1]\n${rest}\n`)).toThrow(`c.yaml, line 2: ${problem}`);
  });

  test.each([
    ["a missing space after a colon", "{ minimum:1 }"],
    ["a missing value in braces", "{ properties: { price } }"],
    ["a comma in a text in braces", "{ description: cheap, or free }"],
    ["a // comment behind a type", "\n        type: string // shown"],
  ])("%s is well-formed, but its schema is refused with its line", async (_, schema) => {
    const before = operator.version;
    const { code, err } = await operator.apply(`buckets:\n  b:\n    schemas:\n      a/: ${schema}\n`);
    expect([code, err, operator.version]).toEqual([2, expect.stringContaining("c.yaml, line 4: "), before]);
  });
});

test.each(["// a comment", "ada read b/k allow # a comment", '["ada", "read", "b/k", "allow"]'])(
  "a file of cases for a role is refused with the line of %s",
  async (line) => {
    const file = fileWith(`\ufeffada read b/k allow\r\n${line}\r\n`, "cases.txt");
    const { code, err } = await operator.run("role", "try", "reader", "--expect", file);
    expect([code, err]).toEqual([2, expect.stringContaining("cases.txt, line 2: ")]);
  },
);

describe("an export", () => {
  const pieces = [
    ..." \n\t\r\"'\\#:-?,[]{}&*!|>%@`~=.0179ey\0\x1b\x7f\x85\xa0\u2028\ufeff\ud800é😀",
    ...["\n \n  ", "---", "...", "<<", "//", "no", "null", "true", "0x", "__proto__", "toJSON"],
    ...["The status of an order, as the shop sets it.", "k".repeat(1_030)],
  ];
  const text = fc.array(fc.constantFrom(...pieces), { maxLength: 6 }).map((parts) => parts.join(""));
  const digits = fc.constantFrom("9223372036854775807", "1.10", "1e400", "-1E-7", "0.12345678901234567890");
  const { members } = fc.letrec((tie) => ({
    members: fc.array(fc.tuple(text, tie("value")), { maxLength: 4 }).map((entries) => Object.fromEntries(entries)),
    value: fc.oneof(
      { maxDepth: 3 },
      { arbitrary: text, weight: 5 },
      fc.constantFrom(null, true, false),
      fc.double({ noNaN: true, noDefaultInfinity: true }),
      digits.map(parseExact),
      fc.array(tie("value"), { maxLength: 3 }),
      tie("members"),
    ),
  }));

  test("reads back equal, as YAML and as JSON, whatever its names and texts are", async () => {
    const readsBack = (generated: unknown): void => {
      const configuration = parseExact(exactText({ buckets: generated }));
      const files = { "c.yaml": yamlOf(configuration), "c.json": exactText(configuration, 2) };
      for (const [name, written] of Object.entries(files))
        expect(canonicalText(parseText(name, written).configuration), written).toBe(canonicalText(configuration));
    };
    await fc.assert(fc.property(members, readsBack), { numRuns: 1_000 });
  });

  test("of a cluster with awkward prefixes and descriptions passes --check", async () => {
    const description = "The status of an order, as the shop sets it.\n \n  ";
    const file = fileWith(JSON.stringify({ description, enum: ["no", "010", { "<<": { a: 1 } }] }), "s.json");
    for (const prefix of ["<<", "010", "no", "a: b #"])
      expect(await operator.run("schema", "set", `odd/${prefix}`, file)).toMatchObject({ code: 0 });
    expect(await operator.apply(await operator.must("config export"), "--check", "--prune")).toMatchObject({ code: 0 });
  });
});
