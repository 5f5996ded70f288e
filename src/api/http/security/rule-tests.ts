import { z } from "@hono/zod-openapi";
import { isEffect, UNCHANGED } from "../../../core/metadata/field-rules.ts";
import { grantSchema } from "../../../core/metadata/schemas.ts";
import { RawJson } from "../../../db/api.ts";
import { nextTurn } from "../../../runtime/async/sleep.ts";
import type { Timers } from "../../../runtime/env/env.ts";
import { isIn, rangeOf } from "../../../security/auth/covered-keys.ts";
import {
  type FilledGrant,
  fillIn,
  type Grant,
  grantText,
  includesVerb,
  type Verb,
} from "../../../security/auth/key-rules.ts";
import { Principal } from "../../../security/auth/principal.ts";
import { statedSets } from "./stated-sets.ts";

// Evaluates test cases against a role's grants, and explains each decision.

export const caseSchema = z
  .strictObject({
    as: z.string().min(1).max(255).exactOptional(),
    claims: z.record(z.string(), z.unknown()).exactOptional(),
    verb: grantSchema.shape.verb,
    record: z.string().regex(/^(?:[a-z0-9._-]{1,64}(?:\/[\s\S]+)?)?$/, "must be bucket/key, or a bucket"),
    expect: z.enum(["allow", "deny"]).exactOptional(),
  })
  .openapi("RuleCase", {
    description:
      "`as` is the claim `sub`. `record` is `bucket/key`; a bucket's name asks about the whole bucket, and an empty text about all buckets.",
  });
export type Case = z.infer<typeof caseSchema>;
export const CASES_MAX = 1_000;
export const casesSchema = z.array(caseSchema).max(CASES_MAX);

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

/** The maximum number of key patterns or values that an explanation lists. */
const NAMED_MAX = 5;

/** How many rights are evaluated in one turn of the event loop, across all cases. Each right may expand to 100 rules. */
const RIGHTS_IN_TURN = 64;

export interface CaseResult {
  readonly verdict: Verdict;
  /** All verdicts together can take megabytes, so each is serialized in the turn that computes it. */
  readonly json: RawJson;
}

export async function tryCases(
  timers: Timers,
  grants: readonly Grant[],
  cases: readonly Case[],
): Promise<CaseResult[]> {
  const casesInTurn = Math.ceil(RIGHTS_IN_TURN / grants.length);
  const tried: CaseResult[] = [];
  for (const [at, testCase] of cases.entries()) {
    // Parsing a long list has already used up a turn, so yield before the first case, too.
    if (cases.length > casesInTurn && at % casesInTurn === 0) await nextTurn(timers);
    const verdict = verdictOf(grants, testCase);
    tried.push({ verdict, json: new RawJson(JSON.stringify(verdict)) });
  }
  return tried;
}

function verdictOf(grants: readonly Grant[], testCase: Case): Verdict {
  const { as, verb, record, expect } = testCase;
  const rights = grants.map((grant) => ({ right: grantText(grant), ...explain(grant, testCase) }));
  const decision = rights.some(({ allows }) => allows) ? "allow" : "deny";
  return { as, verb, record, decision, passed: expect && expect === decision, rights };
}

function explain(grant: Grant, { as, claims: given, verb, record }: Case): { allows: boolean; why: string } {
  const claims = { ...given, ...(as !== undefined && { sub: as }) };
  const [, bucket = "", key] = /^([^/]*)(?:\/(.*))?$/s.exec(record) ?? [];
  const { grants: filled, shortfalls } = fillIn([grant], claims, statedSets(grant, claims, { verb, bucket, key }));
  // Requests are decided by the same code.
  const caller = new Principal("", filled);
  // A case has no value, so it asks whether the rule allows some write with this verb.
  const isCovered = key !== undefined && includesVerb(grant.verb, verb) && caller.mayRecord("read", bucket, key);
  const isWrite = grant.keyPattern !== undefined && (verb === "write" || isEffect(verb));
  const allows =
    key === undefined ? caller.may(verb, bucket) : isWrite ? isCovered : caller.mayRecord(verb, bucket, key);
  const decide = (why: string): { allows: boolean; why: string } => ({ allows, why });
  const { bucketPrefix, keyPattern } = grant;
  if (keyPattern === undefined ? grant.verb !== (isEffect(verb) ? "write" : verb) : !includesVerb(grant.verb, verb))
    return decide(`gives no right to ${verb}`);
  if (grant.exact) return decide(`covers ${allows ? "" : "only "}the bucket ${bucketPrefix}`);
  if (keyPattern === undefined)
    return decide(
      bucketPrefix === "" ? "covers all buckets" : `covers the buckets whose names begin with ${bucketPrefix}`,
    );
  if (bucket !== bucketPrefix) return decide(`covers only keys of bucket ${bucketPrefix}`);
  if (key === undefined) return decide("covers keys, not a whole bucket");
  const reasons = shortfalls.map(({ why }) => why).join("; ");
  if (filled.length === 0) return decide(reasons || "covers nothing: with these claims it is longer than any key");
  const deciding = filled.filter(({ keyPattern: own = "" }) => !allows || isIn(rangeOf(own), key));
  const names = deciding.slice(0, NAMED_MAX).map((rule) => JSON.stringify(rule.keyPattern));
  const more = deciding.length > NAMED_MAX ? ` and ${deciding.length - NAMED_MAX} more` : "";
  const what = keyPattern === "" || keyPattern.endsWith("/") ? "keys that begin with" : "the key";
  return decide(
    `covers ${allows ? "" : "only "}${what} ${names.join(", ")}${more}${allows ? limitsText(deciding[0], verb) : reasons && `; ${reasons}`}`,
  );
}

/** Describes the restrictions that a rule imposes on a key that it covers. */
function limitsText(grant: FilledGrant | undefined, verb: Verb): string {
  if (!grant || verb === "read") return "";
  const fields = (grant.fields ?? []).flatMap(({ field, is, values, problem }) => {
    if (is === UNCHANGED && grant.verb === "create") return [`a new record must not have ${field}`];
    if (is === UNCHANGED) return verb === "create" || verb === "delete" ? [] : [`no update may change ${field}`];
    const own = values?.slice(0, NAMED_MAX).map((value) => JSON.stringify(value));
    if (!own) return [`${field} can't be ${verb === "delete" ? "the caller's" : "changed"}: ${problem}`];
    return [`${field} ${verb === "delete" ? "must be" : "may change only from and to"} ${own.join(" or ")}`];
  });
  const verbs = verb === "write" && isEffect(grant.verb) ? [`only to ${grant.verb}`] : [];
  return [...verbs, ...fields].map((limit) => `; ${limit}`).join("");
}
