import { z } from "zod";
import { isWellFormed } from "../../kernel/bytes.ts";

// The syntax of the parts of an access rule that check what a write does: its verb and field conditions, as in `update(author=unchanged)`.

/** What a write does to its record. `write` includes all three. */
export const EFFECTS = ["create", "update", "delete"] as const;
export type Effect = (typeof EFFECTS)[number];

export function isEffect(verb: string): verb is Effect {
  return verb === "create" || verb === "update" || verb === "delete";
}

export const FIELDS_OF_RULE_MAX = 8;
/** The size limit of a rule with fields, as JSON. It equals that of a rule with the longest pattern, so the size limits of roles hold. */
export const RULE_BYTES_MAX = 600;
export const UNCHANGED = "unchanged";

export const fieldRuleSchema = z.strictObject({
  /** Dots lead into maps and JSON objects. */
  field: z
    .string()
    .max(128)
    .regex(/^[^\s.,=(){}\p{Cc}]+(?:\.[^\s.,=(){}\p{Cc}]+)*$/u, "must name a field, as in author or review.by")
    .refine(isWellFormed, "must be text"),
  is: z
    .string()
    .max(128)
    .regex(/^(?:unchanged|\{[^\s,(){}\p{Cc}]+\})$/u, "must be unchanged, or a claim such as {sub}")
    .refine(isWellFormed, "must be text"),
});
export type FieldRule = z.infer<typeof fieldRuleSchema>;
