// Checks that each right of a declaration names only what the declaration has. A node would accept `write:shop/stocks/` or
// `update(auther=unchanged)`, although the first grants nothing that the application uses, and the second protects nothing.

import { grantOf, mayCover } from "./grants.ts";
import { DeclarationError, placeIn, type Shape } from "./shape.ts";

/** For each bucket, the shape of each declared prefix. A prefix with a hand-written schema has no shape. */
export type Prefixes = ReadonlyMap<string, ReadonlyMap<string, Shape | undefined>>;

export function checkRights(roles: Readonly<Record<string, readonly string[]>>, buckets: Prefixes): void {
  for (const [role, rights] of Object.entries(roles))
    for (const [at, right] of (Array.isArray(rights) ? rights : []).entries()) {
      const problem = problemOf(String(right), buckets);
      if (problem) throw new DeclarationError(`${placeIn("roles", role)}[${at}]`, problem);
    }
}

function problemOf(right: string, buckets: Prefixes): string | undefined {
  const { bucketPrefix: bucket, exact, keyPattern: pattern, fields: conditions = [] } = grantOf(right);
  const noBucket = `no bucket ${bucket} is declared: correct the name, or add it under buckets`;
  if (exact) return buckets.has(bucket) ? undefined : noBucket;
  if (pattern === undefined)
    return bucket === "" || [...buckets.keys()].some((name) => name.startsWith(bucket)) ? undefined : noBucket;
  const prefixes = buckets.get(bucket);
  if (!prefixes) return noBucket;
  if (![...prefixes.values()].some(Boolean)) return undefined;

  const shapesOf = (keys: string): (Shape | undefined)[] =>
    [...prefixes].filter(([prefix]) => mayCover(keys, prefix)).map(([, shape]) => shape);
  const shapes = shapesOf(pattern);
  if (shapes.length === 0)
    return `${JSON.stringify(pattern)} covers no key of the declared prefixes (${[...prefixes.keys()].join(", ")}). To use keys without declared records, give their prefix the schema true`;
  for (const [, sets = ""] of pattern.matchAll(/\{[^{}]* in ([^{}]*)\}/g))
    if (!shapesOf(sets).some((shape) => !shape || shape.type === "set"))
      return `no sets are declared under ${JSON.stringify(sets)}: a rule needs records of the kind setOf(…)`;
  const fields = conditions.map(({ field }) => field);
  const unknown = fields.find((field) => !shapes.some((shape) => mayHave(shape, field.split("."))));
  return (
    unknown && `these records have no field with the stored name ${unknown}, so the condition would protect nothing`
  );
}

function mayHave(shape: Shape | undefined, [first, ...rest]: readonly string[]): boolean {
  if (first === undefined || !shape) return true;
  if (shape.type === "mapOf") return mayHave(shape.each, rest);
  if (shape.type === "map") return shape.fields.some((field) => field.stored === first && mayHave(field.shape, rest));
  // These are JSON values, whose members a condition can name.
  return shape.type === "register" || shape.type === "file" || shape.type === "hold";
}
