import { z } from "@hono/zod-openapi";
import { claimsOfPattern } from "../../control/key-patterns.ts";
import { grantSchema } from "../../control/schemas.ts";
import { Principal } from "../call/principal.ts";
import { type Grant, grantsFor, grantText, includesVerb, segmentsOf } from "../call/rules.ts";

// Pure: decides cases by a role's grants, and says why.

export const caseSchema = z
  .strictObject({
    as: z.string().min(1).max(255).exactOptional(),
    claims: z.record(z.string(), z.unknown()).exactOptional(),
    verb: grantSchema.shape.verb,
    record: z.string().regex(/^(?:[a-z0-9._-]{1,64}(?:\/.+)?)?$/s, "must be bucket/key, or a bucket"),
    expect: z.enum(["allow", "deny"]).exactOptional(),
  })
  .openapi("RuleCase", {
    description:
      "`as` is the claim `sub`. `record` is `bucket/key`; a bucket's name asks about the whole bucket, and an empty text about all buckets.",
  });
export type Case = z.infer<typeof caseSchema>;
export const casesSchema = z.array(caseSchema).max(1_000);

const verdictSchema = z
  .object({
    as: z.string().optional(),
    verb: z.string(),
    record: z.string(),
    decision: z.enum(["allow", "deny"]),
    passed: z.boolean().optional().openapi({ description: "Only if the case expects a decision." }),
    rights: z.array(z.object({ right: z.string(), allows: z.boolean(), why: z.string() })),
  })
  .openapi("RuleVerdict");
export type Verdict = z.infer<typeof verdictSchema>;
export const roleTried = z.object({ role: z.string(), cases: z.array(verdictSchema) }).openapi("RoleTried");

/** Places that an explanation names. */
const NAMED_MAX = 5;

export function verdictOf(grants: readonly Grant[], asked: Case): Verdict {
  const { as, verb, record, expect } = asked;
  const rights = grants.map((grant) => ({ right: grantText(grant), ...explained(grant, asked) }));
  const decision = rights.some(({ allows }) => allows) ? "allow" : "deny";
  return { as, verb, record, decision, passed: expect && expect === decision, rights };
}

function explained(grant: Grant, { as, claims: given, verb, record }: Case): { allows: boolean; why: string } {
  const claims = { ...given, ...(as !== undefined && { sub: as }) };
  const [, bucket = "", key] = /^([^/]*)(?:\/(.*))?$/s.exec(record) ?? [];
  const filled = grantsFor([grant], claims);
  // Requests are decided by the same code.
  const caller = new Principal("", filled);
  const allows = key === undefined ? caller.may(verb, bucket) : caller.mayRecord(verb, bucket, key);
  const said = (why: string): { allows: boolean; why: string } => ({ allows, why });
  const { bucketPrefix, keyPattern } = grant;
  if (keyPattern === undefined ? grant.verb !== verb : !includesVerb(grant.verb, verb))
    return said(`gives no right to ${verb}`);
  if (keyPattern === undefined)
    return said(
      bucketPrefix === "" ? "covers all buckets" : `covers the buckets whose names begin with ${bucketPrefix}`,
    );
  if (bucket !== bucketPrefix) return said(`covers only keys of bucket ${bucketPrefix}`);
  if (key === undefined) return said("covers keys, not a whole bucket");
  const lacking = claimsOfPattern(keyPattern).find((name) => segmentsOf(claims, name).length === 0);
  if (lacking !== undefined) return said(`the claim ${lacking} is missing, empty, too long or no text`);
  const deciding = filled.filter((one) => !allows || new Principal("", [one]).mayRecord(verb, bucket, key));
  const names = deciding.slice(0, NAMED_MAX).map((one) => JSON.stringify(one.keyPattern));
  const more = deciding.length > NAMED_MAX ? ` and ${deciding.length - NAMED_MAX} more` : "";
  const what = keyPattern === "" || keyPattern.endsWith("/") ? "keys that begin with" : "the key";
  return said(`covers ${allows ? "" : "only "}${what} ${names.join(", ")}${more}`);
}
