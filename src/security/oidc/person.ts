import { toBase64Url, utf8 } from "../../core/kernel/bytes.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import { claimOf, elementsOf } from "../../core/kernel/jwt-claims.ts";
import type { Issuer } from "../../core/metadata/issuers.ts";
import type { JwtClaims } from "./jwt.ts";

// Maps a verified JWT's claims to a principal: its name and its roles.

/** As long as a token's label, so that limits can name a person. */
const NAME_CHARS_MAX = 64;
const HASH_BYTES = 16;
const PLAIN = /^[ -~]+$/;

/** A person's name as author: `ISSUER:sub`. If that is too long or not plain text, it is `ISSUER#…` with a hash at its end. No issuer's
 *  name has one of these two signs, so two persons never have the same name. */
export function nameOf({ issuer }: Pick<Issuer, "issuer">, sub: string, sha256: Sha256): string {
  const name = `${issuer}:${sub}`;
  if (name.length <= NAME_CHARS_MAX && PLAIN.test(sub)) return name;
  // As JSON, because UTF-8 makes all lone surrogates equal.
  const hash = toBase64Url(sha256(utf8(JSON.stringify(sub))).subarray(0, HASH_BYTES));
  const begin = `${issuer}#${sub.replaceAll(/[^ -~]/g, "")}`;
  return `${begin.slice(0, NAME_CHARS_MAX - hash.length - 1)}#${hash}`;
}

type RoleSource = Pick<Issuer, "roles" | "rolesClaim">;

/** A `rolesClaim` whose values are written as names of roles before they are compared. An administrator has to ask for that, because it
 *  makes different values equal. A node of an earlier version finds no claim of this name, and gives no role. */
const SLUG = /^slug\((.+)\)$/;

/** A person's roles. A claim only chooses among the roles that an administrator has given to the issuer. */
export function rolesOf({ roles, rolesClaim }: RoleSource, claims: JwtClaims): string[] {
  if (rolesClaim === undefined) return roles;
  const slugged = SLUG.exec(rolesClaim)?.[1];
  const value = claimOf(claims, slugged ?? rolesClaim);
  const texts = (typeof value === "string" ? value.split(" ") : elementsOf(value)).filter(
    (one) => typeof one === "string",
  );
  const named = slugged === undefined ? texts : texts.map((one) => one.replaceAll(/[^A-Za-z0-9]/g, "-").toLowerCase());
  return roles.filter((role) => named.includes(role));
}

/** Says why `rolesOf` gives no role. */
export function whyNoRole({ roles, rolesClaim = "" }: RoleSource, claims: JwtClaims): string {
  const name = SLUG.exec(rolesClaim)?.[1] ?? rolesClaim;
  if (claimOf(claims, name) === undefined) return `the claim ${name}, which chooses a person's roles, is missing`;
  const wouldMatch = rolesOf({ roles, rolesClaim: `slug(${name})` }, claims).length > 0;
  return `the claim ${name} names no role of its issuer${wouldMatch ? `, but would with --roles-claim 'slug(${name})'` : ""}`;
}
