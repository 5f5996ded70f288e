import type { z } from "@hono/zod-openapi";
import { ABORT_EARLY } from "../../kernel/abort-early.ts";
import { InputError } from "../../kernel/assert.ts";

/** Returns the value if it fits the schema. Throws InputError `unknown-op` for an unknown operation or action, `too-many-ops` for
 *  a list of operations or elements that is too long, else `slug`. The message names the place and what is wrong there. */
export function check<T>(schema: z.ZodType<T>, value: unknown, slug: string): T {
  const result = schema.safeParse(value, ABORT_EARLY);
  if (result.success) return result.data;
  const issue = result.error.issues[0];
  const where = issue && issue.path.length > 0 ? `${issue.path.map(String).join(".").slice(0, 200)}: ` : "";
  // The message may list all unknown members.
  const message = issue?.message.slice(0, 1_000) ?? "not as documented";
  throw new InputError(issue ? slugOf(issue, slug) : slug, `${where}${message}`);
}

function slugOf({ code, path }: z.core.$ZodIssue, otherwise: string): string {
  const last = path.at(-1);
  if (code === "invalid_union" && last === "op") return "unknown-op";
  return code === "too_big" && (last === "ops" || last === "elements") ? "too-many-ops" : otherwise;
}
