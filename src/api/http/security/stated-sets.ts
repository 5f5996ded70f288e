import { setSegmentsOf } from "../../../core/metadata/key-patterns.ts";
import { type Claims, elementsOf } from "../../../kernel/jwt-claims.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import {
  fillIn,
  type Grant,
  grantText,
  includesVerb,
  type SetsWith,
  type Verb,
} from "../../../security/auth/key-rules.ts";
import { Principal } from "../../../security/auth/principal.ts";

// A role trial reads no records, so each case states which sets contain its caller. For example, the claim `members/` lists their names.

interface RequestedAccess {
  readonly verb: Verb;
  readonly bucket: string;
  readonly key: string | undefined;
}

/** Throws 400 if the decision depends on sets that the case doesn't state. */
export function statedSets(grant: Grant, claims: Claims, { verb, bucket, key }: RequestedAccess): SetsWith {
  const isStated = (prefix: string): boolean => Object.hasOwn(claims, prefix);
  const stated: SetsWith = (_, prefix) =>
    (isStated(prefix) ? elementsOf(claims[prefix]).map(String) : []).filter((name) => /^[^/]+$/.test(name));
  const unstated = setSegmentsOf(grant.keyPattern ?? "").find(({ prefix }) => !isStated(prefix));
  if (!unstated || key === undefined) return stated;
  const bestCase: SetsWith = (...args) => (isStated(args[1]) ? stated(...args) : [...new Set(key.split("/"))]);
  // Every rule on keys allows reading those keys, even a rule that allows only some writes.
  const isCovered = new Principal("", fillIn([grant], claims, bestCase).grants).mayRecord("read", bucket, key);
  if (!isCovered || !includesVerb(grant.verb, verb)) return stated;
  const { prefix } = unstated;
  const why = `for ${bucket}/${key}, ${grantText(grant)} depends on the sets under ${prefix}, and a trial reads no record: name the caller's sets as a claim, such as ${prefix}=red, or ${prefix}= for none`;
  throw new ProblemError("bad-trial", why, { status: 400 });
}
