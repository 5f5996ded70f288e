import { SKEW_MS_USUAL } from "../../core/metadata/issuers.ts";
import { MAX } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { TRIAL_GRANTS, TRIAL_ISSUER, TRIAL_ROLE } from "../demo/dev-issuer.ts";
import { TRIAL_AUDIENCE } from "../demo/trial-issuer.ts";
import { type Item, ofKind, type Values } from "./items.ts";
import { isSame } from "./json-values.ts";
import { type Mistake, refuseMistakes } from "./mistakes.ts";
import { planOf } from "./plan.ts";
import { stepsOf } from "./steps.ts";
import { trySteps } from "./trial.ts";

// Adapts a configuration to a dev cluster, in which the trial issuer stands in for the declared issuers. Pure.

export interface DevItems {
  readonly items: readonly Item[];
  readonly warnings: readonly Mistake[];
}

/** Throws a ConfigurationError for the mistakes that the declared issuers would have in production. */
export function devItemsOf(declared: readonly Item[], issuerUrl: string, state: ControlState): DevItems {
  const access = declared.filter(({ kind }) => kind === "role" || kind === "issuer");
  refuseMistakes(trySteps({ ...state, roles: new Map(), issuers: new Map() }, stepsOf(planOf(access, [], false))));
  const issuers = ofKind(declared, "issuer").map(({ value }) => value);
  const roles = issuers.length > 0 ? [...new Set(issuers.flatMap((issuer) => issuer.roles))] : [TRIAL_ROLE];
  if (roles.length > MAX.rolesOfToken)
    refuseMistakes([
      {
        path: ["issuers"],
        problem: `in a dev cluster, all issuers together can have at most ${MAX.rolesOfToken} roles`,
      },
    ]);
  const rolesClaim = issuers.find((issuer) => issuer.rolesClaim !== undefined)?.rolesClaim;
  const trust = {
    url: issuerUrl,
    audiences: [TRIAL_AUDIENCE],
    roles,
    ...(rolesClaim && { rolesClaim }),
    skewMs: SKEW_MS_USUAL,
  };
  const items: Item[] = [
    ...declared.filter(({ kind }) => kind !== "issuer"),
    { kind: "issuer", name: TRIAL_ISSUER, value: trust },
  ];
  const declaredRoles = ofKind(declared, "role").map(({ name }) => name);
  if (issuers.length === 0 && !declaredRoles.includes(TRIAL_ROLE))
    items.push({ kind: "role", name: TRIAL_ROLE, value: TRIAL_GRANTS as Values["role"] });
  return { items, warnings: warningsOf(issuers, declaredRoles, trust) };
}

function warningsOf(
  issuers: readonly Values["issuer"][],
  declaredRoles: readonly string[],
  trial: Values["issuer"],
): Mistake[] {
  if (issuers.length === 0 && declaredRoles.length > 0) {
    const problem = `no issuer is declared, so users who sign in have only the role ${TRIAL_ROLE}. To give them your roles, declare an issuer with these roles`;
    return [{ path: ["roles"], problem }];
  }
  const accessOf = ({ roles, rolesClaim }: Values["issuer"]): unknown => [[...roles].sort(), rolesClaim];
  if (issuers.every((issuer) => isSame(accessOf(issuer), accessOf(trial)))) return [];
  const which =
    trial.rolesClaim === undefined
      ? "all of these roles"
      : `those of these roles that their claim ${trial.rolesClaim} names`;
  return [
    {
      path: ["issuers"],
      problem: `the trial issuer stands in for all issuers, so its users get ${which}: ${trial.roles.join(", ")}`,
    },
  ];
}
