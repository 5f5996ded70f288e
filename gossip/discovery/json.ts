import { InputError } from "../../src/kernel/assert.ts";

// Reads the JSON responses of service registries. The responses may be hostile: every field may be missing or have another type.

/** Throws InputError. */
export function parseJson(body: string, slug: string): unknown {
  try {
    return JSON.parse(body);
  } catch {
    throw new InputError(slug, "the response is not JSON");
  }
}

export function fieldOf(value: unknown, name: string): unknown {
  if (typeof value !== "object" || value === null || !Object.hasOwn(value, name)) return undefined;
  return (value as Readonly<Record<string, unknown>>)[name];
}

export function listOf(value: unknown): readonly unknown[] | undefined {
  return Array.isArray(value) ? value : undefined;
}

/** Returns an empty text for any other type. */
export function textOf(value: unknown): string {
  return typeof value === "string" ? value : "";
}
