import { KIND_KEYWORD } from "../../client/app/configuration.ts";
import { mayCover } from "../../client/app/grants.ts";
import { coversBucket } from "../../core/metadata/bucket-rights.ts";
import { digitsOf, exactText } from "../framework/exact-json.ts";
import { preview } from "../output/output.ts";
import { type ItemOf, ofKind, pathOf, placeOf, schemaIn } from "./items.ts";
import { canonicalText, hasMembers, isSame, type Members } from "./json-values.ts";
import { type Mistake, placeText } from "./mistakes.ts";
import { changesOf, type Plan } from "./plan.ts";

// Finds the changes of a JSON Schema that refuse values which the old schema accepted. Old devices still send such values, and stored
// records have them. Pure.
//
// Whether one schema includes another can't be decided in general. So a constraint that can't be compared counts as breaking if it is
// new or different. A new optional field never counts, although an old schema without `additionalProperties` allowed any value there.

export function breakingChanges(plan: Plan): Mistake[] {
  return [...narrowedSchemas(plan), ...abandonedRecords(plan)];
}

/** The first schema of some keys breaks nothing that was promised, so it is never listed. */
function narrowedSchemas(plan: Plan): Mistake[] {
  return changesOf(plan, "schema").flatMap((change) => {
    const [old, next] = [plan.before, plan.after].map(
      (items) => schemaIn(items, change.name, change.prefix ?? "").schema,
    );
    if (old === undefined || next === undefined) return [];
    return narrowings(old, next).map((problem) => ({ path: pathOf(change), problem }));
  });
}

/** Finds a renamed prefix: the file no longer declares its records, and takes the rights to them from a role. */
function abandonedRecords(plan: Plan): Mistake[] {
  const removed = changesOf(plan, "schema").flatMap((change) => (change.after ? [] : placeOf(change)));
  const undeclared = new Set([...plan.kept.map(placeText), ...removed]);
  return ofKind(plan.before, "schema")
    .filter((schema) => kindOf(schema.value) && undeclared.has(placeOf(schema)))
    .flatMap((schema) =>
      changesOf(plan, "role")
        .filter(({ before, after }) => after && hasRightTo(before, schema) && !hasRightTo(after, schema))
        .map((role) => ({
          path: pathOf(role),
          problem: `this role loses its rights to ${schema.name}/${schema.prefix}, whose records are no longer declared. A prefix can't be renamed: keep the old one`,
        })),
    );
}

function hasRightTo(role: ItemOf<"role"> | undefined, { name, prefix = "" }: ItemOf<"schema">): boolean {
  return (role?.value ?? []).some((grant) => {
    if (grant.keyPattern === undefined) return coversBucket(grant, name);
    return grant.bucketPrefix === name && mayCover(grant.keyPattern, prefix);
  });
}

function kindOf(schema: unknown): unknown {
  return hasMembers(schema) ? schema[KIND_KEYWORD] : undefined;
}

/** Returns a sentence for each way in which `next` accepts less than `old`, with its remedy. */
export function narrowings(old: unknown, next: unknown): string[] {
  return [...new Set(new Comparison(old, next).compare(old, next, []))];
}

type Field = readonly string[];

const TYPES = ["null", "boolean", "number", "string", "array", "object"];
/** The keywords of each type's bounds: inclusive, exclusive, and 1 for a lower bound or -1 for an upper one. */
const BOUNDS: Readonly<Record<string, readonly (readonly [string, string, 1 | -1])[]>> = {
  number: [
    ["minimum", "exclusiveMinimum", 1],
    ["maximum", "exclusiveMaximum", -1],
  ],
  string: [
    ["minLength", "", 1],
    ["maxLength", "", -1],
  ],
  array: [
    ["minItems", "", 1],
    ["maxItems", "", -1],
  ],
  object: [
    ["minProperties", "", 1],
    ["maxProperties", "", -1],
  ],
};
/** The constraints that are only compared for equality: those of all types, and those of each type. */
const OPAQUE = ["allOf", "not", "if", "then", "else", "$ref", "$dynamicRef", "anyOf", "oneOf"];
const OPAQUE_OF_TYPE: Readonly<Record<string, readonly string[]>> = {
  number: ["multipleOf"],
  string: ["pattern", "format"],
  array: [
    "uniqueItems",
    "prefixItems",
    "additionalItems",
    "contains",
    "minContains",
    "maxContains",
    "unevaluatedItems",
  ],
  object: [
    "patternProperties",
    "propertyNames",
    "dependencies",
    "dependentRequired",
    "dependentSchemas",
    "unevaluatedProperties",
  ],
};

class Comparison {
  readonly #roots: readonly [old: unknown, next: unknown];
  /** The pairs that were compared, or are being compared: a schema may refer to itself. */
  readonly #known = new Map<string, string[]>();

  constructor(old: unknown, next: unknown) {
    this.#roots = [old, next];
  }

  compare(old: unknown, next: unknown, field: Field): string[] {
    const [oldText, nextText] = [canonicalText(old), canonicalText(next)];
    if (oldText === nextText && !oldText.includes('"$ref"')) return [];
    const [oldKind, nextKind] = [kindOf(old), kindOf(next)];
    if (oldKind && nextKind && oldKind !== nextKind)
      return [`${subjectOf(field)} changes from a ${oldKind} to a ${nextKind}: keep it, and add a new field`];
    const pair = `${oldText} ${nextText}`;
    const isReference = pair.includes('"$ref"');
    const known = isReference ? this.#known.get(pair) : undefined;
    if (known) return known;
    this.#known.set(pair, []);
    const problems = this.#compareChoices(choicesOf(old, this.#roots[0]), choicesOf(next, this.#roots[1]), field);
    this.#known.set(pair, problems);
    return problems;
  }

  /** Each old choice must fit one of the new choices. Otherwise the nearest one explains why it doesn't. */
  #compareChoices(olds: readonly Members[], nexts: readonly Members[], field: Field): string[] {
    const constants = new Set(nexts.flatMap((next) => ("const" in next ? canonicalText(next.const) : [])));
    const open = nexts.filter((next) => !("const" in next));
    const lost: string[] = [];
    const problems = olds.flatMap((old) => {
      if ("const" in old && constants.has(canonicalText(old.const))) return [];
      const fitting = open.filter(({ type }) => type === old.type || (type === "number" && old.type === "integer"));
      if (fitting.length === 0) lost.push("const" in old ? preview(exactText(old.const)) : `every ${old.type}`);
      return fitting.map((next) => this.#compareChoice(old, next, field)).sort((a, b) => a.length - b.length)[0] ?? [];
    });
    const refusal = `${subjectOf(field)} no longer accepts ${lost.join(", ")}: keep accepting that, or add a new field for the new form`;
    return lost.length > 0 ? [refusal, ...problems] : problems;
  }

  #compareChoice(old: Members, next: Members, field: Field): string[] {
    const type = old.type === "integer" ? "number" : String(old.type);
    const tighter = (BOUNDS[type] ?? []).flatMap((bound) => tighterBound(old, next, bound));
    const changed = [...OPAQUE, ...(OPAQUE_OF_TYPE[type] ?? [])].filter(
      (keyword) => keyword in next && !isSame(old[keyword], next[keyword]),
    );
    const problems = [
      ...tighter.map((bound) => `${subjectOf(field)} has the narrower limit ${bound}: keep the old limit`),
      ...changed.map(
        (keyword) =>
          `${subjectOf(field)} has a new or different ${keyword}, which may refuse old values: keep the old one`,
      ),
    ];
    if (type === "object") return [...problems, ...this.#compareFields(old, next, field)];
    if (type !== "array") return problems;
    if (!Array.isArray(old.items) && !Array.isArray(next.items))
      return [...problems, ...this.compare(old.items ?? true, next.items ?? true, [...field, "*"])];
    return isSame(old.items, next.items)
      ? problems
      : [...problems, `${subjectOf(field)} has different items: keep the old ones`];
  }

  #compareFields(old: Members, next: Members, field: Field): string[] {
    const [oldFields, nextFields] = [fieldsOf(old), fieldsOf(next)];
    const { additionalProperties: others = true } = next;
    const ofFields = [...oldFields].flatMap(([name, schema]) => {
      const here = [...field, name];
      if (nextFields.has(name)) return this.compare(schema, nextFields.get(name), here);
      if (others !== false) return this.compare(schema, others, here);
      return [
        `${subjectOf(here)} is removed. If it was renamed, keep its stored name: storedAs(${JSON.stringify(name)}, …). Otherwise keep it as an optional field`,
      ];
    });
    const required = listOf(next.required).filter((name) => !listOf(old.required).includes(name));
    const ofRequired = required.map(
      (name) =>
        `${subjectOf([...field, String(name)])} is newly required: give it a default in the declaration, or make it optional`,
    );
    const ofOthers =
      others === false && old.additionalProperties !== false
        ? [`${subjectOf(field)} no longer accepts undeclared fields: keep its additionalProperties`]
        : this.compare(old.additionalProperties ?? true, others, [...field, "*"]);
    return [...ofFields, ...ofRequired, ...ofOthers];
  }
}

function subjectOf(field: Field): string {
  return field.length === 0 ? "the record" : `the field ${field.join(".")}`;
}

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);
const fieldsOf = ({ properties }: Members): Map<string, unknown> => new Map(Object.entries(properties ?? {}));

/** Returns the new bound as text, if it is tighter than the old one. */
function tighterBound(
  old: Members,
  next: Members,
  [inclusive, exclusive, sign]: readonly [string, string, 1 | -1],
): string[] {
  const boundAt = (schema: Members, keyword: string): number =>
    keyword in schema ? sign * numberOf(schema[keyword]) : -Infinity;
  // Lengths are never negative.
  const least = exclusive === "" && sign === 1 ? 0 : -Infinity;
  const reached = "const" in old ? sign * sizeOf(old.const) : Math.max(least, boundAt(old, inclusive));
  const excluded = boundAt(old, exclusive);
  const isTighter = (keyword: string): boolean => {
    const bound = boundAt(next, keyword);
    return bound > excluded && (keyword === exclusive ? bound >= reached : bound > reached);
  };
  return [inclusive, exclusive].filter(isTighter).map((keyword) => `${keyword} ${exactText(next[keyword])}`);
}

const numberOf = (value: unknown): number => Number(digitsOf(value) ?? value);

function sizeOf(value: unknown): number {
  if (typeof value === "string") return [...value].length;
  return hasMembers(value) || Array.isArray(value) ? Object.keys(value).length : numberOf(value);
}

function typeOf(value: unknown): string {
  if (value === null || Array.isArray(value)) return value === null ? "null" : "array";
  if (typeof value !== "number" && digitsOf(value) === null) return typeof value;
  return Number.isInteger(numberOf(value)) ? "integer" : "number";
}

/** Splits a schema into alternatives, each with one `type`, and with at most one value (`const`). */
function choicesOf(schema: unknown, root: unknown, followed: readonly unknown[] = []): Members[] {
  if (!hasMembers(schema)) return schema === false ? [] : choicesOf({}, root);
  const { $ref, anyOf, oneOf, enum: values, ...others } = schema;
  const inner = $ref === undefined ? (anyOf ?? oneOf) : [followed.includes($ref) ? false : targetOf($ref, root)];
  if (Array.isArray(inner) && !inner.includes(undefined)) {
    const { [$ref === undefined ? (anyOf ? "anyOf" : "oneOf") : "$ref"]: _, ...outer } = schema;
    return inner.flatMap((choice) =>
      choice === false ? [] : choicesOf(merged(outer, Object(choice)), root, [...followed, $ref]),
    );
  }
  const constants = "const" in schema ? [schema.const] : values;
  if (Array.isArray(constants)) return constants.map((value) => ({ ...others, const: value, type: typeOf(value) }));
  return [schema.type ?? TYPES].flat().flatMap((type): Members[] => {
    if (type === "boolean") return [true, false].map((value) => ({ type, const: value }));
    return [type === "null" ? { type, const: null } : { ...schema, type }];
  });
}

/** A schema with the constraints of both. Of two different constraints with the same keyword, it has only the inner one. */
function merged(outer: Members, inner: Members): Members {
  const properties = Object.fromEntries([...fieldsOf(outer), ...fieldsOf(inner)]);
  return { ...outer, ...inner, properties, required: [...listOf(outer.required), ...listOf(inner.required)] };
}

/** Follows a JSON Pointer such as `#/$defs/address`. Undefined for other references. */
function targetOf(reference: unknown, root: unknown): unknown {
  const [start, ...steps] = String(reference).split("/");
  if (start !== "#") return undefined;
  return steps.reduce((node, step) => Object(node)[step.replaceAll("~1", "/").replaceAll("~0", "~")], root);
}
