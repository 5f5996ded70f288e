import { z } from "zod";
import type { Rng } from "../../../src/kernel/rng.ts";

// Generates Zod schemas, each with values at the edge of what it accepts.

export interface Sample {
  /** The code that makes the schema. */
  readonly text: string;
  readonly schema: z.ZodType;
  /** Most values are valid. */
  value(): unknown;
}

/** A text that no generated schema changes, so it must be stored as often as it is given. */
export const MARKER = "marker";

const pick = <T>(rng: Rng, choices: readonly T[]): T => choices[rng.below(choices.length)] as T;
const several = <T>(rng: Rng, make: () => T): T[] => Array.from({ length: rng.below(4) }, make);
/** The body of an arrow function. */
const codeOf = (make: (...args: never[]) => unknown): string =>
  String(make)
    .replace(/^.*?=>\s*/s, "")
    .replace(/__vi\w+\./g, "");

const TEXTS = ["", " ", "a", " a ", "ab", "AB", "İ", "ß", "😀", "a😀a", "😀😀", "\ud83d", "a\nb", "p{L}", MARKER];
const NUMBERS = [0, 1, -1, 5, 10, 0.1 + 0.2, 19.99, 5.000000000000001, 2 ** 53 - 1, 1e21, 1e-7];
const PATHS = ["wiki/Köln", "?tags[]=tea", "?a|b", "a b", "\t\t", "x".repeat(5_000)];
const URLS = PATHS.map((path) => `https://a.org/${path}`);
const ADDRESSES = ["a@example.org", "jörg@example.com", "a@localhost", "a@b-.com", "A@example.org"];
const IPV6 = ["::1", "::ffff:1.2.3.4", "1:2:3:4:5:6:7::", "1::2:3:4:5:1.2.3.4"];

const FIXED: readonly (readonly [make: () => z.ZodType, values: readonly unknown[]])[] = [
  [() => z.url(), URLS],
  [() => z.url({ normalize: true }).max(30), URLS],
  [() => z.string().min(16).max(26).check(z.url()), URLS],
  [
    () =>
      z
        .string()
        .max(24)
        .check(z.url({ normalize: true })),
    URLS,
  ],
  [() => z.email(), ADDRESSES],
  [() => z.email({ pattern: z.regexes.unicodeEmail }), ADDRESSES],
  [() => z.email({ pattern: z.regexes.html5Email }).toLowerCase(), ADDRESSES],
  [() => z.iso.duration(), ["PT1.5S", "P1W", "P1Y2D", "PT1,5S"]],
  [() => z.iso.datetime({ offset: true }), ["2024-02-29T00:00:00Z", "0000-01-01T23:59:59.5+23:59"]],
  [() => z.ipv6(), IPV6],
  [() => z.cidrv6(), IPV6.map((address) => `${address}/64`)],
  [() => z.hostname(), ["a", "a.org.", "1.2"]],
  [() => z.base64(), ["", "AB==", "ABC="]],
  [() => z.emoji(), TEXTS],
  [() => z.templateLiteral(["a", z.string().min(2).max(3)]), ["a😀", "a😀a", "abc"]],
  [() => z.string().meta({ title: "Name", maxLength: 1 }), TEXTS],
  [() => z.coerce.string().optional(), [1, "a", { a: MARKER }]],
  [() => z.enum(["a", "ab"]), TEXTS],
  [() => z.literal([1, null, true]), [1, null, true]],
  [() => z.unknown(), [undefined, null, 1, { a: MARKER }]],
  [() => z.string().optional().catch(undefined), ["a", [MARKER]]],
  [() => z.preprocess((given) => given || undefined, z.unknown()), ["", "a"]],
  [() => z.xor([z.string().refine((text) => text === "a"), z.string().refine((text) => text !== "a")]), TEXTS],
];

const PATTERN_TOKENS = ["a", "b", ".", "[^a]", "\\S", "\\w", "[\\u0020-\\uFFFF]", "[\\s\\S]", "(?:.|a)", "😀"];

function patternOf(rng: Rng): RegExp {
  const token = (): string =>
    rng.below(8) === 0
      ? pick(rng, ["\\B", "(?!.$)", "\\p{L}"])
      : pick(rng, PATTERN_TOKENS) + pick(rng, ["", "", "*", "+", "+", "?", "{2}"]);
  const source = [pick(rng, ["^", "^", ""]), token(), ...several(rng, token).slice(1), pick(rng, ["$", "$", ""])];
  return new RegExp(source.join(""), pick(rng, ["", "", "", "u"]));
}

type Step = readonly [method: string, ...args: unknown[]];

/** Calls up to three methods of a schema, in random order. */
function chained(rng: Rng, start: () => z.ZodType, steps: readonly Step[], values: readonly unknown[]): Sample {
  let [text, schema] = [codeOf(start), start()];
  for (const [method, ...args] of several(rng, () => pick(rng, steps))) {
    text += `.${method}(${args.join()})`;
    schema = Reflect.apply(Reflect.get(schema, method), schema, args);
  }
  return withValues(rng, text, schema, values);
}

function withValues(rng: Rng, text: string, schema: z.ZodType, values: readonly unknown[]): Sample {
  const valid = values.filter((value) => schema.safeParse(value).success);
  return { text, schema, value: () => pick(rng, valid.length > 0 && rng.below(20) > 0 ? valid : values) };
}

function textOf(rng: Rng): Sample {
  const size = 1 + rng.below(2);
  const steps: Step[] = [
    ...["min", "max", "length"].map((method): Step => [method, size]),
    ...["trim", "toLowerCase", "lowercase"].map((method): Step => [method]),
    ...[1, 2, 3].map((): Step => ["regex", patternOf(rng)]),
    ["startsWith", "a"],
    ["endsWith", "😀"],
  ];
  return chained(rng, () => z.string(), steps, TEXTS);
}

function numberOf(rng: Rng): Sample {
  const steps: Step[] = [
    ["int"],
    ["min", 1],
    ["lt", 20],
    ...[0.01, 5].map((divisor): Step => ["multipleOf", divisor]),
    ["overwrite", (value: number) => value / 2],
  ];
  return chained(rng, () => z.number(), steps, NUMBERS);
}

function leafOf(rng: Rng): Sample {
  const [make, values] = pick(rng, FIXED);
  const fixed = (): Sample => withValues(rng, codeOf(make), make(), values);
  return pick(rng, [fixed, fixed, textOf, textOf, numberOf])(rng);
}

/** Makes a schema of two others, with a function that makes a value of it from functions that make theirs. */
type Composite = readonly [make: (a: z.ZodType, b: z.ZodType) => z.ZodType, value: (source: Source) => unknown];

interface Source {
  readonly rng: Rng;
  a(): unknown;
  b(): unknown;
}

const first = ({ a }: Source): unknown => a();
const either = ({ rng, a, b }: Source): unknown => pick(rng, [a, b])();
const list = ({ rng, a }: Source): unknown[] => several(rng, a);
const object = ({ rng, a, b }: Source): object => ({
  a: a(),
  ...(rng.below(4) > 0 && { b: b() }),
  ...(rng.below(2) > 0 && { added: pick(rng, [MARKER, { list: [MARKER] }]) }),
});
const named =
  (...names: string[]) =>
  ({ rng, a }: Source): object =>
    Object.fromEntries(names.filter(() => rng.below(4) > 0).map((name) => [name, rng.below(5) > 0 ? a() : MARKER]));
const tagged = (source: Source): object => ({ kind: pick(source.rng, ["x", "y"]), ...object(source) });

const COMPOSITES: readonly Composite[] = [
  [(a) => a.optional(), first],
  [(a) => a.nullable().readonly(), ({ rng, a }) => (rng.below(4) > 0 ? a() : null)],
  [(a) => z.lazy(() => a).describe("text"), first],
  [(a) => z.preprocess((given) => given, a), first],
  [(a) => a.pipe(z.unknown()), first],
  [(a, b) => z.union([a, b]), either],
  [(a, b) => z.xor([a, b]), either],
  [(a) => z.array(a).max(2), list],
  [(a) => z.array(a).overwrite((elements) => elements.toReversed()), list],
  [(a, b) => z.tuple([a, b.optional()]), ({ rng, a, b }) => (rng.below(2) > 0 ? [a(), b()] : [a()])],
  [(a, b) => z.tuple([b], a), (source) => [source.b(), ...list(source)]],
  [(a, b) => z.object({ a, b }), object],
  [(a, b) => z.object({ a, b: b.optional() }), object],
  [(a, b) => z.strictObject({ a, b }), object],
  [(a, b) => z.object({ a }).catchall(b), object],
  [(a) => z.looseObject({ a }), object],
  [(a, b) => z.object({ a }).and(z.object({ b })), object],
  [(a, b) => z.object({ a }).describe("text").and(z.object({ b })), object],
  [(a, b) => z.strictObject({ a }).describe("text").and(z.strictObject({ b })), object],
  [(a, b) => z.union([z.strictObject({ a }), z.null()]).and(z.object({ b })), object],
  [(a, b) => z.record(z.string().regex(/^a$/), a).and(z.object({ b })), object],
  [
    (a, b) =>
      z.discriminatedUnion("kind", [z.object({ kind: z.literal("x"), a }), z.object({ kind: z.literal("y"), b })]),
    tagged,
  ],
  [(a) => z.record(z.string(), a), named("a", "😀", "__proto__")],
  [(a) => z.record(z.string().min(1).trim(), a), named("a", " a", " ")],
  [(a) => z.record(z.email({ pattern: z.regexes.unicodeEmail }), a), named(...ADDRESSES)],
  [(a) => z.record(z.number(), a), named("1", "1.0", "0.0000001")],
  [(a) => z.record(z.enum(["a", "b"]), a.optional()), named("a", "b")],
  [(a) => z.record(z.enum(["a", "b"]), a), named("a", "b")],
  [(a) => z.partialRecord(z.enum(["a", "b"]), a), named("a", "b")],
  [(a) => z.looseRecord(z.enum(["a"]), a), named("a", "b")],
  [(a) => z.looseRecord(z.string().regex(/^.$/), a), named("a", "ab", "😀")],
  [(a) => z.looseRecord(z.string().regex(/^a/).max(1), a), named("a", "ab")],
];

export function sampleOf(rng: Rng, depth: number): Sample {
  if (depth === 0) return leafOf(rng);
  const [make, value] = pick(rng, COMPOSITES);
  const [a, b] = [sampleOf(rng, depth - 1), sampleOf(rng, rng.below(depth))];
  return {
    text: `((a, b) => ${codeOf(make)})(${a.text}, ${b.text})`,
    schema: make(a.schema, b.schema),
    value: () => value({ rng, a: a.value, b: b.value }),
  };
}
