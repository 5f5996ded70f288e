import { CliError } from "./exit.ts";
import type { NodeClient } from "./http-client.ts";

// Finds misspelt fields for the warnings of commands. Records may have any field, so only a schema can show the mistake.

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

/** Undefined unless one schema applies to all keys that begin so, and the caller may read it. */
export function schemaOfKeys(client: NodeClient, bucket: string, start: string): Promise<unknown> {
  return fetchSchema(client, bucket, start).catch((error: unknown) =>
    error instanceof CliError ? undefined : Promise.reject(error),
  );
}

async function fetchSchema(client: NodeClient, name: string, start: string): Promise<unknown> {
  const { schemas } = await client.get("/v1/schemas");
  const [prefix] = schemas
    .flatMap(({ bucket, prefix = "" }) => (bucket === name ? [prefix] : []))
    .filter((one) => start.startsWith(one) || one.startsWith(start))
    .sort((a, b) => b.length - a.length);
  if (prefix === undefined || prefix.length > start.length) return undefined;
  const query = prefix === "" ? "" : `prefix=${encodeURIComponent(prefix)}`;
  return (await client.get(`/v1/schemas/${encodeURIComponent(name)}?${query}`)).schema;
}

/** True if no valid record has this field. */
export function rulesOut(schema: unknown, path: readonly string[]): boolean {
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
