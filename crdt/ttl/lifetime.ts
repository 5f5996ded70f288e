import { dotKey } from "../dot.ts";
import type { Add } from "../entry.ts";
import { INCARNATIONS_MAX, type Stamp, withExpiries, withIncarnations } from "../hlc.ts";
import { type Cell, EMPTY_ROW, idOf } from "../row.ts";
import type { ValueId } from "../value-id.ts";
import { incarnationsAfter, UNNAMED } from "./incarnation.ts";
import { NEVER } from "./phases.ts";

// How a value's stamp stores its lifetimes (ttl.ts). A lifetime is nearly always the record's incarnation
// (incarnation.ts), and a stamp then doesn't repeat the id. The two differ after a write of the whole record. Such a
// write has its own TTL, so it begins a lifetime. But the record stays the same for a device's `onlyIf`, so its
// incarnation continues. A document has no incarnation, so its edits always store their lifetimes.

export interface Lifetime {
  readonly id: ValueId;
  /** When a value expires in this lifetime (wall ms). */
  readonly endMs: number;
}

/** In a plan, the id of the lifetime that the write begins. */
export const NEW_LIFETIME: ValueId = -1;

/** True for a register at the key itself, as a PUT writes it. */
export function isWholeValue({ path, content }: Add): boolean {
  return path.length === 0 && content.kind === "register";
}

/** False for the cells that readers never see. */
export function isValue({ content: { kind } }: Add): boolean {
  return kind !== "expiry" && kind !== "tombstone";
}

/** A PUT's lifetime has the id of its value, so the PUT stores no id. */
export function lifetimeIdsOf(value: Cell): readonly ValueId[] {
  const { lifetimes, incarnations } = value.stamp;
  return lifetimes ?? incarnations ?? (isWholeValue(value) ? [idOf(value)] : UNNAMED);
}

/** A value's lifetimes, each with the expiry that the value's writer gave or saw. */
export function storedLifetimesOf(value: Cell): Lifetime[] {
  const { expiries = [] } = value.stamp;
  return lifetimeIdsOf(value).map((id, at) => ({ id, endMs: expiries[at] ?? expiries[0] ?? NEVER }));
}

/** When a client wrote the value (wall ms). A policy that writes a value again doesn't change that time. */
export function writtenMsOf({ content, stamp }: Cell): number {
  return ((content.kind === "register" && content.origin) || stamp).hlc.ms;
}

/** Each lifetime once, with its latest expiry, in the order of the ids. */
export function joinLifetimes(all: readonly Lifetime[]): Lifetime[] {
  const ends = new Map<ValueId, number>();
  for (const { id, endMs } of all) ends.set(id, Math.max(endMs, ends.get(id) ?? 0));
  return [...ends].map(([id, endMs]) => ({ id, endMs })).sort((a, b) => a.id - b.id);
}

/** Returns the stamp for values that have these lifetimes. The stamp must have its incarnations already. Of too many
 *  lifetimes, the values join those that end last.
 *  @param idOfWrite the id for `NEW_LIFETIME` */
export function withLifetimes(
  stamp: Stamp,
  adds: readonly Add[],
  all: readonly Lifetime[],
  idOfWrite: () => ValueId,
): Stamp {
  const lifetimes = all.length > INCARNATIONS_MAX ? joinLifetimes(endingLast(all)) : all;
  const [first] = lifetimes;
  if (!first || !adds.some(isValue)) return stamp;
  const ends = lifetimes.map(({ endMs }) => endMs);
  if (ends.some((endMs) => endMs !== first.endMs)) return withExpiries(stamp, idsOf(lifetimes), ends);
  const expiries = first.endMs === NEVER ? undefined : [first.endMs];
  if (first.id === NEW_LIFETIME && !stamp.incarnations && adds.filter(isValue).every(isWholeValue))
    return withExpiries(stamp, undefined, expiries);
  const ids = first.id === NEW_LIFETIME ? [idOfWrite()] : idsOf(lifetimes);
  const implied = stamp.incarnations ?? (adds.some(isWholeValue) ? [] : UNNAMED);
  const isImplied = ids.length === implied.length && ids.every((id, at) => id === implied[at]);
  return withExpiries(stamp, isImplied ? undefined : ids, expiries);
}

/** Returns the stamp for a value that stands for all these values, which may come from concurrent creations of their
 *  record. It has their incarnations, lifetimes and stored expiries. */
export function stampForAll(values: readonly Cell[], stamp: Stamp): Stamp {
  const cells = new Map(values.map((value) => [dotKey(value.dot), value]));
  const incarnations = incarnationsAfter({ ...EMPTY_ROW, cells }, () => 0);
  const inRecord = incarnations ? withIncarnations(stamp, incarnations) : stamp;
  // If no value stores a lifetime or an expiry, neither does the stamp that stands for them.
  if (values.every((value) => !value.stamp.lifetimes && !value.stamp.expiries)) return inRecord;
  return withLifetimes(inRecord, values, joinLifetimes(values.flatMap(storedLifetimesOf)), () => 0);
}

function idsOf(lifetimes: readonly Lifetime[]): ValueId[] {
  return lifetimes.map(({ id }) => id);
}

function endingLast(all: readonly Lifetime[]): Lifetime[] {
  return all.toSorted((a, b) => (a.endMs === b.endMs ? a.id - b.id : b.endMs - a.endMs)).slice(0, INCARNATIONS_MAX);
}
