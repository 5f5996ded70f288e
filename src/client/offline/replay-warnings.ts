// Replays lost work on the backup's record, and compares the result with the record that the device knew before the restore.

import { isInside, type Path, placeOf, removes, setsValue } from "../places.ts";
import type { Typed } from "../typed-values.ts";
import { appliedIfFits, countAt, typed } from "./apply.ts";
import type { OwnOp, Told } from "./device.ts";
import { countRevived, uploadOf } from "./own-ops.ts";

export const WAS_REMOVED = "others had removed what it writes";
const WAS_REPLACED = "others had replaced what it writes";
const OVERSHOOTS = "it would count beyond where its counter stood";
const WAS_SPARED = "it would remove a value that had outlasted it";
const LACKS_FILE = "the backup lacks a file that its record had";
const HAS_CHANGED = "others had changed its record after the backup";

/** Returns a function that says why one of the lost operations would undo what others had done, if it would. It is offered all the same,
 *  because that may be the accident for which the cluster was restored. */
export function warningsFor(
  known: Told,
  backup: Told | undefined,
  lost: readonly OwnOp[],
): (own: OwnOp, isWaiting?: boolean) => string | undefined {
  const before = backup?.type ? (backup as Typed) : undefined;
  const after = lost.reduce((now, { op }) => appliedIfFits(now, op), before);
  const siblings = backup?.siblings?.filter(
    ({ path = [] }) => !lost.some(({ op }) => removes(op) && isInside(path, placeOf(op)[1])),
  );
  const [stood, stays] = [valuesOf(known), valuesOf({ ...after, siblings })];
  const [back, missing] = [without(stays, stood), without(stood, stays)];
  // The backup's values that had outlasted the lost operations, as concurrent ones do.
  const spared = without(missing, without(missing, valuesOf(backup)));
  return ({ op, atMs, isExpired, wasRemoved, onlyIf, unconditionalN }, isWaiting) => {
    const [{ op: name }, place] = placeOf(op);
    const isHere = ([path]: Value): boolean => isInside(path, place);
    const sets = setsValue(op);
    const gapTo = (record: unknown): number => countAt(after, place) - countAt(record, place);
    // The counts would take their counter beyond where it stood, as when others have reset it.
    const overshoots = /crement|take|give/.test(name) && gapTo(known) * gapTo(backup) > 0;
    if (isExpired) return undefined;
    if (wasRemoved) return WAS_REMOVED;
    // Behind a cut, the record may lack the lost operations themselves. It never had those that wait.
    if (!known.lacks && !isWaiting) {
      // The operations that earlier releases have stored lack `wasRemoved`.
      if (countRevived(known, op)) return WAS_REMOVED;
      if (overshoots) return OVERSHOOTS;
      if (sets && back.some(isHere)) return WAS_REPLACED;
      if (removes(op) && spared.some(isHere)) return WAS_SPARED;
    }
    // Such as an approval. Nodes refuse the same waiting edits after a restore.
    if (!sets || !(onlyIf || unconditionalN)) return undefined;
    if (back.length + missing.length > 0) return HAS_CHANGED;
    return lost.some((one) => uploadOf(one) && one.atMs <= atMs) ? LACKS_FILE : undefined;
  };
}

type Value = readonly [Path, unknown];

function without(values: readonly Value[], others: readonly Value[]): Value[] {
  // Not `toJson`, which throws for a stored number beyond the range of a double.
  const texts = new Set(others.map((one) => JSON.stringify(one)));
  return values.filter((one) => !texts.has(JSON.stringify(one)));
}

/** Each value, sibling and element, with its place. */
function valuesOf(node: unknown, path: Path = []): Value[] {
  const { type, value, siblings = [] } = (path.length > 0 ? typed(node) : (node ?? {})) as Told;
  const shown =
    type === "map"
      ? Object.entries(value as object).flatMap(([field, one]) => valuesOf(one, [...path, field]))
      : (type === "set" ? (value as unknown[]) : type ? [value] : []).map((one) => [path, one] as const);
  return [...shown, ...siblings.map((one) => [one.path ?? [], one.value] as const)];
}
