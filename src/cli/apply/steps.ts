import { grantText } from "../../security/auth/grant-text.ts";
import { fileFormOf } from "./file-form.ts";
import type { Kind, Values } from "./items.ts";
import { isSame } from "./json-values.ts";
import { type Change, type ChangeOf, changesOf, type Plan } from "./plan.ts";

// Orders the changes of a plan into steps of one request each. Pure.
//
// The order works on an empty cluster, and after each step a user can do only what the old or the new configuration allows. So homes,
// settings, schemas and limits come before the rights that let users write, and they are removed only after those rights.
// `declaredBucketsOnly` is turned on first and off last, and a home comes before its buckets. So if a step fails, no write can create
// a bucket outside its home.

/** A part of a change. `before` is the item as the cluster had it before the first step. */
export type Step = Change & { readonly isResharding?: true };

export function stepsOf(plan: Plan): Step[] {
  const set = (kind: Kind): Change[] => plan.changes.filter((change) => change.kind === kind && change.after);
  const removed = (kind: Kind): Change[] => plan.changes.filter((change) => change.kind === kind && !change.after);
  const homes = changesOf(plan, "home").flatMap(homeSteps);
  const roles = changesOf(plan, "role").map((change) => roleSteps(change, changesOf(plan, "issuer")));
  const switches = changesOf(plan, "switch");
  return [
    ...switches.filter(({ after }) => after?.value),
    // A renamed issuer needs the URL of the old one, and a renamed table may need its place.
    ...removed("issuer"),
    ...removed("table"),
    ...homes.filter(({ isResharding }) => !isResharding),
    ...(["bucket", "schema", "policy", "table", "limits"] as const).flatMap(set),
    ...roles.flatMap(({ early }) => early ?? []),
    ...set("issuer"),
    ...roles.flatMap(({ late }) => late ?? []),
    ...(["role", "limits", "policy", "schema", "bucket", "home"] as const).flatMap(removed),
    ...switches.filter(({ after }) => !after?.value),
    // Last, because the command waits for each resharding to end.
    ...homes.filter(({ isResharding }) => isResharding),
  ];
}

/** A node changes a home's shards only in a request that changes nothing else. */
function homeSteps(change: ChangeOf<"home">): Step[] {
  const { before, after } = change;
  if (!after) return [];
  if (before?.value.shards === undefined || before.value.shards === after.value.shards) return [change];
  const settings = { ...after, value: { ...after.value, shards: before.value.shards } };
  const resharding: Step = { ...change, isResharding: true };
  return isSame(fileFormOf(before), fileFormOf(settings)) ? [resharding] : [{ ...change, after: settings }, resharding];
}

/** The steps of a role before and after those of the issuers. Users who are about to lose the role must not get its new rights, and
 *  users who get the role must not get its old rights. If both can happen, the role has only the common rights in between. */
function roleSteps(change: ChangeOf<"role">, issuers: readonly ChangeOf<"issuer">[]): { early?: Step; late?: Step } {
  const { name, before, after } = change;
  if (!after) return {};
  if (!before) return { early: change };
  const usersOf = (trust: Values["issuer"] | undefined): object | null => {
    if (!trust?.roles.includes(name)) return null;
    return fileFormOf({ kind: "issuer", value: { ...trust, roles: [] } }) as object;
  };
  const changedUsers = issuers
    .filter((issuer) => issuer.after)
    .map((issuer) => ({ old: usersOf(issuer.before?.value), next: usersOf(issuer.after?.value) }))
    .filter(({ old, next }) => !isSame(old, next));
  const [oldRights, newRights] = [before.value.map(grantText), after.value.map(grantText)];
  const mustWait = newRights.some((right) => !oldRights.includes(right)) && changedUsers.some(({ old }) => old);
  if (!mustWait) return { early: change };
  const mustNarrow = oldRights.some((right) => !newRights.includes(right)) && changedUsers.some(({ next }) => next);
  if (!mustNarrow) return { late: change };
  const common = after.value.filter((grant) => oldRights.includes(grantText(grant)));
  return { early: { ...change, after: { ...after, value: common } }, late: change };
}
