import type { Issuer } from "../../core/metadata/issuers.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { toBase64Url, utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { claimOf, elementsOf } from "../../kernel/jwt-claims.ts";
import type { JwtClaims } from "./jwt.ts";

// Maps a verified JWT's claims to a principal: its name and its roles.

/** The same as for a token's label, so that limits can name a user. */
const NAME_CHARS_MAX = 64;
const HASH_BYTES = 16;
const PLAIN = /^[ -~]+$/;

/** A user's name as an author: `ISSUER:sub`. If that is too long or not printable ASCII, it is `ISSUER#…` with a hash at its end. No
 *  issuer's name contains `:` or `#`, so two users never have the same name. */
export function nameOf({ issuer }: Pick<Issuer, "issuer">, sub: string, sha256: Sha256): string {
  const name = `${issuer}:${sub}`;
  if (name.length <= NAME_CHARS_MAX && PLAIN.test(sub)) return name;
  // As JSON, because UTF-8 makes all lone surrogates equal.
  const hash = toBase64Url(sha256(utf8(JSON.stringify(sub))).subarray(0, HASH_BYTES));
  const begin = `${issuer}#${sub.replaceAll(/[^ -~]/g, "")}`;
  return `${begin.slice(0, NAME_CHARS_MAX - hash.length - 1)}#${hash}`;
}

/** The name under which the limits for `who` are stored. A user whose `sub` is long or not ASCII is metered under a hashed name, so
 *  limits stored for `ISSUER:sub` would apply to nobody. */
export function meteredName({ issuers, apiTokens }: Callers, who: string, sha256: Sha256): string {
  const [, issuer, sub] = /^([^:#]+):(.+)$/s.exec(who) ?? [];
  if (issuer === undefined || sub === undefined) return who;
  const isLabel = [...apiTokens.values()].some(({ label }) => label === who);
  return issuers.has(issuer) && !isLabel ? nameOf({ issuer }, sub, sha256) : who;
}

type Callers = Pick<ControlState, "apiTokens"> & { readonly issuers: { has(issuer: string): boolean } };

type RoleSource = Pick<Issuer, "roles" | "rolesClaim">;

/** `slug(claim)` converts the claim's values to role names before they are compared. It is opt-in, because it makes different values
 *  equal. */
const SLUG = /^slug\((.+)\)$/;

/** A user's roles. A claim only chooses among the roles that an administrator has given to the issuer. */
export function rolesOf({ roles, rolesClaim }: RoleSource, claims: JwtClaims): string[] {
  if (rolesClaim === undefined) return roles;
  const slugged = SLUG.exec(rolesClaim)?.[1];
  const value = claimOf(claims, slugged ?? rolesClaim);
  const texts = (typeof value === "string" ? value.split(" ") : elementsOf(value)).filter(
    (text) => typeof text === "string",
  );
  const named =
    slugged === undefined ? texts : texts.map((text) => text.replaceAll(/[^A-Za-z0-9]/g, "-").toLowerCase());
  return roles.filter((role) => named.includes(role));
}

/** Says why `rolesOf` gives no role. */
export function whyNoRole({ roles, rolesClaim = "" }: RoleSource, claims: JwtClaims): string {
  const name = SLUG.exec(rolesClaim)?.[1] ?? rolesClaim;
  if (claimOf(claims, name) === undefined) return `the claim ${name}, which chooses a user's roles, is missing`;
  const wouldMatch = rolesOf({ roles, rolesClaim: `slug(${name})` }, claims).length > 0;
  return `the claim ${name} names no role of its issuer${wouldMatch ? `, but would with --roles-claim 'slug(${name})'` : ""}`;
}
