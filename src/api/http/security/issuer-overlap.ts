import { REFUSALS } from "../../control/refusals.ts";
import { newlyShared, type Rights } from "../../control/shared-records.ts";
import { ProblemError } from "../call/problem.ts";

const SLUG = "issuers-share-records";

/** Throws if the change would let persons of two issuers get the same records. */
export function mustStayApart(before: Rights, change: Partial<Rights>): void {
  const why = newlyShared(before, { ...before, ...change });
  if (why !== null) throw new ProblemError(SLUG, why, { status: REFUSALS[SLUG] });
}
