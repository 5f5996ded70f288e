// Decides which entries of lost work `again()` returns to the list, because sending them would destroy or bring back something.

import { type Op, onlyRemoves } from "../op.ts";
import { isInside, type Path, placeOf, removes } from "../places.ts";
import type { Typed } from "../typed-values.ts";
import { appliedIfFits, countAbsent, typed } from "./apply.ts";
import type { Copy } from "./copy.ts";
import type { Edit, OwnOp, Part, Refusal, Told } from "./device.ts";
import { isDelete } from "./own-ops.ts";

const WAS_REMOVED = "others had removed what it writes";
const WAS_SPARED = "it would remove a value that had outlasted it";
const IS_OLDER = "the backup has an older state of its record";
const DELETE_WAITS = "the other records of this edit must arrive first, or be dismissed";
const BEHIND_DELETE = "the delete before this edit must arrive first, or be dismissed";

/** Returns the refusal of a new entry, with a warning if it would undo what others had done. It is offered all the same, because that may be the
 *  accident for which the cluster was restored.
 *  @param known the record as it was told before the restore. Behind a cut, it lacks values that nobody has removed */
export function withWarning(
  why: Refusal,
  run: readonly OwnOp[],
  known: Told,
  { spared, isOlder }: BackupDiff,
): Refusal {
  const revives = ({ op, isExpired }: OwnOp): unknown => !isExpired && countRevived(known, op);
  const destroys = ({ op }: OwnOp): boolean => removes(op) && spared.some((path) => isInside(path, placeOf(op)[1]));
  // Such as an approval. Nodes refuse the same waiting edits after a restore.
  const mayMisjudge = ({ op, onlyIf }: OwnOp): unknown => isOlder && onlyIf && /assign|enable/.test(placeOf(op)[0].op);
  const warning =
    (!known.lacks && run.some(revives) && WAS_REMOVED) ||
    (run.some(destroys) && WAS_SPARED) ||
    (run.some(mayMisjudge) && IS_OLDER);
  return warning ? { ...why, detail: `${why.detail}; ${warning}`, warning } : why;
}

/** How the backup's record, with the lost operations on top, differs from the record that the device knew. */
interface BackupDiff {
  /** The places of values that had outlasted the lost operations, as concurrent ones do, and that wouldn't show after their repetition. */
  readonly spared: readonly Path[];
  /** It has values that others had replaced or removed. */
  readonly isOlder: boolean;
}

export function diffBackup(known: Told, backup: Told | undefined, lost: readonly OwnOp[]): BackupDiff {
  const after = lost.reduce<Typed | undefined>((now, { op }) => appliedIfFits(now, op), backup as Typed);
  // Not `toJson`, which throws for a stored number beyond the range of a double.
  const textOf = (one: unknown): string => JSON.stringify(one);
  const textsOf = (record: unknown): Set<string> => new Set(valuesOf(record).map(textOf));
  const [stood, stays] = [textsOf(known), textsOf(after)];
  const onlyIn = (these: Set<string>, others: Set<string>): Path[] =>
    valuesOf(backup)
      .filter((one) => these.has(textOf(one)) && !others.has(textOf(one)))
      .map(([path]) => path);
  // A record from behind a cut may still have values that the lost operations have removed.
  return { spared: known.lacks ? [] : onlyIn(stood, stays), isOlder: onlyIn(stays, stood).length > 0 };
}

/** Each value, sibling and element, with its place. */
function valuesOf(node: unknown, path: Path = []): (readonly [Path, unknown])[] {
  const { type, value, siblings = [] } = (path.length > 0 ? typed(node) : (node ?? {})) as Told;
  const shown =
    type === "map"
      ? Object.entries(value as object).flatMap(([field, one]) => valuesOf(one, [...path, field]))
      : (type === "set" ? (value as unknown[]) : type ? [value] : []).map((one) => [path, one] as const);
  return [...shown, ...siblings.map((one) => [one.path ?? [], one.value] as const)];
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

/** Counts the fields and elements that the operation would bring into this record. Infinity if there is no record. */
function countRevived(record: Told | undefined, op: Op): number {
  if (onlyRemoves(op)) return 0;
  return record?.type ? countAbsent(record, op) : Infinity;
}
