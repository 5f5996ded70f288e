import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { merged, NONE } from "../framework/stored-options.ts";

// Merges the options of `starling policy set` into the stored policy. Pure.

type FullPolicy = Extract<ResponseOf<"GET /v1/policies/{bucket}">["policy"], { show: "region-order" }>;
/** Any policy, including one that a user has typed and no node has validated yet. */
export type Policy = { readonly show: string; readonly fields?: Fields } & Partial<Omit<FullPolicy, "show" | "fields">>;
type Fields = Readonly<Record<string, string>>;

export interface PolicyOptions {
  readonly prefix?: string;
  readonly regions?: string;
  readonly settle?: boolean;
  readonly field?: readonly string[];
  readonly w?: string;
  readonly r?: string;
}

/** Throws if a stored option doesn't fit the new policy, because only the user can decide to drop it.
 *  @returns null for `default`, which removes the policy */
export function policyAfter(show: string, options: PolicyOptions, stored: Policy | null = null): Policy | null {
  const regions = merged(options.regions, stored?.regions, (list) => list.split(","));
  const settle = options.settle ?? stored?.settle;
  const [w, r] = [merged(options.w, stored?.w, String), merged(options.r, stored?.r, String)];
  const fields = fieldsAfter(options.field, show === "default" ? undefined : stored?.fields);
  const refuse = (option: string, removal: string): never => {
    throw new CliError(EXIT.usage, `${option} doesn't fit the policy ${show}: to do without it, write ${removal}`);
  };
  if (show === "default") {
    if (w !== undefined) refuse(`--w ${w}`, "--w none, or keep it with the policy lww");
    if (r !== undefined) refuse(`--r ${r}`, "--r none, or keep it with the policy lww");
    if (options.settle) refuse("--settle", "--no-settle");
    if (options.regions !== undefined && regions) refuse(`--regions ${regions.join()}`, "--regions none");
    if (fields) refuse("--field", "--field none, or keep it with the policy lww");
    return null;
  }
  if (show === "region-order" && !regions)
    throw new CliError(EXIT.usage, "region-order needs the order of the regions: add --regions eu,us,ap");
  if (show !== "region-order" && regions) refuse(`--regions ${regions.join()}`, "--regions none");
  if (show === "siblings" && settle) refuse("--settle", "--no-settle");
  return {
    show,
    ...(regions && { regions }),
    ...(settle && { settle }),
    ...(fields && { fields }),
    ...(w !== undefined && { w }),
    ...(r !== undefined && { r }),
  };
}

/** Each `NAME=POLICY` changes one field, and keeps the others. `none` removes all stored fields.
 *  @returns undefined if no field has a policy */
function fieldsAfter(given: readonly string[] = [], stored: Fields = {}): Fields | undefined {
  const fields = new Map(given.includes(NONE) ? [] : Object.entries(stored));
  const named = new Set<string>();
  for (const text of given.filter((word) => word !== NONE)) {
    const [, field, show] = /^(.+)=([^=]+)$/s.exec(text) ?? [];
    if (field === undefined || show === undefined)
      throw new CliError(EXIT.usage, `--field takes a field and its policy, such as lastActivity=max, and not ${text}`);
    if (named.has(field)) throw new CliError(EXIT.usage, `--field names ${field} twice: a field has one policy`);
    named.add(field);
    if (show === NONE) fields.delete(field);
    else fields.set(field, show);
  }
  return fields.size === 0 ? undefined : Object.fromEntries(fields);
}

/** The policies of fields, as they follow the name of a record's policy. */
export function fieldsText(fields: Fields = {}): string {
  const named = Object.entries(fields).map(([field, show]) => `${field}=${show}`);
  return named.length === 0 ? "" : ` [${named.join(", ")}]`;
}

/** True if the options leave nothing to be taken from the stored policy. Only a whole bucket has consistency levels. */
export function namesEverything(show: string, { prefix, settle, field, w, r }: PolicyOptions): boolean {
  if (show !== "default" && !field?.includes(NONE)) return false;
  const namesLevels = prefix !== undefined || (w !== undefined && r !== undefined);
  return namesLevels && (settle !== undefined || show === "default" || show === "siblings");
}

/** True if nodes would resolve conflicts that they have left open so far. */
export function beginsToSettle(before: Policy | null, after: Policy): boolean {
  if (!after.settle) return false;
  return !(before?.settle && before.show === after.show && String(before.regions) === String(after.regions));
}

/** The fields, named by either policy, whose conflicts nodes would resolve for the first time, or with another winner. */
export function fieldsToSettle(before: Policy | null, after: Policy): string[] {
  const resolverOf = (policy: Policy | null, field: string): string | undefined =>
    new Map(Object.entries(policy?.fields ?? {})).get(field) ?? (policy?.settle ? policy.show : undefined);
  return Object.keys({ ...before?.fields, ...after.fields }).filter(
    (field) => ![undefined, resolverOf(before, field)].includes(resolverOf(after, field)),
  );
}
