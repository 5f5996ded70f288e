// Decides which entries of lost work `again()` returns to the list, because sending them would destroy or bring back something.

import { onlyRemoves } from "../op.ts";
import { removes } from "../places.ts";
import { appliedIfFits, countAbsent } from "./apply.ts";
import type { Copy } from "./copy.ts";
import type { Edit, OwnOp, Part, Refusal, Told } from "./device.ts";
import { countRevived, isDelete, isDormant, isIdleRemoval } from "./own-ops.ts";
import { WAS_REMOVED } from "./replay-warnings.ts";

const DELETE_WAITS = "the other records of this edit must arrive first, or be dismissed";
const BEHIND_DELETE = "the delete before this edit must arrive first, or be dismissed";
const WAS_MOVED = "upgrade has moved this edit to other values";
const WAS_CLAIMED = "a record that its edit deletes is gone already, as when a draft was published or discarded";

/** Returns the names of the listed entries that would bring back what others have removed, in these records or in earlier ones. */
export function revivingAfter(copy: Copy, told: ReadonlyMap<string, Told>): string[] {
  const known = new Set(copy.place.reviving);
  const isRemoved = ({ key, ops }: Part): boolean =>
    told.has(key) &&
    // `again()` has a check of its own for the removals of this device.
    !copy.pending.get(key)?.some((own) => own.ops.some(onlyRemoves)) &&
    ops.some((op) => countRevived(told.get(key), op) > countRevived(copy.records.get(key), op));
  return copy.refused
    .filter(
      ({ name, repeats, refusal, parts }) =>
        (repeats || refusal?.slug === "restored") && (known.has(name) || parts.some(isRemoved)),
    )
    .map(({ name }) => name);
}

/** After these refusals, the person decides on what shows now. */
export function actsOnShown({ repeats, refusal }: Edit): boolean {
  return Boolean(repeats) || /seen-lost|restored|own-edit-away/.test(refusal?.slug ?? "");
}

/** Returns the refusal with which an entry returns to the list, if it does. A delete waits for the other records of its edit: it may be
 *  that of a published draft, which has the only copy of their values and files. Later work at its key waits with it. */
export function whyHeld(copy: Copy, edit: Edit): Refusal | undefined {
  const { name, repeats, refusal, parts, atMs } = edit;
  const why = { ...(refusal as Refusal), ...(copy.place.reviving?.includes(name) && { warning: WAS_REMOVED }) };
  const deleted = repeats?.find(isDelete)?.firstN;
  const isOfSameEdit = (one: OwnOp): boolean => one.firstN === deleted && !isDelete(one);
  if (deleted && [...copy.refused, ...copy.unsent].some((other) => other.repeats?.some(isOfSameEdit)))
    return { ...why, detail: DELETE_WAITS, holdsKey: true };
  const holdsThis = (other: Edit): unknown =>
    other.refusal?.holdsKey && other.atMs <= atMs && parts.some(({ key }) => key === other.parts[0]?.key);
  if (!deleted && copy.refused.some(holdsThis)) return { ...why, detail: BEHIND_DELETE };
  // No node checks where such an edit was meant to go. A person who was told of a reason has decided.
  const isMoved = actsOnShown(edit) && meetsOtherValues(copy, edit);
  const isClaimed = !deleted && hasLostClaim(copy, edit);
  const isNews =
    why.warning ||
    (isMoved && !why.detail.includes("upgrade has moved")) ||
    (isClaimed && !why.detail.includes(WAS_CLAIMED));
  const reasons = [why.warning, isMoved && WAS_MOVED, isClaimed && WAS_CLAIMED].filter(Boolean).join("; ");
  return isNews
    ? { ...why, detail: `${reasons}: decide again`, warning: undefined, holdsKey: Boolean(deleted) }
    : undefined;
}

/** True if this work came with the delete of a record which the backup may have had, and which is gone. */
function hasLostClaim(copy: Copy, { repeats = [] }: Edit): boolean {
  const isOfThis = (one: OwnOp): boolean =>
    isDelete(one) && repeats.some(({ firstN }) => firstN && firstN === one.firstN);
  // A delete is not listed if its record was gone before the snapshot. It keeps its condition unless the record is lost work, too.
  return (
    copy.place.departed?.some(({ own }) => own?.some((one) => isOfThis(one) && isDormant(one) && one.onlyIf)) ||
    copy.refused.some((other) => other.repeats?.some(isOfThis) && !copy.typed((other.parts[0] as Part).key))
  );
}

/** True if `upgrade` has moved an operation of this edit to a value that shows, and that it would remove or replace. */
function meetsOtherValues(copy: Copy, { parts, saw }: Edit): boolean {
  return parts.some(({ key, ops }, at) => {
    let record = copy.typed(key);
    return ops.some((op, i) => {
      const isMet = onlyRemoves(op) ? !isIdleRemoval(record, op) : removes(op) && !countAbsent(record, op);
      record = appliedIfFits(record, op);
      return isMet && saw?.[at]?.changed[i] === null;
    });
  });
}
