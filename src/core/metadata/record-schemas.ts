import { z } from "zod";
import { isWellFormed, utf8 } from "../../kernel/bytes.ts";
import { author, bucketName, count, keyPrefix, type PolicyPlace, reasonText, timeMs } from "./schemas.ts";

// The JSON Schemas that clients' writes must satisfy, each for a bucket or for its keys with a prefix (src/db/schemas).

export const SCHEMAS_MAX = 256;
export const SCHEMA_BYTES_MAX = 32_768;
export const SCHEMA_VERSIONS_MAX = 16;
/** Limit for all versions of all schemas. Above it, the oldest versions are forgotten. */
export const SCHEMAS_BYTES_MAX: number = 2 ** 20;
/** The limit for the bucket names and prefixes that are stored with the versions. */
export const SCHEMA_PLACES_BYTES_MAX: number = SCHEMAS_MAX * 512;

/** A schema as JSON without spaces. It is a text because the state's encoding has no fractions, and sorts members. */
export const schemaText = z
  .string()
  .min(1)
  .max(SCHEMA_BYTES_MAX)
  // JSON escapes these characters, and in a command each would take six bytes.
  .refine((text) => isWellFormed(text) && !/[^ -\u{10ffff}]/u.test(text), "must be text without control characters")
  .refine((text) => utf8(text).length <= SCHEMA_BYTES_MAX, `must have at most ${SCHEMA_BYTES_MAX} bytes`);

const schemaVersionSchema = z.strictObject({
  version: count,
  /** Null: the schema was removed. */
  text: schemaText.nullable(),
  by: author,
  reason: reasonText.nullable(),
  atMs: timeMs,
});
export type SchemaVersion = z.infer<typeof schemaVersionSchema>;

export const recordSchemaSchema = z.strictObject({
  bucket: bucketName,
  /** A schema without a prefix applies to all keys for which no other schema has a matching prefix. */
  prefix: keyPrefix.exactOptional(),
  /** Newest first. */
  versions: z.array(schemaVersionSchema).min(1).max(SCHEMA_VERSIONS_MAX),
});
export type RecordSchema = z.infer<typeof recordSchemaSchema>;

export type PresentSchema = PolicyPlace & SchemaVersion & { readonly text: string };

/** The current version of a schema; undefined if the schema doesn't exist or was removed. */
export function presentSchema(schema: RecordSchema | undefined): PresentSchema | undefined {
  if (!schema) return undefined;
  const { versions, ...place } = schema;
  const [latest] = versions;
  return latest && latest.text !== null ? { ...place, ...latest, text: latest.text } : undefined;
}
