import { z } from "zod";
import { type Element, malformed } from "./xml.ts";

// Parses the XML documents of S3 settings with a schema. A schema's output is valid input for the same schema, and keeps the XML element
// names. So a setting is validated, stored and returned in a single form.

/** An element that may be repeated, or absent. */
export function repeated<T>(item: z.ZodType<T>): z.ZodType<T[]> {
  return z.preprocess((value) => (Array.isArray(value) ? value : [value]), z.array(item)).default([]);
}

/** An element with child elements, which may be empty. */
export function group<T>(schema: z.ZodType<T>): z.ZodType<T> {
  return z.preprocess((value) => (typeof value === "string" && value.trim() === "" ? {} : value), schema);
}

export const integer: z.ZodType<number> = z.preprocess(
  (value) => (typeof value === "string" && /^\s*-?\d+\s*$/.test(value) ? Number(value) : value),
  z.int(),
);

export const flag: z.ZodType<boolean> = z.union([z.boolean(), z.stringbool({ truthy: ["true"], falsy: ["false"] })]);

function plainOf({ children, text }: Element): unknown {
  if (children.length === 0) return text;
  const byName = [...Map.groupBy(children, ({ name }) => name)];
  return Object.fromEntries(
    byName.map(([name, all]) => [name, all.length === 1 ? plainOf(all[0] as Element) : all.map(plainOf)]),
  );
}

/** Throws InputError `MalformedXML`. */
export function documentOf<T>(element: Element, schema: z.ZodType<T>): T {
  const result = group(schema).safeParse(plainOf(element));
  if (result.success) return result.data;
  const [issue] = result.error.issues;
  throw malformed(`${[element.name, ...(issue?.path ?? [])].join(".")}: ${issue?.message.slice(0, 200)}`);
}
