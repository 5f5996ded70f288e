import { ProblemError } from "../../../kernel/problem-error.ts";
import type { ExpiryReason } from "../edits/expiry.ts";
import type { Rewrite } from "../edits/rewritten-values.ts";
import type { Doubt } from "../seen.ts";

// The errors that a device gets for an offline edit that would not have its intended effect.

/** Why an offline edit is refused.
 *  `counted`: a node keeps one sum for all its clients, and has added to the sum that the writer saw.
 *  `misplaced`: a value that was written for another path would replace a value that its writer didn't mean to replace.
 *  `overtaken`: an edit that a restore lost would replace a newer value.
 *  `changed`: a conditional delete finds unseen changes.
 *  `revived`: a count would bring back a sum whose removal this node has not received.
 *  `recovered`: a restore of the bucket may have brought the lost edit back.
 *  `missed`: a removal that is meant for all values finds an unseen value.
 *  `replaced`: a conditional edit finds a map of which its writer saw nothing. */
export type Reason =
  | Doubt
  | Rewrite
  | "counted"
  | "misplaced"
  | "overtaken"
  | "changed"
  | "revived"
  | "recovered"
  | "missed"
  | "replaced"
  | ExpiryReason;

const DETAILS: Readonly<Record<Reason, string>> = {
  lost: "the record has changed, and no node can tell any more which of its values the writer saw. This can follow a move, a restore, a network partition or a lost response, or happen if the local store had not loaded or a pending edit hid the values: look at the record, and decide again",
  counted:
    "others have changed this counter since, and their counts can't be separated from those that the writer saw: look at the record, and decide again",
  settled:
    "a policy has resolved a conflict with a value that this edit replaces or removes, and that value would remain visible: look at the record, and decide again",
  restored:
    "a restore has brought back a value here, which this edit would leave: look at the record, and decide again",
  misplaced:
    "an upgrade has moved a value of this edit to a place that has another one, which its writer didn't mean to replace: look at the record, and decide again",
  overtaken:
    "this edit would replace or remove a value that was written after it, change its TTL, or count after a later reset: look at the record, and decide again",
  changed:
    "this record has changed or expired since, or a lost answer hides whether it has, and a delete with a condition takes only the record that its writer saw: look at the record, and decide again",
  missed:
    "this removal would leave a value that its writer has not seen, for example because the value had not reached the device, or somebody resolved a conflict there: look at the record, and decide again",
  replaced:
    "this record has none of the values that the writer saw, for example because it was deleted and recreated, or restored: look at the record, and decide again",
  recovered:
    "a restore of the bucket has written this record since, and may have brought this edit back, so it would be applied twice: look at the record, and decide again",
  revived:
    "this node has not yet learned that a counter of this edit was removed, and the edit would bring it back: send the edit again when the nodes reach each other",
  expiring:
    "the record has got an expiry time, or an earlier one, that the writer has not seen, and this edit would expire with it: look at the record, and decide again",
  shared:
    "others have changed this counter since, and the TTL of this edit would also expire their counts: look at the record, and decide again",
  "unseen-ttl":
    "the record has got an expiry time that the writer has not seen, and this edit would remove it: look at the record, and decide again",
  expired:
    "the record has expired before this edit arrived, so its TTL can't keep the record's other values: look at the record, and decide again",
  "not-here":
    "this edit removes or replaces values, or has a TTL, and the node that has what the writer saw is unreachable: send the edit again when that node is back",
};

export function refusalFor(reason: Reason): ProblemError {
  return new ProblemError(reason === "not-here" ? "seen-not-here" : "seen-lost", DETAILS[reason], { status: 409 });
}
