// Turns a value that an edit sets into the value that is stored. That is Zod's output, so that `trim()` has its effect. But Zod also
// removes parts of a value in silence, and they may be what a newer version of the application has stored:
//
//   schema   z.object({ item: z.string().trim() })
//   given    { item: " tea ", note: "no sugar" }
//   Zod      { item: "tea" }
//   stored   { item: "tea", note: "no sugar" }
//
// So each undeclared member is put back. A value is refused if a part of it can't be kept.

import { isObject, type Path } from "../places.ts";
import type { Validated } from "./kinds.ts";
import { type Definition, delegatesOf, validated, type ZodPart } from "./zod-parts.ts";

/** Throws an error about the value at `path`, which has the names in code. */
export type Fail = (path: Path, problem: string, slug?: string) => never;

/** A part of the given value. */
interface Place {
  readonly given: unknown;
  /** What Zod's output has in its place. */
  readonly parsed: unknown;
  readonly path: Path;
  readonly fail: Fail;
}

type Member = readonly [name: string, value: unknown];

export function storedValue(schema: ZodPart, given: unknown, path: Path, fail: Fail): unknown {
  const parsed = outputOf(validated(schema, given), path, fail);
  if (parsed === undefined) fail(path, "is undefined after its schema has parsed it: set a value, or remove it");
  return restored(schema, { given, parsed, path, fail });
}

function outputOf({ value, issues: [issue] = [] }: Validated, path: Path, fail: Fail): unknown {
  return issue ? fail([...path, ...(issue.path ?? []).map(String)], `is invalid (${issue.message})`) : value;
}

/** Returns `parsed` itself if Zod has removed nothing. */
function restored(part: ZodPart, place: Place): unknown {
  const { def } = part._zod;
  const { given, parsed, path, fail } = place;
  if (given === undefined || (given === null && def.type === "nullable") || def.type === "success") return parsed;
  if (def.coerce && typeof given === "object" && given !== null && !("toJSON" in given))
    fail(path, `is an object or an array, whose contents would be lost in a ${def.type}`);
  // `catch` would store its fallback in place of the value.
  if (def.catchValue && def.innerType) outputOf(validated(def.innerType, given), path, fail);
  if (def.in && def.out) return restoredPipe(def.in, def.out, def.transform, place);
  if (def.shape) return restoredObject(part, place);
  if (def.keyType && def.valueType) return restoredRecord(def.keyType, def.valueType, place);
  if (def.element || def.items) {
    const partAt = (at: number): ZodPart | undefined => def.element ?? def.items?.[at] ?? def.rest ?? undefined;
    const elements = (given as unknown[]).map((_, at) => restoredMember(partAt(at), place, `${at}`));
    return withMembers(parsed, elements);
  }
  const delegates = def.options ? chosen(def.options, given) : delegatesOf(part);
  return delegates.reduce((result, delegate) => restored(delegate, { ...place, parsed: result }), parsed);
}

/** The option of a union that has parsed the value. In an intersection, a strict option may leave members to the other side. */
function chosen(options: readonly ZodPart[], given: unknown): ZodPart[] {
  const issuesOf = (option: ZodPart): NonNullable<Validated["issues"]> => validated(option, given).issues ?? [];
  const option =
    options.find((one) => issuesOf(one).length === 0) ??
    options.find((one) => issuesOf(one).every(({ code, path }) => code === "unrecognized_keys" && !path?.length));
  return option ? [option] : [];
}

function restoredPipe(from: ZodPart, to: ZodPart, decode: Definition["transform"], place: Place): unknown {
  const { value } = validated(from, place.given);
  // The second schema has not seen such a member, and may not allow it.
  if (!Object.is(restored(from, { ...place, parsed: value }), value))
    place.fail(place.path, "has an undeclared member, which the pipe of its schema would remove");
  return restored(to, { ...place, given: decode ? decode(value, { value, issues: [] }) : value });
}

function restoredObject(part: ZodPart, place: Place): unknown {
  const { shape = {}, catchall } = part._zod.def;
  const { given, parsed, path, fail } = place;
  const partOf = (name: string): ZodPart | undefined => (Object.hasOwn(shape, name) ? shape[name] : catchall);
  const names = namesOf(place);
  const undeclared = names.filter((name) => !partOf(name) && valueAt(given, name) !== undefined);
  // For example, `overwrite` may have sorted the array around this object.
  if (undeclared.length > 0 && !includes(parsed, validated(part, given).value))
    fail([...path, ...undeclared.slice(0, 1)], "is not declared, and would be lost when its schema changes the value");
  const missing = undeclared.filter((name) => !Object.hasOwn(Object(parsed), name));
  return withMembers(parsed, [
    ...names.map((name) => restoredMember(partOf(name), place, name)),
    ...missing.map((name): Member => [name, valueAt(given, name)]),
  ]);
}

function restoredRecord(keyType: ZodPart, valueType: ZodPart, place: Place): unknown {
  const members = new Map<string, unknown>();
  for (const name of namesOf(place)) {
    // A loose record passes on a member with an invalid name unchanged.
    const valid = parsedName(keyType, name);
    const [stored, value] = restoredMember(valid === undefined ? undefined : valueType, place, name, valid);
    if (members.has(stored)) place.fail([...place.path, name], `would replace the other member named ${stored}`);
    members.set(stored, value);
  }
  return withMembers(place.parsed, [...members]);
}

/** The name under which a record stores a member; undefined if the name is invalid. */
function parsedName(keyType: ZodPart, name: string): string | undefined {
  const readings = /^-?\d+(?:\.\d+)?$/.test(name) ? [name, Number(name)] : [name];
  const valid = readings.map((reading) => validated(keyType, reading)).find(({ issues }) => !issues);
  return valid && String(valid.value);
}

function namesOf({ given, path, fail }: Place): string[] {
  const names = Object.keys(given as object);
  if (names.includes("__proto__")) fail([...path, "__proto__"], "has a name that Zod can't keep");
  return names;
}

function restoredMember(part: ZodPart | undefined, place: Place, name: string, stored = name): Member {
  const [given, parsed] = [valueAt(place.given, name), valueAt(place.parsed, stored)];
  return [stored, part ? restored(part, { given, parsed, path: [...place.path, name], fail: place.fail }) : parsed];
}

/** Makes a copy if a member differs, because Zod's output may be frozen. */
function withMembers(parsed: unknown, members: readonly Member[]): unknown {
  const changed = members.filter(([name, value]) => !Object.is(value, valueAt(parsed, name)));
  if (changed.length === 0) return parsed;
  return Object.assign(Array.isArray(parsed) ? [...parsed] : { ...(parsed as object) }, Object.fromEntries(changed));
}

function valueAt(holder: unknown, name: string): unknown {
  return Object.hasOwn(Object(holder), name) ? (holder as Record<string, unknown>)[name] : undefined;
}

/** True if the values are equal, except that the objects in `whole` may have further members. */
function includes(whole: unknown, part: unknown): boolean {
  if (typeof part !== "object" || part === null) return Object.is(whole, part);
  const isSameKind = Array.isArray(part) ? Array.isArray(whole) : isObject(whole);
  return isSameKind && Object.entries(part).every(([name, value]) => includes(valueAt(whole, name), value));
}
