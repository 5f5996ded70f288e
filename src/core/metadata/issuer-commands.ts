import type { CommandOf } from "./commands.ts";
import { ISSUERS_MAX } from "./issuers.ts";
import { refuse } from "./refusals.ts";
import { dropped, put } from "./setting-commands.ts";
import { type ControlState, sorted } from "./state.ts";

// Commands that add, change and remove the issuers of OpenID Connect.

export function setIssuer(state: ControlState, command: CommandOf<"set-issuer">, version: number): ControlState {
  const { issuer, trust } = command;
  if (trust === null)
    return { ...state, issuers: dropped(state.issuers, issuer, "no-such-issuer", `there is no issuer ${issuer}`) };
  for (const role of trust.roles)
    if (!state.roles.has(role)) refuse("no-such-role", `there is no role ${role}: make it before an issuer has it`);
  const twin = sorted(state.issuers).find((one) => one.url === trust.url && one.issuer !== issuer);
  if (twin) refuse("issuer-exists", `issuer ${twin.issuer} has this URL: give that one another audience instead`);
  const issuers = put(state.issuers, issuer, { ...trust, issuer, version }, ISSUERS_MAX, "issuers");
  return keptApart({ ...state, issuers });
}

/** Returns the state, or refuses it if persons of two issuers could get the same records. Each issuer chooses its persons' `sub` alone, so
 *  `ada` of one issuer is not `ada` of the other. */
export function keptApart(state: ControlState): ControlState {
  const owners = new Map<string, string>();
  for (const { issuer, roles } of sorted(state.issuers))
    for (const role of roles)
      for (const place of placesBySub(state, role)) {
        const other = owners.get(place) ?? issuer;
        owners.set(place, other);
        if (other !== issuer)
          refuse(
            "issuers-share-records",
            `persons of ${other} and of ${issuer} with the same sub would both get ${place}{sub}: add a segment {iss} to the rule of role ${role}`,
          );
      }
  return state;
}

/** The buckets and beginnings of keys after which a role's rules tell persons apart by `sub` alone. */
function placesBySub({ roles }: ControlState, role: string): string[] {
  return (roles.get(role)?.grants ?? []).flatMap(({ bucketPrefix, keyPattern = "" }) => {
    const at = keyPattern.indexOf("{sub}");
    return at < 0 || keyPattern.includes("{iss}") ? [] : [`${bucketPrefix}/${keyPattern.slice(0, at)}`];
  });
}
