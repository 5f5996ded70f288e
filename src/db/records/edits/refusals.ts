import { ProblemError } from "../../../kernel/problem-error.ts";
import type { ExpiryReason } from "./expiry.ts";

// The errors that a device gets for an edit that would not have its intended effect.

/** The rules are those of docs/build/offline.md. */
export type Reason =
  /** Rule 2. */
  | "stock"
  | "missed"
  | "too-large"
  /** Rule 3. */
  | "replaced"
  | "changed"
  /** Rule 5. */
  | "lost"
  | ExpiryReason;

const DECIDE = "look at the record, and decide again";

const DETAILS: Readonly<Record<Reason, string>> = {
  stock: `others have changed this counter with bounds since, and it can only be removed whole: ${DECIDE}`,
  missed: `this edit removes a field or an element that its writer has not seen, and the node has one there: ${DECIDE}`,
  "too-large": `this edit removes too many values to name them, and the record has changed since: ${DECIDE}`,
  replaced: `a record that the writer has not seen was created at this key, for example after a delete: ${DECIDE}`,
  changed: `this record has changed or expired since, and a delete with a condition takes only the record that its writer saw: ${DECIDE}`,
  lost: `the cluster has lost or rewritten values since this edit was made, and the edit would leave a value here: ${DECIDE}`,
  settled: `a policy has merged a value that this edit replaces or removes with others, and the merged value would remain visible: ${DECIDE}`,
  restored: `a restore has brought back a value here, which this edit would leave: ${DECIDE}`,
  expiring: `the record has got an expiry time, or an earlier one, that the writer has not seen, and this edit would expire with it: ${DECIDE}`,
  shared: `others have changed this counter since, and the TTL of this edit would also expire their counts: ${DECIDE}`,
  "unseen-ttl": `the record has got an expiry time that the writer has not seen, and this edit would remove it: ${DECIDE}`,
  expired: `the record has expired before this edit arrived, so its TTL can't keep the record's other values: ${DECIDE}`,
  "not-here":
    "this edit has a TTL, changes a new counter with bounds, or removes values that can't be hidden in advance, and the node that has what the writer saw is unreachable: send the edit again when that node is back",
};

export function refusalFor(reason: Reason): ProblemError {
  return new ProblemError(reason === "not-here" ? "seen-not-here" : "seen-lost", DETAILS[reason], { status: 409 });
}
