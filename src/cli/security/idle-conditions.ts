import { coversBucketsOf } from "../../core/metadata/bucket-rights.ts";
import { grantText, type WrittenGrant } from "../../security/auth/grant-text.ts";
import { type KeysSchema, rulesOut } from "../framework/schema-fields.ts";

// Finds field conditions in a role's rights that have no effect. A condition on a misspelt field guards nothing, and since records
// may have any field, only the form of the name or a schema can reveal the mistake. A condition also guards nothing if another right of
// the role allows the same write without it, because rights add up.

const WRITES: readonly string[] = ["create", "update", "delete"];

/** Returns a warning for each condition whose field no record is likely to have, or that another of these rights overrides. */
export async function idleConditions(
  schemaOf: (bucket: string, start: string) => KeysSchema | Promise<KeysSchema>,
  grants: readonly WrittenGrant[],
): Promise<string[]> {
  const warnings: string[] = [];
  for (const grant of grants) {
    if (!grant.fields) continue;
    const [start = ""] = (grant.keyPattern ?? "").split("{");
    const { schema, hasExceptions } = await schemaOf(grant.bucketPrefix, start);
    for (const { field } of grant.fields) {
      const warning = `${grantText(grant)} may not guard what you mean`;
      const lifting = grants.find((other) => lifts(other, grant, field));
      if (lifting) warnings.push(`${warning}: rights add up, and ${grantText(lifting)} doesn't guard ${field}`);
      if (!hasExceptions && rulesOut(schema, field.split(".")))
        warnings.push(`${warning}: the schema of its keys allows no field ${field}`);
      else warnings.push(...oddFormsOf(field).map((why) => `${warning}: ${why}`));
    }
  }
  return warnings;
}

/** Detects path and operator syntax of other systems in a field name. Starling takes that syntax literally. */
function oddFormsOf(field: string): string[] {
  const sign = /[/*["]|[!<>]$/.exec(field)?.[0];
  if (sign) return [`the ${sign === "/" ? "slash" : sign} in ${field} is part of the field's name`];
  return /\.\d+(?:\.|$)/.test(field)
    ? [`a condition doesn't look into arrays, so ${field} names a member of an object`]
    : [];
}

/** True if `other` allows a write on all keys of `grant` without the condition that `grant` has on the field for that verb. */
function lifts(other: WrittenGrant, grant: WrittenGrant, field: string): boolean {
  const [guarded, alsoGuarded] = [verbsGuarding(grant, field), verbsGuarding(other, field)];
  return (
    coversKeys(other, grant) && verbsOf(other).some((verb) => guarded.includes(verb) && !alsoGuarded.includes(verb))
  );
}

function verbsOf({ verb }: WrittenGrant): readonly string[] {
  return verb === "write" || verb === "admin" ? WRITES : [verb];
}

function verbsGuarding(grant: WrittenGrant, field: string): readonly string[] {
  const conditions = (grant.fields ?? []).filter((condition) => `${field}.`.startsWith(`${condition.field}.`));
  return conditions.flatMap(({ is }) => (grant.verb === "write" && is === "unchanged" ? ["update"] : verbsOf(grant)));
}

function coversKeys(wide: WrittenGrant, grant: WrittenGrant): boolean {
  const { bucketPrefix, keyPattern } = wide;
  if (keyPattern === undefined) return coversBucketsOf(wide, grant);
  const isPrefix = keyPattern === "" || keyPattern.endsWith("/");
  const pattern = grant.keyPattern ?? "";
  return bucketPrefix === grant.bucketPrefix && (isPrefix ? pattern.startsWith(keyPattern) : pattern === keyPattern);
}
