import { z } from "zod";
import { isWellFormed, utf8 } from "../../kernel/bytes.ts";
import { author, count, reasonText, timeMs } from "./schemas.ts";

// Versioned texts that applications store in the control plane, such as their own configuration or policies.

export const TEXTS_MAX = 64;
export const TEXT_BYTES_MAX = 32_768;
export const TEXT_VERSIONS_MAX = 16;
/** Limit for all versions of all texts. Above it, the oldest versions are forgotten. Every node has this in memory, and hashes it
 *  with each change of the configuration. */
export const TEXTS_BYTES_MAX: number = 2 ** 20;

export const textName = z.string().regex(/^[a-z0-9][a-z0-9._-]{0,63}$/, "must be 1 to 64 of a-z 0-9 . _ -");

export const textSchema = z.strictObject({
  format: z.enum(["yaml", "json"]),
  text: z
    .string()
    .max(TEXT_BYTES_MAX)
    // JSON escapes other control characters, so the text would take six times as much space in a command.
    .refine((text) => isWellFormed(text) && !/[^\P{Cc}\t\n\r]/u.test(text), "must be text without control characters")
    .refine((text) => utf8(text).length <= TEXT_BYTES_MAX, `must have at most ${TEXT_BYTES_MAX} bytes`),
});
export type AgreedContent = z.infer<typeof textSchema>;

const textVersionSchema = z.strictObject({
  version: count,
  /** Null: the text was deleted. */
  content: textSchema.nullable(),
  by: author,
  reason: reasonText.nullable(),
  atMs: timeMs,
});
export type TextVersion = z.infer<typeof textVersionSchema>;

export const agreedTextSchema = z.strictObject({
  name: textName,
  /** Newest first. */
  versions: z.array(textVersionSchema).min(1).max(TEXT_VERSIONS_MAX),
});
export type AgreedText = z.infer<typeof agreedTextSchema>;

/** The current version of a text; undefined if the text doesn't exist or was deleted. */
export function presentText(
  { texts }: { readonly texts: ReadonlyMap<string, AgreedText> },
  name: string,
): TextVersion | undefined {
  const latest = texts.get(name)?.versions[0];
  return latest?.content ? latest : undefined;
}
