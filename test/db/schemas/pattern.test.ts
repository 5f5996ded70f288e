import fc from "fast-check";
import { expect, test } from "vitest";
import { beginCheck, stepsSpent } from "../../../src/db/schemas/budget.ts";
import { Pattern } from "../../../src/db/schemas/pattern.ts";

const CHARACTERS = String.raw`a b . \w \W \d \s [ab] [^a] [\]a-] [] [^] \p{L} \P{Lu} ä 😀 \u{1F600} \ud83d\ude00 \x61 \u0062 \cJ \n \. \( \|`;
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
    fc
      .tuple(fc.constantFrom("(", "(?:"), tie("choice"), fc.constant(")"), fc.constantFrom(...QUANTIFIERS))
      .map((parts) => parts.join("")),
  ),
}));
const text = fc.string({ unit: fc.constantFrom(..."aab1 \n.(]|äÄ😀"), maxLength: 5 });

function matches(pattern: Pattern, sample: string): boolean {
  beginCheck();
  return pattern.test(sample);
}

test("a pattern matches what it matches in JavaScript", () => {
  fc.assert(
    fc.property(choice, fc.boolean(), fc.array(text, { minLength: 8 }), (inner, isWhole, samples) => {
      const source = isWhole ? `^(?<all>${inner})$` : inner;
      const [ours, theirs] = [new Pattern(source), new RegExp(source, "u")];
      expect(samples.map((one) => matches(ours, one))).toEqual(samples.map((one) => theirs.test(one)));
    }),
    { numRuns: Number(process.env.SCHEMA_PATTERNS ?? 300) },
  );
  expect(["ab", "a b"].map((sample) => matches(new Pattern("a\\B"), sample))).toEqual([true, false]);
});

test.each(["^(\\w+ ?)*$", "^(a|a)*$", "(a*)*b", "a+$"])("%s takes steps in proportion to the text", (source) => {
  const pattern = new Pattern(source);
  expect(matches(pattern, `${"a".repeat(10_000)}!`)).toBe(false);
  expect(stepsSpent()).toBeLessThanOrEqual(10_002 * pattern.size);
});
