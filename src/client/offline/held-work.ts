// Decides which entries of lost work `again()` returns to the list, because sending them would destroy or bring back something.

import { type Op, onlyRemoves } from "../op.ts";
import { countAbsent } from "./apply.ts";
import type { Copy } from "./copy.ts";
import type { Edit, OwnOp, Part, Refusal, Told } from "./device.ts";
import { isDelete } from "./own-ops.ts";

const WAS_REMOVED = "others had removed what it writes";
const DELETE_WAITS = "the other records of this edit must arrive first, or be dismissed";
const BEHIND_DELETE = "the delete before this edit must arrive first, or be dismissed";

/** What others had removed is offered all the same, because their removal may be the accident for which the cluster was restored.
 *  @param known the record as it was told before the restore. Behind a cut, it lacks values that nobody has removed */
export function revivalOf(known: Told, run: readonly OwnOp[], detail: string): Pick<Refusal, "detail" | "revives"> {
  const revives = !known.lacks && run.some(({ op, isExpired }) => !isExpired && countRevived(known, op));
  return revives ? { detail: `${detail}; ${WAS_REMOVED}`, revives } : { detail };
}

/** Returns the names of the listed entries that would bring back what others have removed, in these records or in earlier ones. */
export function revivingAfter(copy: Copy, told: ReadonlyMap<string, Told>): string[] {
  const known = new Set(copy.place.reviving);
  const isRemoved = ({ key, ops }: Part): boolean =>
    told.has(key) &&
    // `again()` has a check of its own for the removals of this device.
    !copy.pending.get(key)?.some((own) => own.ops.some(onlyRemoves)) &&
    ops.some((op) => countRevived(told.get(key), op) > countRevived(copy.records.get(key), op));
  return copy.refused
    .filter(({ name, repeats, parts }) => repeats && (known.has(name) || parts.some(isRemoved)))
    .map(({ name }) => name);
}

/** Returns the refusal with which an entry returns to the list, if it does. A delete waits for the other records of its edit: it may be
 *  that of a published draft, which has the only copy of their values and files. Later work at its key waits with it. */
export function whyHeld(copy: Copy, { name, repeats, refusal, parts, atMs }: Edit): Refusal | undefined {
  const why = { ...(refusal as Refusal), revives: refusal?.revives || copy.place.reviving?.includes(name) };
  const deleted = repeats?.find(isDelete)?.firstN;
  const isOfSameEdit = (one: OwnOp): boolean => one.firstN === deleted && !isDelete(one);
  if (deleted && [...copy.refused, ...copy.unsent].some((other) => other.repeats?.some(isOfSameEdit)))
    return { ...why, detail: DELETE_WAITS, holdsKey: true };
  const holdsThis = (other: Edit): unknown =>
    other.refusal?.holdsKey && other.atMs <= atMs && parts.some(({ key }) => key === other.parts[0]?.key);
  if (!deleted && copy.refused.some(holdsThis)) return { ...why, detail: BEHIND_DELETE };
  return why.revives ? { ...why, detail: `${WAS_REMOVED}: decide again`, revives: false } : undefined;
}

/** Counts the fields and elements that the operation would bring into this record. Infinity if there is no record. */
function countRevived(record: Told | undefined, op: Op): number {
  if (onlyRemoves(op)) return 0;
  return record?.type ? countAbsent(record, op) : Infinity;
}
