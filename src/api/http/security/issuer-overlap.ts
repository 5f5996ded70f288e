import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { newlyShared, type Rights } from "../../../core/metadata/issuer-overlap.ts";
import { REFUSALS } from "../../../core/metadata/refusals.ts";

const SLUG = "issuers-share-records";

/** Throws if the change would let persons of two issuers get the same records. */
export function mustStayApart(before: Rights, change: Partial<Rights>): void {
  const why = newlyShared(before, { ...before, ...change });
  if (why !== null) throw new ProblemError(SLUG, why, { status: REFUSALS[SLUG] });
}
