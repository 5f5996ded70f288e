import type { ResponseOf } from "../../api/http/response-types.ts";
import { CliError, EXIT } from "../framework/exit.ts";
import { merged } from "../framework/stored-options.ts";

// Merges the options of `starling policy set` into the stored policy. Pure.

type FullPolicy = Extract<ResponseOf<"GET /v1/policies/{bucket}">["policy"], { show: "region-order" }>;
/** Any policy, including one that a user has typed and no node has validated yet. */
export type Policy = { readonly show: string } & Partial<Omit<FullPolicy, "show">>;

export interface PolicyOptions {
  readonly prefix?: string;
  readonly regions?: string;
  readonly settle?: boolean;
  readonly w?: string;
  readonly r?: string;
}

/** Throws if a stored option doesn't fit the new policy, because only the user can decide to drop it.
 *  @returns null for `default`, which removes the policy */
export function policyAfter(show: string, options: PolicyOptions, stored: Policy | null = null): Policy | null {
  const regions = merged(options.regions, stored?.regions, (list) => list.split(","));
  const settle = options.settle ?? stored?.settle;
  const [w, r] = [merged(options.w, stored?.w, String), merged(options.r, stored?.r, String)];
  const refuse = (option: string, removal: string): never => {
    throw new CliError(EXIT.usage, `${option} doesn't fit the policy ${show}: to do without it, write ${removal}`);
  };
  if (show === "default") {
    if (w !== undefined) refuse(`--w ${w}`, "--w none, or keep it with the policy lww");
    if (r !== undefined) refuse(`--r ${r}`, "--r none, or keep it with the policy lww");
    if (options.settle) refuse("--settle", "--no-settle");
    if (options.regions !== undefined && regions) refuse(`--regions ${regions.join()}`, "--regions none");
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
    ...(w !== undefined && { w }),
    ...(r !== undefined && { r }),
  };
}

/** True if the options leave nothing to be taken from the stored policy. Only a whole bucket has consistency levels. */
export function namesEverything(show: string, { prefix, settle, w, r }: PolicyOptions): boolean {
  const namesLevels = prefix !== undefined || (w !== undefined && r !== undefined);
  return namesLevels && (settle !== undefined || show === "default" || show === "siblings");
}

/** True if nodes would resolve conflicts that they have left open so far. */
export function beginsToSettle(before: Policy | null, after: Policy): boolean {
  if (!after.settle) return false;
  return !(before?.settle && before.show === after.show && String(before.regions) === String(after.regions));
}
