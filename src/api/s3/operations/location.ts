import { homeOf } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { s3Error } from "../wire/errors.ts";

/** Throws if a new bucket's location names a region of the cluster, and the bucket would be stored in another one, too. Any other name
 *  passes, because clients send the region that they sign with. */
export function mustStayIn(state: ControlState | null, bucket: string, named: string): void {
  if (!state) return;
  // Amazon's own name for Europe is `EU`, and the names of regions are in lower case.
  const location = named.toLowerCase();
  const regions = [...state.members.values(), ...state.followers.values()].map(({ region }) => region);
  if (!regions.includes(location)) return;
  const stored = homeOf(state, bucket)?.regions.map(({ region }) => region) ?? regions;
  if (stored.every((region) => region === location)) return;
  throw s3Error(
    "InvalidLocationConstraint",
    `bucket ${bucket} would be stored outside region ${location}, too: first give it a home there with \`starling home set\`, or name a region that the cluster doesn't have`,
  );
}
