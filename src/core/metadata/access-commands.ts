import { utf8 } from "../../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import { ISSUERS_MAX, lastIssuerRefusal } from "./issuers.ts";
import { hadRule } from "./old-levels.ts";
import { refuse } from "./refusals.ts";
import { type AccessRole, MAX, TOKEN_LIFE_MS_MAX } from "./schemas.ts";
import { dropped, put, putOfMany } from "./setting-commands.ts";
import { type ControlState, sorted } from "./state.ts";

// Commands about who may join and who may do what. The state holds only hashes of secrets. The functions work like those of
// member-commands.ts.

interface Expiring {
  readonly expiresAtMs: number;
}

function tokenCreate(state: ControlState, command: CommandOf<"token-create">): ControlState {
  const { token, hash, uses, region, expiresAtMs, by, atMs } = command;
  checkExpiry(expiresAtMs, atMs);
  if (state.joinTokens.has(token)) refuse("token-exists", `join token ${token} already exists: generate another id`);
  const next = { token, hash, uses, usesLeft: uses, region, expiresAtMs, by, atMs };
  const joinTokens = put(unexpired(state.joinTokens, atMs), token, next, MAX.joinTokens, "join tokens");
  return { ...state, joinTokens };
}

function tokenRevoke(state: ControlState, { token }: CommandOf<"token-revoke">): ControlState {
  return { ...state, joinTokens: dropped(state.joinTokens, token, "no-such-token", `there is no join token ${token}`) };
}

/** 0 if there is no such role, and 1 if it was set before roles had versions. */
export function versionOfRole(role: Pick<AccessRole, "set"> | undefined): number {
  return role ? (role.set?.version ?? 1) : 0;
}

/** The role's earlier versions once it has been replaced. */
function historyAfter({ role: _, history = [], ...last }: AccessRole): NonNullable<AccessRole["history"]> {
  const kept = [last, ...history].slice(0, MAX.roleHistory);
  while (kept.length > 1 && utf8(JSON.stringify(kept)).length > MAX.roleHistoryBytes) kept.pop();
  return kept;
}

function setRole(state: ControlState, command: CommandOf<"set-role">, version: number): ControlState {
  const { role, grants, by, reason, atMs } = command;
  if (grants !== null) {
    const old = state.roles.get(role);
    const versions = { set: { version, by, reason, atMs }, ...(old && { history: historyAfter(old) }) };
    const next = { role, grants, ...(hadRule(state, "roleVersions") && versions) };
    return { ...state, roles: put(state.roles, role, next, MAX.roles, "roles") };
  }
  const holder = sorted(state.apiTokens).find(({ roles }) => roles.includes(role));
  if (holder) refuse("role-in-use", `token ${holder.token} has role ${role}: revoke it first`);
  const issuer = sorted(state.issuers).find(({ roles }) => roles.includes(role));
  if (issuer) refuse("role-in-use", `issuer ${issuer.issuer} has role ${role}: give it another one first`);
  return { ...state, roles: dropped(state.roles, role, "no-such-role", `there is no role ${role}`) };
}

function apiTokenCreate(state: ControlState, command: CommandOf<"api-token-create">): ControlState {
  const { token, hash, label, roles, expiresAtMs, by, atMs } = command;
  checkExpiry(expiresAtMs, atMs);
  if (state.apiTokens.has(token)) refuse("token-exists", `token ${token} already exists: generate another id`);
  for (const role of roles)
    if (!state.roles.has(role))
      refuse("no-such-role", `there is no role ${role}: create it before you give it to a token`);
  const next = { token, hash, label, roles, expiresAtMs, by, atMs };
  return {
    ...state,
    apiTokens: putOfMany(state, unexpired(state.apiTokens, atMs), token, next, { max: MAX.apiTokens, what: "tokens" }),
  };
}

function apiTokenRevoke(state: ControlState, { token }: CommandOf<"api-token-revoke">): ControlState {
  return { ...state, apiTokens: dropped(state.apiTokens, token, "no-such-token", `there is no token ${token}`) };
}

function setSecurity(state: ControlState, command: CommandOf<"set-security">, version: number): ControlState {
  return { ...state, security: { ...command.security, version } };
}

function certify(state: ControlState, { member, certificate }: CommandOf<"certify">): ControlState {
  const follower = state.followers.get(member);
  if (follower) return { ...state, followers: new Map(state.followers).set(member, { ...follower, certificate }) };
  const known = state.members.get(member);
  if (!known) refuse("unknown-node", `there is no member ${member}`);
  return { ...state, members: new Map(state.members).set(member, { ...known, certificate }) };
}

function setLimits(state: ControlState, { who, limits }: CommandOf<"set-limits">): ControlState {
  if (limits !== null) return { ...state, limits: put(state.limits, who, { ...limits, who }, MAX.limits, "limits") };
  return { ...state, limits: dropped(state.limits, who, "no-such-limits", `${who} has no limits`) };
}

export const ACCESS_COMMANDS = {
  "set-limits": setLimits,
  "token-create": tokenCreate,
  "token-revoke": tokenRevoke,
  "set-role": (state: ControlState, command: CommandOf<"set-role">, version: number) =>
    checkIssuerIsolation(setRole(state, command, version)),
  "set-issuer": setIssuer,
  "api-token-create": apiTokenCreate,
  "api-token-revoke": apiTokenRevoke,
  "set-security": setSecurity,
  certify,
};

function checkExpiry(expiresAtMs: number, atMs: number): void {
  const lifetimeMs = expiresAtMs - atMs;
  if (lifetimeMs <= 0 || lifetimeMs > TOKEN_LIFE_MS_MAX)
    refuse("bad-expiry", "a token must expire in the future, and within 366 days");
}

/** Drops expired tokens. Called when a new one is made. */
function unexpired<V extends Expiring>(table: ReadonlyMap<string, V>, atMs: number): ReadonlyMap<string, V> {
  const rows = [...table.values()];
  if (rows.every(({ expiresAtMs }) => expiresAtMs > atMs)) return table;
  return new Map([...table].filter(([, { expiresAtMs }]) => expiresAtMs > atMs));
}

// Commands that add, change and remove the issuers of OpenID Connect.

function setIssuer(state: ControlState, command: CommandOf<"set-issuer">, version: number): ControlState {
  const { issuer, trust } = command;
  const lastIssuer = command.unlessLast ? lastIssuerRefusal(state.issuers, issuer) : null;
  if (lastIssuer !== null) refuse("last-issuer", lastIssuer);
  if (trust === null)
    return { ...state, issuers: dropped(state.issuers, issuer, "no-such-issuer", `there is no issuer ${issuer}`) };
  for (const role of trust.roles)
    if (!state.roles.has(role))
      refuse("no-such-role", `there is no role ${role}: create it before you give it to an issuer`);
  const duplicate = sorted(state.issuers).find((other) => other.url === trust.url && other.issuer !== issuer);
  if (duplicate)
    refuse("issuer-exists", `issuer ${duplicate.issuer} has this URL: add another audience to that issuer instead`);
  const issuers = put(state.issuers, issuer, { ...trust, issuer, version }, ISSUERS_MAX, "issuers");
  return checkIssuerIsolation({ ...state, issuers });
}

/** Returns the state, or refuses it if users of two issuers could get the same records. Each issuer chooses its users' `sub`
 *  independently, so `ada` of one issuer is not `ada` of the other. */
function checkIssuerIsolation(state: ControlState): ControlState {
  const owners = new Map<string, string>();
  for (const { issuer, roles } of sorted(state.issuers))
    for (const role of roles)
      for (const place of placesBySub(state, role)) {
        const other = owners.get(place) ?? issuer;
        owners.set(place, other);
        if (other !== issuer)
          refuse(
            "issuers-share-records",
            `users of ${other} and of ${issuer} with the same sub would both get ${place}{sub}: add a segment {iss} to the rule of role ${role}`,
          );
      }
  return state;
}

/** The buckets and key prefixes under which a role's rules distinguish users by `sub` alone. */
function placesBySub({ roles }: ControlState, role: string): string[] {
  return (roles.get(role)?.grants ?? []).flatMap(({ bucketPrefix, keyPattern = "" }) => {
    const at = keyPattern.indexOf("{sub}");
    return at < 0 || keyPattern.includes("{iss}") ? [] : [`${bucketPrefix}/${keyPattern.slice(0, at)}`];
  });
}
