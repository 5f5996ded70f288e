import { CliError } from "./exit.ts";
import type { NodeClient } from "./http-client.ts";

// Finds misspelt field names, so that commands can warn. Records may have any field, so only a schema can reveal the mistake.

interface ObjectSchema {
  readonly type?: unknown;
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

export interface KeysSchema {
  /** The schema of the keys with the given prefix; undefined if there is none, or if the caller may not read it. */
  readonly schema?: unknown;
  /** True if some of these keys fall under another schema, which has a longer prefix. */
  readonly hasExceptions?: boolean;
}

export function schemaOfKeys(client: NodeClient, bucket: string, start: string): Promise<KeysSchema> {
  return fetchSchema(client, bucket, start).catch((error: unknown) =>
    error instanceof CliError ? {} : Promise.reject(error),
  );
}

async function fetchSchema(client: NodeClient, name: string, start: string): Promise<KeysSchema> {
  const { schemas } = await client.get("/v1/schemas");
  const prefixes = schemas.flatMap(({ bucket, prefix = "" }) => (bucket === name ? [prefix] : []));
  const { prefix, hasExceptions } = prefixOfKeys(prefixes, start);
  if (prefix === undefined) return {};
  const query = prefix === "" ? "" : `prefix=${encodeURIComponent(prefix)}`;
  const { schema } = await client.get(`/v1/schemas/${encodeURIComponent(name)}?${query}`);
  return { schema, hasExceptions };
}

/** Chooses, among the prefixes of a bucket's schemas, the one that applies to the keys that begin with `start`. */
export function prefixOfKeys(
  prefixes: readonly string[],
  start: string,
): { prefix: string | undefined; hasExceptions: boolean } {
  const [prefix] = prefixes.filter((candidate) => start.startsWith(candidate)).sort((a, b) => b.length - a.length);
  return { prefix, hasExceptions: prefixes.some((candidate) => candidate !== start && candidate.startsWith(start)) };
}

/** Returns a warning for each column of a table that can have no value under the schema of its keys. */
export function nullColumns({ schema, hasExceptions }: KeysSchema, columns: readonly TypedColumn[]): string[] {
  const where = hasExceptions ? ", except under longer prefixes with schemas of their own" : "";
  return columns.flatMap((column) => {
    const why = whyNull(schema, column);
    return why ? [`column ${column.name} will be null${where}: ${why}`] : [];
  });
}

export interface TypedColumn {
  readonly name: string;
  readonly type: string;
  readonly path: readonly string[];
}

function whyNull(schema: unknown, { name, type, path }: TypedColumn): string | null {
  if (path.length > 0 && rulesOut(schema, path)) return `the schema of these keys allows no field ${path.join(".")}`;
  return type !== "json" && isComposite(schema, path) ? `an array or an object needs the type ${name}:json` : null;
}

/** True if the schema directly declares this field as an array or an object, as sets, maps and files are. */
function isComposite(schema: unknown, [name, ...rest]: readonly string[]): boolean {
  const { type, properties }: ObjectSchema = Object(schema);
  return name === undefined ? type === "array" || type === "object" : isComposite(properties?.[name], rest);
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
    choices?.every((branch) => rulesOut(branch, path)) ?? false;
  if (allOf?.some((branch) => rulesOut(branch, path)) || inEach(anyOf) || inEach(oneOf)) return true;
  if ("if" in branches && inEach([branches.then, branches.else])) return true;
  if (branches.type === "array" && !/^\d+$/.test(name)) return true;
  if (Object.hasOwn(properties, name)) return rulesOut(properties[name], rest);
  return additionalProperties === false && patternProperties === undefined;
}
