import { KIND_KEYWORD } from "../../client/app/configuration.ts";
import { compareExact, isMultiple } from "../../db/schemas/exact-values.ts";
import { REQUIRED_KEYWORD } from "../../db/schemas/required-fields.ts";
import { subschemasOf } from "../../db/schemas/subschemas.ts";
import { exactText } from "../framework/exact-json.ts";
import { preview } from "../output/output.ts";
import { canonicalText, hasMembers, isSame, type Members } from "./json-values.ts";
import {
  allowsType,
  areDifferent,
  type Choice,
  declaredFor,
  evaluatesAlone,
  exactOf,
  isEmptySchema,
  isSubtype,
  listOf,
  namedSchemas,
  RootSchema,
  schemaOfElement,
  schemaOfUndeclared,
  schemasOfField,
  tupleOf,
} from "./schema-choices.ts";

// Tries to prove that a new JSON Schema accepts each value of an old one, and reports each place where the proof fails.
// Pure.
//
// The old schema is split into choices (schema-choices.ts), and each constraint of the new schema must follow from each
// choice. So a constraint that can't be compared counts as narrower. The one exception is a new optional field of an
// open object (`mayDeclare`).

/** Returns a sentence for each way in which `next` may accept less than `old`, with its remedy. */
export function narrowings(old: unknown, next: unknown): string[] {
  if (isSame(old, next)) return [];
  const problems = [...new Set(new Comparison(old, next).compare([old], next, []))];
  if (problems.length > 0 || !isEmptySchema(old) || isEmptySchema(next)) return problems;
  return ["the record can no longer be bytes or a document: keep the schema true"];
}

export function kindOf(schema: unknown): unknown {
  return hasMembers(schema) ? schema[KIND_KEYWORD] : undefined;
}

type Field = readonly string[];
/** Why a schema may refuse values of a choice. Null if it lacks the choice's type or value. */
type Verdict = readonly string[] | null;
/** The inclusive keyword, the exclusive keyword, and 1 for a lower bound or -1 for an upper one. */
type Bound = readonly [string, string, 1 | -1];

const sizeBounds = (noun: string): Bound[] => [
  [`min${noun}`, "", 1],
  [`max${noun}`, "", -1],
];
const BOUNDS: Readonly<Record<string, readonly Bound[]>> = {
  number: [
    ["minimum", "exclusiveMinimum", 1],
    ["maximum", "exclusiveMaximum", -1],
  ],
  string: sizeBounds("Length"),
  array: sizeBounds("Items"),
  object: sizeBounds("Properties"),
};

/** The constraints that are only compared for equality. The keywords of one list have their meaning together. */
const OPAQUE = [["if", "then", "else"], ["$dynamicRef"], ["$recursiveRef"]];
const OPAQUE_OF_TYPE: Readonly<Record<string, readonly (readonly string[])[]>> = {
  string: [["pattern"], ["format"]],
  array: [["uniqueItems"], ["contains", "minContains", "maxContains"]],
  object: [["dependencies"], ["dependentRequired"], ["dependentSchemas"]],
};
const UNEVALUATED: Readonly<Record<string, string>> = { array: "unevaluatedItems", object: "unevaluatedProperties" };

/** How deep in an object the field may be that tells two branches of a `oneOf` apart. */
const DISCRIMINATOR_DEPTH_MAX = 3;

class Comparison {
  readonly #old: RootSchema;
  readonly #next: RootSchema;
  /** The results so far, oldest first. A schema may refer to itself, so a comparison that is in progress is assumed to
   *  succeed. */
  readonly #known = new Map<string, readonly string[]>();
  readonly #texts = new Map<unknown, string>();
  readonly #enums = new Map<unknown, ReadonlySet<string>>();

  constructor(old: unknown, next: unknown) {
    this.#old = new RootSchema(old);
    this.#next = new RootSchema(next);
  }

  /** @param olds parts of the old schema that all apply to this field */
  compare(olds: readonly unknown[], next: unknown, field: Field): readonly string[] {
    const [oldKind, nextKind] = [olds.map(kindOf).find(Boolean), kindOf(next)];
    if (oldKind && nextKind && oldKind !== nextKind)
      return [`${subjectOf(field)} changes from a ${oldKind} to a ${nextKind}: keep it, and add a new field`];
    const distinct = new Map(olds.map((old) => [this.#textOf(old), old]));
    const pair = [this.#textOf(next), ...distinct.keys()].join(" ");
    const known = this.#known.get(pair);
    if (known) return known;
    const earlier = this.#known.size;
    this.#known.set(pair, []);
    const problems = this.#compareChoices(this.#old.choicesOf([...distinct.values()]), next, field);
    if (problems.length === 0) return problems;
    // The later successes may rest on the assumption that has just failed.
    for (const [later, found] of [...this.#known].slice(earlier)) if (found.length === 0) this.#known.delete(later);
    // Without a reference, the same pair at another field is compared again, so that each field is named.
    if (pair.includes('"$ref"')) this.#known.set(pair, problems);
    return problems;
  }

  #compareChoices(choices: readonly Choice[], next: unknown, field: Field): string[] {
    const lost = new Set<string>();
    const problems = choices.flatMap((choice) => {
      const verdict = this.#fit(choice, next, field, []);
      if (!verdict) lost.add(choice.only ? preview(exactText(choice.only[0])) : `every ${choice.type}`);
      return verdict?.length === 0 ? this.#forgottenFields(choice, next, field) : (verdict ?? []);
    });
    const refusal = `${subjectOf(field)} no longer accepts ${[...lost].join(", ")}: keep accepting that, or add a new field for the new form`;
    return lost.size > 0 ? [refusal, ...problems] : problems;
  }

  /** An object that stays open still accepts a removed field. But `mayDeclare` would let a later version give its name
   *  another type. */
  #forgottenFields(choice: Choice, next: unknown, field: Field): string[] {
    const names = fieldNamesIn(choice.parts);
    if (choice.type !== "object" || choice.only || names.length === 0) return [];
    const successors = this.#next.choicesOf([next]).filter((other) => !this.#areDisjoint(choice, other, 0));
    if (!successors.some(({ parts }) => parts.some((part) => "properties" in part))) return [];
    return names
      .filter((name) => successors.every((other) => mayDeclare(other, name)))
      .map((name) => removalOf([...field, name]));
  }

  /** @param followed the references that have led to `next` at this field */
  #fit(choice: Choice, next: unknown, field: Field, followed: readonly unknown[]): Verdict {
    if (!hasMembers(next)) return next === false ? null : [];
    if (choice.parts.some((part) => this.#isSame(part, next))) return [];
    if (!allowsType(next, choice.type) || !this.#hasValue(choice, next)) return null;
    const verdicts = [
      ...listOf(next.allOf).map((part) => this.#fit(choice, part, field, followed)),
      ...["anyOf", "oneOf"].map((keyword) => this.#fitUnion(choice, next, keyword, field, followed)),
    ];
    if ("$ref" in next) {
      const target = followed.includes(next.$ref) ? undefined : this.#next.targetOf(next.$ref);
      verdicts.push(
        target === undefined
          ? [`${subjectOf(field)} has a $ref that can't be compared: write it as #/$defs/NAME, without an inner $id`]
          : this.#fit(choice, target, field, [...followed, next.$ref]),
      );
    }
    if (verdicts.includes(null)) return null;
    return [...verdicts.flatMap((verdict) => verdict ?? []), ...this.#fitConstraints(choice, next, field)];
  }

  #hasValue({ only }: Choice, next: Members): boolean {
    if ("const" in next && !(only && isSame(only[0], next.const))) return false;
    if (!("enum" in next)) return true;
    const texts = this.#enums.getOrInsertComputed(next, () => new Set(listOf(next.enum).map(canonicalText)));
    return only !== undefined && texts.has(canonicalText(only[0]));
  }

  /** The choice must fit one branch. Otherwise the nearest branch explains why it doesn't. */
  #fitUnion(choice: Choice, next: Members, keyword: string, field: Field, followed: readonly unknown[]): Verdict {
    if (!(keyword in next) || this.#hasAlready(choice, next, [keyword])) return [];
    const branches = listOf(next[keyword]);
    let nearest: Verdict = null;
    for (const [at, branch] of branches.entries()) {
      const verdict = this.#fit(choice, branch, field, followed);
      if (verdict?.length === 0) {
        if (keyword === "anyOf" || branches.every((other, i) => i === at || this.#excludes(choice, other))) return [];
        return [
          `${subjectOf(field)} has a oneOf, which refuses old values that fit several of its branches: use anyOf, or z.union`,
        ];
      }
      if (verdict && (nearest === null || verdict.length < nearest.length)) nearest = verdict;
    }
    return nearest;
  }

  #fitConstraints(choice: Choice, next: Members, field: Field): string[] {
    const type = choice.type === "integer" ? "number" : choice.type;
    const tighter = (BOUNDS[type] ?? []).flatMap((bound) => tighterBounds(choice, next, bound));
    const changed = [...OPAQUE, ...(OPAQUE_OF_TYPE[type] ?? [])]
      .filter((keywords) => !this.#hasAlready(choice, next, keywords))
      .map((keywords) => keywords.filter((keyword) => keyword in next).join("/"));
    if ("not" in next && !this.#excludes(choice, next.not)) changed.push("not");
    if (type === "number" && "multipleOf" in next && !isMultipleOf(choice, next.multipleOf)) changed.push("multipleOf");
    const unevaluated = UNEVALUATED[type];
    if (unevaluated && !evaluatesAlone(next) && !isEmptySchema(next[unevaluated] ?? true))
      changed.push(`schema with ${unevaluated}`);
    return [
      ...tighter.map((bound) => `${subjectOf(field)} has the narrower limit ${bound}: keep the old limit`),
      ...changed.map(
        (keyword) =>
          `${subjectOf(field)} has a new or different ${keyword}, which may refuse old values: keep the old one`,
      ),
      ...(type === "array" ? this.#fitElements(choice, next, field) : []),
      ...(type === "object" ? this.#fitObject(choice, next, field) : []),
    ];
  }

  /** The index after the longest tuple stands for all further elements. */
  #fitElements({ parts }: Choice, next: Members, field: Field): string[] {
    const rest = Math.max(...[next, ...parts].map((schema) => tupleOf(schema).length));
    const length = Math.min(rest + 1, ...parts.map(({ maxItems }) => Number(exactOf(maxItems ?? rest + 1))));
    return Array.from({ length }).flatMap((_, index) => {
      const olds = parts.map((part) => schemaOfElement(part, index));
      return this.compare(olds, schemaOfElement(next, index), [...field, index === rest ? "*" : String(index)]);
    });
  }

  #fitObject(choice: Choice, next: Members, field: Field): string[] {
    return [
      ...fieldNamesIn([...choice.parts, next]).flatMap((name) => this.#fitField(choice, next, name, [...field, name])),
      ...newlyRequired(choice, next).map(
        (name) => `${subjectOf([...field, name])} is newly required: ${remedyForRequired(choice, next, name)}`,
      ),
      ...this.#fitOtherFields(choice, next, field),
      ...this.#fitNames(choice, next, field),
    ];
  }

  #fitField(choice: Choice, next: Members, name: string, field: Field): string[] {
    if (mayDeclare(choice, name)) return [];
    const olds = choice.parts.flatMap((part) => schemasOfField(part, name));
    const problems = schemasOfField(next, name).flatMap((schema) => this.compare(olds, schema, field));
    const isRemoved = declaredFor(next, name).length === 0 && schemaOfUndeclared(next) === false;
    return isRemoved && problems.length > 0 ? [removalOf(field)] : problems;
  }

  /** Compares the fields that neither schema names. */
  #fitOtherFields({ parts }: Choice, next: Members, field: Field): readonly string[] {
    const here = [...field, "*"];
    const patterns = namedSchemas(next.patternProperties);
    const ofPatterns = [...patterns].flatMap(([pattern, schema]) => {
      const olds = parts.map((part) => {
        const own = namedSchemas(part.patternProperties);
        return own.get(pattern) ?? (own.size === 0 ? schemaOfUndeclared(part) : true);
      });
      return this.compare(olds, schema, here);
    });
    const olds = parts
      .filter((part) => [...namedSchemas(part.patternProperties).keys()].every((pattern) => patterns.has(pattern)))
      .map(schemaOfUndeclared);
    const others = schemaOfUndeclared(next);
    const problems = this.compare(olds, others, here);
    if (others !== false || problems.length === 0) return [...ofPatterns, ...problems];
    return [...ofPatterns, `${subjectOf(field)} no longer accepts undeclared fields: keep its additionalProperties`];
  }

  #fitNames({ parts }: Choice, next: Members, field: Field): string[] {
    if (!("propertyNames" in next)) return [];
    const closed = parts.filter((part) => schemaOfUndeclared(part) === false && !("patternProperties" in part));
    const olds = [
      { type: "string" },
      ...closed.map((part) => ({ enum: fieldNamesIn([part]) })),
      ...parts.map(({ propertyNames = true }) => propertyNames),
    ];
    if (this.compare(olds, next.propertyNames, field).length === 0) return [];
    return [`${subjectOf(field)} may accept fewer names of fields: keep the old propertyNames`];
  }

  /** True if no value of the choice satisfies this part of the new schema. */
  #excludes(choice: Choice, next: unknown): boolean {
    if (choice.excluded.some((old) => this.#isSame(old, next))) return true;
    return this.#next.choicesOf([next]).every((other) => this.#areDisjoint(choice, other, 0));
  }

  #areDisjoint(old: Choice, next: Choice, depth: number): boolean {
    if (!isSubtype(old.type, next.type) && !isSubtype(next.type, old.type)) return true;
    if (old.only && next.only && areDifferent(old.only[0], next.only[0])) return true;
    if (old.type !== "object" || depth === DISCRIMINATOR_DEPTH_MAX) return false;
    return [...new Set(requiredIn([...old.parts, ...next.parts]))].some((name) => {
      const schemasIn = ({ parts }: Choice): unknown[] => parts.flatMap((part) => schemasOfField(part, name));
      const [olds, nexts] = [this.#old.choicesOf(schemasIn(old)), this.#next.choicesOf(schemasIn(next))];
      return olds.every((one) => nexts.every((other) => this.#areDisjoint(one, other, depth + 1)));
    });
  }

  /** True if `next` has none of these keywords, or if the choice satisfies the same ones. */
  #hasAlready({ parts }: Choice, next: Members, keywords: readonly string[]): boolean {
    if (!keywords.some((keyword) => keyword in next)) return true;
    const pick = (schema: Members): Members =>
      Object.fromEntries(Object.entries(schema).filter(([keyword]) => keywords.includes(keyword)));
    const constraint = pick(next);
    return constraint.uniqueItems === false || parts.some((part) => this.#isSame(pick(part), constraint));
  }

  /** Equal texts mean the same only if their references do. */
  #isSame(old: unknown, next: unknown, followed = new Set<unknown>()): boolean {
    const text = this.#textOf(old);
    if (text !== this.#textOf(next)) return false;
    if (!text.includes('"$ref"')) return true;
    return [...subschemasOf(old)].every(([, { $ref }]) => {
      if ($ref === undefined || followed.has($ref)) return true;
      const target = this.#old.targetOf($ref);
      return target !== undefined && this.#isSame(target, this.#next.targetOf($ref), followed.add($ref));
    });
  }

  #textOf(schema: unknown): string {
    return this.#texts.getOrInsertComputed(schema, canonicalText);
  }
}

function subjectOf(field: Field): string {
  return field.length === 0 ? "the record" : `the field ${field.join(".")}`;
}

function removalOf(field: Field): string {
  return `${subjectOf(field)} is removed. If it was renamed, keep its stored name: storedAs(${JSON.stringify(field.at(-1))}, …). Otherwise keep it as an optional field`;
}

function fieldNamesIn(schemas: readonly Members[]): string[] {
  return [...new Set(schemas.flatMap(({ properties }) => [...namedSchemas(properties).keys()]))];
}

/** The exception: an open object allows any value under a name that it doesn't mention, and may still get a field of
 *  that name. An object with `propertyNames`, as from `z.record`, has data under such names. */
function mayDeclare({ parts }: Choice, name: string): boolean {
  const mentions = (schema: Members): boolean =>
    declaredFor(schema, name).length > 0 || listOf(schema.required).includes(name);
  const isOpen = (part: Members): boolean => {
    if ("propertyNames" in part || !isEmptySchema(schemaOfUndeclared(part)) || mentions(part)) return false;
    const { dependencies, dependentSchemas } = part;
    const conditional = subschemasOf({ allOf: [part.if, part.then, part.else], dependencies, dependentSchemas });
    return !conditional.some(([, schema]) => mentions(schema));
  };
  return parts.some((part) => "properties" in part || [part.type].flat().includes("object")) && parts.every(isOpen);
}

function requiredIn(schemas: readonly Members[], keyword = "required"): string[] {
  return schemas.flatMap((schema) => listOf(schema[keyword]).map(String));
}

function newlyRequired({ parts }: Choice, next: Members): string[] {
  const always = requiredIn(parts);
  const inWrites = [...always, ...requiredIn(parts, REQUIRED_KEYWORD)];
  return [
    ...requiredIn([next]).filter((name) => !always.includes(name)),
    ...requiredIn([next], REQUIRED_KEYWORD).filter((name) => !inWrites.includes(name)),
  ];
}

/** The schema that version 0.2.0 derived doesn't say which fields of a nested map the declaration required. */
function remedyForRequired({ parts }: Choice, next: Members, name: string): string {
  const remedy = "give it a default in the declaration, or make it optional";
  const isUnknown = REQUIRED_KEYWORD in next && !parts.some((part) => REQUIRED_KEYWORD in part);
  if (!isUnknown || !fieldNamesIn(parts).includes(name)) return remedy;
  return `if your declaration required it under Starling 0.2.0 too, add --allow-breaking once. Otherwise ${remedy}`;
}

/** Returns, as text, the new bounds that follow from no old one. */
function tighterBounds({ parts }: Choice, next: Members, [inclusive, exclusive, sign]: Bound): string[] {
  // Sizes are never negative.
  const olds = exclusive === "" && sign === 1 ? [...parts, { [inclusive]: 0 }] : parts;
  const follows = (keyword: string, old: Members, oldKeyword: string): boolean => {
    if (!(oldKeyword in old)) return false;
    const order = sign * compareExact(exactOf(old[oldKeyword]), exactOf(next[keyword]));
    return order > 0 || (order === 0 && (keyword === inclusive || oldKeyword === exclusive));
  };
  return [inclusive, exclusive]
    .filter((keyword) => keyword in next)
    .filter((keyword) => !olds.some((old) => follows(keyword, old, inclusive) || follows(keyword, old, exclusive)))
    .map((keyword) => `${keyword} ${exactText(next[keyword])}`);
}

function isMultipleOf({ type, only, parts }: Choice, divisor: unknown): boolean {
  const units = [...(only ?? []), ...parts.map(({ multipleOf }) => multipleOf), type === "integer" ? 1 : undefined];
  return units.some((unit) => unit !== undefined && isMultiple(exactOf(unit), exactOf(divisor)));
}
