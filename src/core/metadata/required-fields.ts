import { hasFeature } from "../../kernel/features.ts";
import { presentSchema } from "./record-schemas.ts";
import type { ControlState } from "./state.ts";

// Finds the top-level fields that the schema of a key requires, for the tombstones of deletes (crdt/remainder.ts).

export type RequiredFields = (bucket: string, key: string) => readonly string[];

export const NO_REQUIRED_FIELDS: RequiredFields = () => [];

/** Only deletes ask, so a schema is parsed when the first of them does. */
export function requiredFieldsOf(state: ControlState): RequiredFields {
  if (state.schemas.size === 0 || !hasFeature(state, "hiddenRemainders")) return NO_REQUIRED_FIELDS;
  const byText = new Map<string, readonly string[]>();
  return (bucket, key) => {
    let longest = { prefix: "", text: "true" };
    for (const schema of state.schemas.values()) {
      const { prefix = "", text } = (schema.bucket === bucket && presentSchema(schema)) || {};
      if (text !== undefined && key.startsWith(prefix) && prefix.length >= longest.prefix.length)
        longest = { prefix, text };
    }
    return byText.getOrInsertComputed(longest.text, (text) => requiredBy(JSON.parse(text)));
  };
}

/** Follows `allOf`, and references within the schema. Fields that only a choice or a condition requires don't count. */
export function requiredBy(root: unknown): string[] {
  const fields = new Set<string>();
  const schemas = new Set([root]);
  for (const schema of schemas) {
    const { required, allOf, $ref } = Object(schema);
    for (const field of Array.isArray(required) ? required : []) fields.add(String(field));
    for (const part of Array.isArray(allOf) ? allOf : []) schemas.add(part);
    if (typeof $ref === "string" && $ref.startsWith("#/")) schemas.add($ref.split("/").slice(1).reduce(follow, root));
  }
  return [...fields];
}

function follow(schema: unknown, step: string): unknown {
  return Object(schema)[step.replaceAll("~1", "/").replaceAll("~0", "~")];
}
