import { z } from "zod";
import { counter, defineApp, flag, type Kind, map, mapOf, setOf } from "../../../src/client/app/index.ts";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";

// Generates two versions of a schema, and values for them. A generator makes each decision through `Draws`. The second
// version repeats the decisions of the first, except for one or two, so that it looks like an edit.

/** Each decision has a place, so that a changed decision leaves those in other parts of the schema as they were. */
class Draws {
  readonly #rng: Rng;
  readonly #made: Map<string, number>;
  readonly #place: string;

  constructor(rng: Rng, made: Map<string, number>, place = "") {
    this.#rng = rng;
    this.#made = made;
    this.#place = place;
  }

  at(name: string): Draws {
    return new Draws(this.#rng, this.#made, `${this.#place}/${name}`);
  }

  pick<T>(name: string, options: readonly T[]): T {
    const drawn = this.#made.getOrInsertComputed(`${this.#place} ${name}`, () => this.#rng.below(1 << 20));
    return options[drawn % options.length] as T;
  }
}

export function pairOf(seed: number, generate: (draws: Draws) => unknown): [old: unknown, next: unknown] {
  const [rng, made] = [seededRng(seed), new Map<string, number>()];
  const old = generate(new Draws(rng, made));
  const all = [...made.keys()];
  // Most decisions are about leaves. Half of the edits change how an object, a tuple or a union is composed.
  const structural = all.filter((place) => / (?:object|others|rest|union|exclusive|tags)$/.test(place));
  const places = structural.length > 0 && rng.below(2) === 0 ? structural : all;
  let next = old;
  for (let tries = 0; tries < 20 && JSON.stringify(next) === JSON.stringify(old); tries++) {
    for (let left = rng.below(2); left >= 0; left--) made.delete(places[rng.below(places.length)] ?? "");
    next = generate(new Draws(rng, made));
  }
  return [old, next];
}

const NAMES = ["a", "b", "ab"];

function zodLeaf(d: Draws): z.ZodType {
  const size = (): number => d.pick("size", [0, 1, 2, 3]);
  return d.pick<() => z.ZodType>("leaf", [
    ...[z.string, z.int, z.number, z.boolean, z.unknown].map((make) => () => make()),
    () => z.string().min(size()),
    () => z.string().max(size()),
    () => z.string().regex(d.pick("pattern", [/^a/, /b$/])),
    () => z.enum(NAMES.slice(0, 1 + size())),
    () => z.literal(d.pick("literal", ["a", 1, true])),
    () => z.int()[d.pick("bound", ["min", "max", "gt", "lt"] as const)](size()),
    () => z.number().multipleOf(d.pick("unit", [0.5, 1, 2])),
  ])();
}

function zodValue(d: Draws, depth: number): z.ZodType {
  const inner = (name: string): z.ZodType => zodValue(d.at(name), depth - 1);
  const fields = (from: Draws): Record<string, z.ZodType> =>
    Object.fromEntries(
      NAMES.flatMap((name) => {
        const presence = from.pick(name, ["absent", "absent", "optional", "optional", "required"]);
        if (presence === "absent") return [];
        const value = zodValue(from.at(name), depth - 1);
        return [[name, presence === "optional" ? value.optional() : value]];
      }),
    );
  const object = (): z.ZodType =>
    d.pick<() => z.ZodType>("object", [
      () => z.object(fields(d)),
      () => z.strictObject(fields(d)),
      () => z.looseObject(fields(d)),
      () => z.object(fields(d)).catchall(inner("*")),
      () => z.record(z.string(), inner("*")),
      () => z.partialRecord(z.enum(NAMES.slice(d.pick("keys", [0, 1]))), inner("*")),
    ])();
  const variant = (tag: string) => z.object({ ...fields(d.at(tag)), b: z.literal(tag) });
  if (depth === 0) return zodLeaf(d);
  return d.pick<() => z.ZodType>("form", [
    () => zodLeaf(d),
    object,
    object,
    () => z.array(inner("*")).max(d.pick("length", [1, 2, 9])),
    () => (d.pick("rest", [true, false]) ? z.tuple([inner("0")], inner("*")) : z.tuple([inner("0")])),
    () => (d.pick("exclusive", [true, false]) ? z.xor([inner("0"), inner("1")]) : z.union([inner("0"), inner("1")])),
    () => z.discriminatedUnion("b", [variant("a"), ...d.pick("tags", [[], ["b"], ["b", "ab"]]).map(variant)]),
    () => (d.pick("nullable", [true, false]) ? inner("*").nullable() : inner("*")),
  ])();
}

function kind(d: Draws, depth: number): Kind {
  const value = (): z.ZodType => zodValue(d, d.pick("depth", [0, 1, 1, 2]));
  const field = (): z.ZodType => (d.pick("required", [true, false, false]) ? value() : value().optional());
  const present = (): string[] => NAMES.filter((name) => d.pick(name, [true, false]));
  const fields = (): Kind => map(Object.fromEntries(present().map((name) => [name, kind(d.at(name), depth - 1)])));
  if (depth === 2) return d.pick<() => Kind>("record", [() => zodValue(d, 1), value, fields])();
  const others = [() => counter(), () => flag(), () => setOf(zodLeaf(d) as z.ZodType<string>)];
  const maps = depth > 0 ? [fields, () => mapOf(kind(d.at("*"), 0))] : [];
  return d.pick<() => Kind>("kind", [field, field, field, field, ...others, ...maps])();
}

/** The schema that `starling apply` gets from a declaration. */
export function derivedFrom(record: Kind): unknown {
  const app = defineApp({ buckets: { b: { records: { "k/": record } } } });
  return app.configuration().buckets?.b?.schemas?.["k/"];
}

export function declaredSchema(d: Draws): unknown {
  return derivedFrom(kind(d, 2));
}

function plainLeaf(d: Draws): object | boolean {
  const size = (): number => d.pick("size", [0, 1, 2, 3]);
  const type = (): unknown => d.pick("type", ["string", "integer", "number", "object", ["string", "null"]]);
  return d.pick<() => object | boolean>("leaf", [
    () => d.pick("boolean", [true, true, false]),
    () => ({ type: type() }),
    () => ({ type: type() }),
    () => ({ enum: d.pick("enum", [["a"], ["a", "b"], ["a", 1, null], [1, 2], [[1], { a: 1 }]]) }),
    () => ({ [d.pick("bound", ["minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"])]: size() }),
    () => ({ [d.pick("bound", ["minLength", "maxLength", "minItems", "maxItems", "maxProperties"])]: size() }),
    () => ({ multipleOf: d.pick("unit", [0.5, 1, 2]) }),
    () => ({ pattern: d.pick("pattern", ["^a", "b$"]) }),
    () => ({ required: [d.pick("name", NAMES)] }),
  ])();
}

function plainPart(d: Draws, depth: number, mayRefer: boolean): object | boolean {
  if (depth === 0) return mayRefer && d.pick("refers", [true, false, false]) ? { $ref: "#/$defs/d" } : plainLeaf(d);
  // A reference inside a field or an element may lead back to its own definition.
  const inside = (name: string): unknown => plainPart(d.at(name), d.pick(`${name} depth`, [0, 0, depth - 1]), true);
  const beside = (name: string): unknown => plainPart(d.at(name), depth - 1, mayRefer);
  const maybe = (keyword: string, make: () => unknown, odds = [true, false]): object =>
    d.pick(keyword, odds) ? { [keyword]: make() } : {};
  const rarely = (keyword: string, make: () => unknown): object => maybe(keyword, make, [true, false, false, false]);
  const union = (): object => ({ [d.pick("union", ["anyOf", "oneOf", "allOf"])]: [beside("0"), beside("1")] });
  const object = (): object => ({
    type: "object",
    properties: Object.assign({}, ...NAMES.map((name) => maybe(name, () => inside(name)))),
    ...rarely("required", () => [d.pick("name", NAMES)]),
    ...rarely("patternProperties", () => ({ [d.pick("pattern", ["^a", "b$"])]: inside("pattern") })),
    ...d.pick<() => object>("others", [
      () => ({}),
      () => ({ additionalProperties: false }),
      () => ({ additionalProperties: inside("*") }),
      () => ({ unevaluatedProperties: false }),
    ])(),
    ...rarely("propertyNames", () => ({ maxLength: d.pick("size", [1, 2]) })),
  });
  const array = (): object => ({
    type: "array",
    ...maybe("prefixItems", () => [inside("0")]),
    ...maybe(d.pick("rest", ["items", "unevaluatedItems"]), () => inside("*")),
    ...rarely("uniqueItems", () => d.pick("unique", [true, false])),
  });
  return d.pick<() => object>("form", [
    object,
    object,
    array,
    union,
    () => ({ ...object(), ...union() }),
    () => ({ ...Object(plainLeaf(d)), not: beside("0") }),
    () => ({ if: beside("0"), else: beside("1"), ...maybe("then", () => beside("2")) }),
  ])();
}

export function plainSchema(d: Draws): unknown {
  const root = plainPart(d, d.pick("depth", [1, 1, 2]), true);
  if (!JSON.stringify(root).includes("$ref")) return root;
  return { ...Object(root), $defs: { d: plainPart(d.at("$defs"), d.pick("$defs", [0, 1]), false) } };
}

const SCALARS = [null, true, false, "", "a", "b", "ab", "abc", "cccc", -1, 0, 0.5, 1, 1.25, 2, 3, 4];

/** All small values, and some random ones that are nested more deeply. */
export function valuesFor(rng: Rng, count: number): unknown[] {
  const valueAt = (depth: number): unknown => {
    const form = depth === 0 ? 0 : rng.below(5);
    if (form === 0) return SCALARS[rng.below(SCALARS.length)];
    const inner = (): unknown => valueAt(rng.below(depth));
    if (form === 1) return Array.from({ length: rng.below(4) }, inner);
    return Object.fromEntries([...NAMES, "c"].filter(() => rng.below(5) < 2).map((name) => [name, inner()]));
  };
  const wrapped = [...SCALARS, [], {}].flatMap((value) => [
    value,
    [value],
    [value, value],
    ...[...NAMES, "c"].map((name) => ({ [name]: value })),
  ]);
  return [...wrapped, ...Array.from({ length: count }, () => valueAt(3))];
}
