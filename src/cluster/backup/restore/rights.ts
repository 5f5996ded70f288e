import { coversBucketsOf } from "../../../core/metadata/bucket-rights.ts";
import { canonicalJson } from "../../../core/metadata/codec.ts";
import type { Issuer } from "../../../core/metadata/issuers.ts";
import { type AccessRole, type ApiToken, MAX } from "../../../core/metadata/schemas.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import { hasSecondHash } from "../../../core/metadata/token-hashes.ts";

// Pure: the access rights of a restored cluster. A right is restored only if it existed at the restore time and still exists in the newest
// backup. An operator may restore because a token has leaked: the token must stay revoked, and the thief's later grants must not return.

type Grant = AccessRole["grants"][number];
type Rights = Pick<ControlState, "roles" | "apiTokens" | "issuers">;

interface RightsInputs {
  readonly state: Rights;
  readonly newest: Rights;
  readonly withTokens: boolean;
  readonly nowMs: number;
}

/** `leftOut` has one sentence for each kind of right that is not restored. */
export function rightsAfterRestore(inputs: RightsInputs): Rights & { readonly leftOut: readonly string[] } {
  const { state, newest, withTokens, nowMs } = inputs;
  const roles = inBoth(state.roles, newest.roles, commonRole);
  const unexpired = new Map([...state.apiTokens].filter(([, { expiresAtMs }]) => expiresAtMs > nowMs));
  const leftOut = differences("roles", state.roles, roles, ({ role }) => role);
  if (!withTokens) {
    if (unexpired.size + state.issuers.size > 0)
      leftOut.push("the tokens of clients and the issuers are left out: add --tokens to restore them");
    return { roles, apiTokens: new Map(), issuers: new Map(), leftOut };
  }
  const apiTokens = inBoth(unexpired, newest.apiTokens, (then, now) => (isSameToken(then, now) ? then : null));
  const issuers = inBoth(state.issuers, newest.issuers, commonIssuer);
  leftOut.push(
    ...differences("tokens", unexpired, apiTokens, ({ token, label }) => (label ? `${token} (${label})` : token)),
    ...differences("issuers", state.issuers, issuers, ({ issuer }) => issuer),
  );
  if ([...apiTokens.values()].some(hasSecondHash))
    leftOut.push(
      "the S3 secrets of tokens are left out, because an unencrypted backup has none: give S3 clients new keys with `starling token create --s3`",
    );
  return { roles, apiTokens, issuers, leftOut };
}

/** The two backups may be from before and after the upgrade from which backups have second hashes. */
function isSameToken(then: ApiToken, now: ApiToken): boolean {
  return hasSecondHash(then) === hasSecondHash(now) ? then.hash === now.hash : then.atMs === now.atMs;
}

/** @param common returns the earlier entry itself if none of its rights were revoked, and null if all were */
function inBoth<V>(
  earlier: ReadonlyMap<string, V>,
  later: ReadonlyMap<string, V>,
  common: (then: V, now: V) => V | null,
): Map<string, V> {
  const both = new Map<string, V>();
  for (const [name, then] of earlier) {
    const now = later.get(name);
    const kept = now === undefined ? null : common(then, now);
    if (kept !== null) both.set(name, kept);
  }
  return both;
}

function commonRole(then: AccessRole, now: AccessRole): AccessRole {
  const retained = then.grants.filter((grant) => allow(now.grants, grant));
  if (retained.length === then.grants.length) return then;
  const narrowed = now.grants.filter((grant) => allow(then.grants, grant) && !allow(retained, grant));
  return { ...then, grants: [...retained, ...narrowed].slice(0, MAX.grantsOfRole) };
}

/** True if `grants` allow everything that `grant` allows. In doubt the result is false, which restores fewer rights. */
function allow(grants: readonly Grant[], grant: Grant): boolean {
  if (grants.some((candidate) => canonicalJson(candidate) === canonicalJson(grant))) return true;
  const wide = grants.filter((candidate) => candidate.keyPattern === undefined && coversBucketsOf(candidate, grant));
  // A rule that lets somebody write keys also lets them read these keys.
  const verbs = grant.keyPattern !== undefined && grant.verb === "write" ? ["read", "write"] : [grant.verb];
  return verbs.every((verb) => wide.some((candidate) => candidate.verb === verb));
}

function commonIssuer(then: Issuer, now: Issuer): Issuer | null {
  const { audiences, roles, skewMs, version: _, ...identity } = then;
  const { audiences: audiencesNow, roles: rolesNow, skewMs: skewNowMs, version: __, ...identityNow } = now;
  // If the URL of the issuer's keys has changed, the earlier keys are no longer trusted.
  if (canonicalJson(identity) !== canonicalJson(identityNow)) return null;
  const common = {
    ...then,
    audiences: audiences.filter((audience) => audiencesNow.includes(audience)),
    roles: roles.filter((role) => rolesNow.includes(role)),
    skewMs: Math.min(skewMs, skewNowMs),
  };
  if (common.audiences.length === 0 || common.roles.length === 0) return null;
  return canonicalJson(common) === canonicalJson(then) ? then : common;
}

const NAMED_MAX = 20;

function differences<V>(
  what: string,
  earlier: ReadonlyMap<string, V>,
  restored: ReadonlyMap<string, V>,
  nameOf: (entry: V) => string,
): string[] {
  const named = (is: (name: string, entry: V) => boolean, fate: string): string[] => {
    const names = sorted(new Map([...earlier].filter(([name, entry]) => is(name, entry)))).map(nameOf);
    const more = names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "";
    return names.length === 0 ? [] : [`these ${what} ${fate}: ${names.slice(0, NAMED_MAX).join(", ")}${more}`];
  };
  return [
    ...named((name) => !restored.has(name), "are left out, because they were withdrawn later"),
    ...named((name, entry) => (restored.get(name) ?? entry) !== entry, "lack the rights that they lost later"),
  ];
}
