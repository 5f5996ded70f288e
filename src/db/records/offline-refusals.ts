import { ProblemError } from "../../core/kernel/problem-error.ts";
import type { ExpiryReason } from "./offline-expiry.ts";
import type { Rewrite } from "./rewritten-values.ts";
import type { Doubt } from "./seen.ts";

// What a device is told about an edit that would not have its meant effect.

/** Why a removal might miss something. `counted`: a node keeps one sum for all its clients, and has added to the one that was seen.
 *  `misplaced`: a value that was written for another place would replace one that its writer didn't mean.
 *  `overtaken`: work that a restore has lost would replace a newer value. `changed`: a delete with a condition meets unseen changes.
 *  `revived`: a count would bring back a sum whose removal this node lacks. `recovered`: a restore of the bucket may have brought lost
 *  work back. `missed`: a removal that is meant for all values meets an unseen one.
 *  `replaced`: an edit with a condition meets a map of which its writer saw nothing. */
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
  lost: "the record has changed, and no node can tell any more which of its values the writer saw, as after a move, a restore, a cut or a lost answer, if its copy had not loaded, or if an edit that waited hid them: look at the record, and decide again",
  counted:
    "others have counted here since, and their counts can't be told from those that the writer saw: look at the record, and decide again",
  settled:
    "a policy has settled a conflict with a value that this edit replaces or removes, and that value would still show: look at the record, and decide again",
  restored:
    "a restore has brought back a value here, which this edit would leave: look at the record, and decide again",
  misplaced:
    "an upgrade has moved a value of this edit to a place that has another one, which its writer didn't mean to replace: look at the record, and decide again",
  overtaken:
    "this edit would replace or remove a value that was written after it, change its TTL, or count after a later reset: look at the record, and decide again",
  changed:
    "this record has changed or expired since, or a lost answer hides whether it has, and a delete with a condition takes only the record that its writer saw: look at the record, and decide again",
  missed:
    "this removal would leave a value that its writer has not seen, as when it had not reached the device, or somebody has settled a conflict there: look at the record, and decide again",
  replaced:
    "this record has none of the values that the writer saw, as when it was deleted and created anew, or restored: look at the record, and decide again",
  recovered:
    "a restore of the bucket has written this record since, and may have brought this work back, which would then count twice: look at the record, and decide again",
  revived:
    "this node has not heard that a counter of this edit was removed, and the edit would bring it back: send the edit again when the nodes reach each other",
  expiring:
    "the record has got an expiry time, or an earlier one, that the writer has not seen, and this edit would expire with it: look at the record, and decide again",
  shared:
    "others have counted here since, and the TTL of this edit would end their counts, too: look at the record, and decide again",
  "unseen-ttl":
    "the record has got an expiry time that the writer has not seen, and this edit would remove it: look at the record, and decide again",
  expired:
    "the record has expired before this edit arrived, so its TTL can't keep the record's other values: look at the record, and decide again",
  "not-here":
    "this edit removes or replaces values, or has a TTL, and the node that has what the writer saw is away: send the edit again when that node is back",
};

export function refusalFor(reason: Reason): ProblemError {
  return new ProblemError(reason === "not-here" ? "seen-not-here" : "seen-lost", DETAILS[reason], { status: 409 });
}
