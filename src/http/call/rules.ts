import type { z } from "@hono/zod-openapi";
import { partsOfPattern } from "../../control/key-patterns.ts";
import type { grantSchema } from "../../control/schemas.ts";
import { isWellFormed } from "../../kernel/bytes.ts";
import { type Claims, claimOf } from "../../kernel/claims.ts";

// Pure: fills a caller's claims into the key patterns of its roles.

export type Grant = z.infer<typeof grantSchema>;
export type Verb = Grant["verb"];

/** Rules that one pattern gives for claims that are lists. Later elements give no right. More: a person may be in more groups; each rule
 *  costs a scan in each listing, and travels with each call to a holder. */
export const RULES_OF_PATTERN_MAX = 100;
/** A longer value of a claim gives no right. OpenID Connect allows 255 characters for `sub`. */
const VALUE_CHARS_MAX = 255;

/** The grants as a Principal takes them: each `keyPattern` of the result is plain text, a key or the beginning of keys. */
export function grantsFor(grants: readonly Grant[], claims: Claims): Grant[] {
  return grants.flatMap((grant) =>
    grant.keyPattern === undefined
      ? [grant]
      : filled(grant.keyPattern, claims).map((keyPattern) => ({ ...grant, keyPattern })),
  );
}

function filled(pattern: string, claims: Claims): string[] {
  const parts = partsOfPattern(pattern);
  // A claim that is named twice has the same value in both places.
  let choices: ReadonlyMap<string, string>[] = [new Map()];
  for (const name of new Set(parts.filter((_, at) => at % 2 === 1))) {
    const segments = segmentsOf(claims, name);
    choices = choices
      .flatMap((chosen) => segments.map((segment) => new Map(chosen).set(name, segment)))
      .slice(0, RULES_OF_PATTERN_MAX);
  }
  return choices.map((chosen) => parts.map((part, at) => (at % 2 === 1 ? chosen.get(part) : part)).join(""));
}

/** The segments of keys for which a claim stands. None if the claim is missing, empty or no text. */
export function segmentsOf(claims: Claims, name: string): string[] {
  const value = claimOf(claims, name);
  const texts = (Array.isArray(value) ? value : [value]).filter(
    (one): one is string => typeof one === "string" && one !== "" && one.length <= VALUE_CHARS_MAX && isWellFormed(one),
  );
  return [...new Set(texts)]
    .slice(0, RULES_OF_PATTERN_MAX)
    .map((one) => one.replaceAll("%", "%25").replaceAll("/", "%2F"));
}

/** A grant as people write it: `read`, `write:shop`, `write:shop/cart/{sub}/`. */
export function grantText({ verb, bucketPrefix, keyPattern }: Grant): string {
  if (keyPattern !== undefined) return `${verb}:${bucketPrefix}/${keyPattern}`;
  return bucketPrefix === "" ? verb : `${verb}:${bucketPrefix}`;
}

/** True if a rule on keys with the verb `given` allows `asked`. The answer to a write shows the record, and a write with the context of a
 *  read settles a conflict. */
export function includesVerb(given: Verb, asked: Verb): boolean {
  return given === asked || (given === "write" && (asked === "read" || asked === "resolve"));
}
