// Checks a bucket's unique prefixes and the fields of its policies against its declared records, and translates the names of fields.

import { isObject } from "../places.ts";
import type { BucketConfiguration, PolicyConfiguration } from "./configuration.ts";
import type { Shapes } from "./record-codec.ts";
import { DeclarationError, placeIn, type Shape } from "./shape.ts";

/** Returns the bucket's configuration with stored names. Throws a DeclarationError. @param place the place of the bucket */
export function withStoredNames(given: BucketConfiguration, shapes: Shapes, place: string): BucketConfiguration {
  if (shapes.size === 0) return given;
  const byHand = Object.keys(given.schemas ?? {});
  checkUnique(given.unique, [...shapes.keys(), ...byHand], place);
  if (!isObject(given.policies)) return given;
  const policies = Object.entries(given.policies as NonNullable<BucketConfiguration["policies"]>).map(
    ([prefix, policy]) => {
      if (typeof policy === "string" || !isObject(policy?.fields)) return [prefix, policy];
      const overlaps = (other: string): boolean => prefix.startsWith(other) || other.startsWith(prefix);
      const covered = [...shapes].flatMap(([other, shape]) => (overlaps(other) ? [shape] : []));
      const here = `${placeIn(`${place}.policies`, prefix)}.fields`;
      return [prefix, { ...policy, fields: storedFields(policy, covered, byHand.some(overlaps), here) }];
    },
  );
  return { ...given, policies: Object.fromEntries(policies) };
}

function checkUnique(unique: BucketConfiguration["unique"], declared: readonly string[], place: string): void {
  // `starling apply` reports values of other types.
  for (const [at, prefix] of (Array.isArray(unique) ? unique : []).entries())
    if (typeof prefix === "string" && !declared.some((other) => prefix.startsWith(other)))
      throw new DeclarationError(
        `${place}.unique[${at}]`,
        `no records are declared for ${JSON.stringify(prefix)}: begin the prefix with one of ${declared.join(", ")}`,
      );
}

/** @param covered the shapes of the records to which the policy applies
 *  @param hasOthers true if the policy also applies to records whose fields are unknown here */
function storedFields(
  { fields = {} }: PolicyConfiguration,
  covered: readonly Shape[],
  hasOthers: boolean,
  place: string,
): Record<string, string> {
  const declared = covered.flatMap((shape) => (shape.type === "map" ? shape.fields : []));
  const takesAnyName = hasOthers || covered.some(({ type }) => type === "mapOf");
  const storedNameOf = (name: string): string => {
    const refuse = (problem: string): never => {
      throw new DeclarationError(placeIn(place, name), problem);
    };
    const named = declared.filter((field) => field.name === name);
    const stored = named[0]?.stored ?? name;
    const other = declared.find((field) => (field.name === name) !== (field.stored === stored));
    if (other && named.length === 0) refuse(`this is the stored name of the field ${other.name}: write ${other.name}`);
    if (other) refuse("the records under this prefix store this field under different names: give each its own policy");
    if (named.length === 0 && !takesAnyName) refuse("the records under this prefix have no such field");
    if (named.length > 0 && !takesAnyName && !named.some(({ shape }) => mayConflict(shape)))
      refuse("this field merges by its kind, so it never has a conflict");
    return stored;
  };
  return Object.fromEntries(Object.entries(fields).map(([name, policy]) => [storedNameOf(name), policy]));
}

function mayConflict(shape: Shape): boolean {
  if (shape.type === "map") return shape.fields.some((field) => mayConflict(field.shape));
  return shape.type === "mapOf" ? mayConflict(shape.each) : shape.type === "register" || shape.type === "file";
}
