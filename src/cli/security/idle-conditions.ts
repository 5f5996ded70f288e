import { grantText, type WrittenGrant } from "../../security/auth/grant-text.ts";
import { CliError } from "../framework/exit.ts";
import type { NodeClient } from "../framework/http-client.ts";

// A condition on a misspelt field guards nothing. Records may have any field, so only its form or a schema can show the mistake.

interface ObjectSchema {
  readonly properties?: Readonly<Record<string, unknown>>;
  readonly patternProperties?: unknown;
  readonly additionalProperties?: unknown;
  readonly allOf?: readonly unknown[];
  readonly anyOf?: readonly unknown[];
  readonly oneOf?: readonly unknown[];
  readonly if?: unknown;
  readonly then?: unknown;
  readonly else?: unknown;
}

/** A warning for each condition whose field no record is likely to have. */
export async function idleConditions(client: NodeClient, grants: readonly WrittenGrant[]): Promise<string[]> {
  const warnings: string[] = [];
  for (const grant of grants) {
    if (!grant.fields) continue;
    // The warning is only a help, and the caller may have no right to read schemas.
    const schema = await schemaOf(client, grant).catch((error: unknown) =>
      error instanceof CliError ? undefined : Promise.reject(error),
    );
    for (const { field } of grant.fields) {
      const warning = `${grantText(grant)} may not guard what you mean`;
      if (rulesOut(schema, field.split(".")))
        warnings.push(`${warning}: the schema of its keys allows no field ${field}`);
      else if (field.startsWith("/")) warnings.push(`${warning}: the slash in ${field} is part of the field's name`);
    }
  }
  return warnings;
}

/** Undefined unless one schema applies to all keys of the rule. */
async function schemaOf(client: NodeClient, { bucketPrefix, keyPattern = "" }: WrittenGrant): Promise<unknown> {
  const [start = ""] = keyPattern.split("{");
  const { schemas } = await client.get("/v1/schemas");
  const [prefix] = schemas
    .flatMap(({ bucket, prefix = "" }) => (bucket === bucketPrefix ? [prefix] : []))
    .filter((one) => start.startsWith(one) || one.startsWith(start))
    .sort((a, b) => b.length - a.length);
  if (prefix === undefined || prefix.length > start.length) return undefined;
  const query = prefix === "" ? "" : `prefix=${encodeURIComponent(prefix)}`;
  return (await client.get(`/v1/schemas/${encodeURIComponent(bucketPrefix)}?${query}`)).schema;
}

function rulesOut(schema: unknown, path: readonly string[]): boolean {
  const [name, ...rest] = path;
  if (name === undefined || typeof schema !== "object" || schema === null) return schema === false;
  const {
    properties = {},
    patternProperties,
    additionalProperties,
    allOf,
    anyOf,
    oneOf,
    ...branches
  } = schema as ObjectSchema;
  const inEach = (choices: readonly unknown[] | undefined): boolean =>
    choices?.every((one) => rulesOut(one, path)) ?? false;
  if (allOf?.some((one) => rulesOut(one, path)) || inEach(anyOf) || inEach(oneOf)) return true;
  if ("if" in branches && inEach([branches.then, branches.else])) return true;
  if (Object.hasOwn(properties, name)) return rulesOut(properties[name], rest);
  return additionalProperties === false && patternProperties === undefined;
}
