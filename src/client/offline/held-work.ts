// Decides which entries of lost work `again()` returns to the list, because sending them would destroy or bring back something.

import { onlyRemoves } from "../op.ts";
import type { Copy } from "./copy.ts";
import type { Edit, OwnOp, Part, Refusal, Told } from "./device.ts";
import { countRevived, isDelete } from "./own-ops.ts";
import { WAS_REMOVED } from "./replay-warnings.ts";

const DELETE_WAITS = "the other records of this edit must arrive first, or be dismissed";
const BEHIND_DELETE = "the delete before this edit must arrive first, or be dismissed";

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
  const why = { ...(refusal as Refusal), ...(copy.place.reviving?.includes(name) && { warning: WAS_REMOVED }) };
  const deleted = repeats?.find(isDelete)?.firstN;
  const isOfSameEdit = (one: OwnOp): boolean => one.firstN === deleted && !isDelete(one);
  if (deleted && [...copy.refused, ...copy.unsent].some((other) => other.repeats?.some(isOfSameEdit)))
    return { ...why, detail: DELETE_WAITS, holdsKey: true };
  const holdsThis = (other: Edit): unknown =>
    other.refusal?.holdsKey && other.atMs <= atMs && parts.some(({ key }) => key === other.parts[0]?.key);
  if (!deleted && copy.refused.some(holdsThis)) return { ...why, detail: BEHIND_DELETE };
  return why.warning
    ? { ...why, detail: `${why.warning}: decide again`, warning: undefined, holdsKey: Boolean(deleted) }
    : undefined;
}
