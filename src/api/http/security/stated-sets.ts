import { type Claims, elementsOf } from "../../../core/kernel/jwt-claims.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { setSegmentsOf } from "../../../core/metadata/key-patterns.ts";
import {
  fillIn,
  type Grant,
  grantText,
  includesVerb,
  type SetsWith,
  type Verb,
} from "../../../security/auth/key-rules.ts";
import { Principal } from "../../../security/auth/principal.ts";

// A trial of a role reads no record, so a case says itself which sets have its caller: the claim `members/` lists their names.

interface Asked {
  readonly verb: Verb;
  readonly bucket: string;
  readonly key: string | undefined;
}

/** Throws 400 if the answer depends on sets of which the case says nothing. */
export function statedSets(grant: Grant, claims: Claims, { verb, bucket, key }: Asked): SetsWith {
  const isStated = (prefix: string): boolean => Object.hasOwn(claims, prefix);
  const stated: SetsWith = (_, prefix) =>
    (isStated(prefix) ? elementsOf(claims[prefix]).map(String) : []).filter((name) => /^[^/]+$/.test(name));
  const unstated = setSegmentsOf(grant.keyPattern ?? "").find(({ prefix }) => !isStated(prefix));
  if (!unstated || key === undefined) return stated;
  const atBest: SetsWith = (...asked) => (isStated(asked[1]) ? stated(...asked) : [...new Set(key.split("/"))]);
  // Each rule on keys lets its holder read them, also one that allows only some writes.
  const isCovered = new Principal("", fillIn([grant], claims, atBest).grants).mayRecord("read", bucket, key);
  if (!isCovered || !includesVerb(grant.verb, verb)) return stated;
  const { prefix } = unstated;
  const why = `for ${bucket}/${key}, ${grantText(grant)} depends on the sets under ${prefix}, and a trial reads no record: name the caller's sets as a claim, such as ${prefix}=red, or ${prefix}= for none`;
  throw new ProblemError("bad-trial", why, { status: 400 });
}
