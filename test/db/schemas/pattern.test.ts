import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { Pattern } from "../../../src/db/schemas/pattern.ts";
import { stepsCounted } from "../../../src/runtime/async/counted-work.ts";

const CHARACTERS = String.raw`a b . \w \W \d \s [ab] [^a] [\]a-] [] [^] \p{L} [\p{Lu}^1] [^b\p{Lu}\d-] [\\p] \P{Lu} ä 😀 \u{1F600} \ud83d\ude00 \x61 \u0062 \cJ \n \. \( \|`;
const QUANTIFIERS = ["", "", "", "*", "+", "?", "*?", "{2}", "{0}", "{1,}", "{0,2}", "{1,3}?"];

const { choice } = fc.letrec<{ choice: string; term: string }>((tie) => ({
  choice: fc
    .array(
      fc.array(tie("term"), { maxLength: 3 }).map((terms) => terms.join("")),
      { minLength: 1, maxLength: 2 },
    )
    .map((options) => options.join("|")),
  term: fc.oneof(
    { maxDepth: 2 },
    fc.tuple(fc.constantFrom(...CHARACTERS.split(" ")), fc.constantFrom(...QUANTIFIERS)).map((parts) => parts.join("")),
    fc.constantFrom("^", "$", "\\b"),
    fc.tuple(fc.constantFrom("(?=", "(?!", "(?<=", "(?<!"), tie("choice")).map(([open, inner]) => `${open}${inner})`),
    fc
      .tuple(fc.constantFrom("(", "(?:"), tie("choice"), fc.constant(")"), fc.constantFrom(...QUANTIFIERS))
      .map((parts) => parts.join("")),
  ),
}));
const text = fc.string({ unit: fc.constantFrom(..."aab1 \n.(]|äÄ😀"), maxLength: 5 });

test("a pattern matches what it matches in JavaScript", async () => {
  await fc.assert(
    fc.property(choice, fc.boolean(), fc.array(text, { minLength: 8 }), (inner, isWhole, samples) => {
      const source = isWhole ? `^(?<all>${inner})$` : inner;
      // Unless it is made to skip whole characters, V8 also tries assertions inside a surrogate pair.
      const [ours, theirs] = [new Pattern(source), new RegExp(`^[^]*?(?:${source})`, "u")];
      expect(samples.map((one) => ours.test(one))).toEqual(samples.map((one) => theirs.test(one)));
    }),
    { numRuns: Number(process.env.SCHEMA_PATTERNS ?? 300) },
  );
  expect(["ab", "a b"].map((sample) => new Pattern("a\\B").test(sample))).toEqual([true, false]);
});

test.each(["^(\\w+ ?)*$", "^(a|a)*$", "(a*)*b", "a+$", "(?=a*b)a", "(?<=(?!a*!)a+)a"])(
  "%s takes steps in proportion to the text",
  (source) => {
    const pattern = new Pattern(source);
    const start = stepsCounted();
    expect(pattern.test(`${"a".repeat(10_000)}!`)).toBe(false);
    expect(stepsCounted() - start).toBeLessThanOrEqual(10_002 * pattern.size);
  },
);

test.each([String.raw`^\d\-\@\\$`, String.raw`^[\w-.]+]?$`, String.raw`^[.-\d\]]+$`])(
  "%s, which the flag u forbids, matches what it matches without the flag",
  (source) => {
    const samples = ["1-@\\", "a-.", "a]", "1-]", "/", ""];
    expect(samples.map((one) => new Pattern(source).test(one))).toEqual(samples.map((one) => RegExp(source).test(one)));
  },
);

test("a Unicode property is compiled once, however many classes use it", () => {
  const classes = Array.from({ length: 1_500 }, (_, i) => `[\\p{Lo}\\u{${(0x1f000 + i).toString(16)}}]`);
  const compiled: string[] = [];
  const construct = (target: RegExpConstructor, [source, flags]: [string, string]): RegExp => {
    compiled.push(source);
    return new target(source, flags);
  };
  vi.stubGlobal("RegExp", new Proxy(RegExp, { construct }));
  try {
    expect(new Pattern(classes.join("")).test("中文")).toBe(false);
  } finally {
    vi.unstubAllGlobals();
  }
  expect(compiled.join().split("\\p{Lo}").length).toBeLessThan(10);
});
