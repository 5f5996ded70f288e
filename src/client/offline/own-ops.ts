// What a device remembers of its confirmed operations. It shows them behind a cut (own-writes.ts), and offers them after a restore
// (lost-work.ts).

import { type Op, onlyRemoves } from "../op.ts";
import { isInside, placeOf, removes } from "../places.ts";
import type { Typed } from "../typed-values.ts";
import { appliedIfFits, countAbsent } from "./apply.ts";
import type { Copy } from "./copy.ts";
import type { BatchDot, Edit, OwnOp, Place, Told } from "./device.ts";
import { dotOf, exists, isAmong, withoutRepeated } from "./own-writes.ts";

/** The operations that a device remembers of each record, and of all records that have left the copy. Those that a later one has replaced
 *  don't count. */
export const OWN_MAX = 200;

export const isDelete = ({ op }: OwnOp): boolean => op.op === "delete";

export const uploadOf = ({ op }: OwnOp): unknown => placeOf(op)[0].upload;

/** A removal from before a restore, of something that the backup lacks. It is offered only if another device brings that back. */
export const isDormant = ({ n }: OwnOp): boolean => n === Infinity;

/** True for a removal that finds nothing to remove in this record. */
export function isIdleRemoval(record: Partial<Typed> | undefined, op: Op): boolean {
  const after = appliedIfFits(record as Typed, op);
  return onlyRemoves(op) && JSON.stringify(after?.value) === JSON.stringify(record?.value);
}

/** Counts the fields and elements that the operation would bring into this record. Infinity if there is no record. */
export function countRevived(record: Told | undefined, op: Op): number {
  if (onlyRemoves(op)) return 0;
  return record?.type ? countAbsent(record, op) : Infinity;
}

/** Marks the operations whose values this record lacks: a later write at their place would hide that they were removed. */
function withRemovals(record: Told): Told {
  const { own, lacks } = record;
  if (!own || lacks) return record;
  return { ...record, own: own.map((one) => (countRevived(record, one.op) ? { ...one, wasRemoved: true } : one)) };
}

/** What is left of a device's work on a record that has expired. The work must not bring the record back, nor end a new one at its key. But if the
 *  device has set the TTL, it has deleted the record by that. */
export function afterExpiry(own: readonly OwnOp[]): OwnOp[] {
  const last = own.find(({ ttl }) => ttl) ?? own.find(isDelete);
  return last
    ? [{ ...last, op: { op: "delete" }, ttl: undefined }]
    : own.map((one) => ({ ...one, dot: undefined, isExpired: true }));
}

/** Notes in each record that the feed tells what this device has done to it. Returns these notes for records that have left the copy.
 *  @param mayLackRights the person may have lost the right to read these records, so no value of theirs may stay on the disk */
export function noteOwn(
  copy: Copy,
  told: Map<string, Told>,
  confirmed: readonly Edit[],
  dots: readonly BatchDot[],
  mayLackRights: boolean,
): Pick<Place, "departed" | "forgotten"> {
  const departed = new Map(copy.place.departed?.map((record) => [record.key, record]));
  const before = (key: string): Told => copy.records.get(key) ?? departed.get(key) ?? { key };
  for (const [key, record] of told) {
    const { own, forgotten, expires } = before(key);
    const hasExpired = copy.hides(key) || (expires && !record.type);
    if (own)
      told.set(key, {
        ...record,
        own: record.own ?? (hasExpired ? afterExpiry(own) : withoutRepeated(own, dots)),
        forgotten,
      });
  }
  for (const { n, firstN = n, atMs, parts, refusal, saw, repeats, version, tab } of confirmed)
    for (const { key, ops, ttl: given, onlyIf } of saw ? parts : []) {
      const record = told.get(key) ?? before(key);
      // An edit that was in doubt may be confirmed after later ones, and must not be replayed on top of them.
      const later = (record.own ?? []).filter((one) => refusal && one.n > n);
      let own = (record.own ?? []).filter((one) => !later.includes(one));
      const last = own.at(-1);
      const unconditionalN = onlyIf && (last?.onlyIf ? last.unconditionalN : last?.n);
      const dot = dotOf(n, dots);
      // A removal that has left no record has given none a TTL.
      const ttl = record.type || !ops.every(onlyRemoves) ? given : undefined;
      const isWatched = (op: Op): boolean => firstN <= (copy.place.lastBeforeLoss ?? 0) && isIdleRemoval(record, op);
      for (const [at, op] of ops.entries())
        own = [
          ...outlasting(own, op, ttl, record.lacks),
          {
            ...repeats?.[at],
            isExpired: undefined,
            wasRemoved: undefined,
            isWatched: (repeats?.[at]?.isWatched !== false && isWatched(op)) || undefined,
            n: isWatched(op) && isIdleRemoval(before(key), op) ? Infinity : n,
            firstN,
            dot,
            atMs,
            op,
            ttl,
            onlyIf,
            unconditionalN,
            version,
            tab,
          },
        ];
      own.push(...later);
      // A delete comes first and stays: without it, the later operations would count on top of the deleted record.
      const cut = own.splice(Number(own.some(isDelete)), own.length - OWN_MAX);
      told.set(key, { ...record, own, forgotten: cut.at(-1)?.n ?? record.forgotten });
    }
  for (const record of [...told.values()].map(withRemovals)) {
    const { key, own } = record;
    told.set(key, record);
    departed.delete(key);
    if (!exists(record) && own?.length) departed.set(key, { key, own });
  }
  // Once a refused edit says that this work is lost, no later restore has to.
  let forgotten = copy.queue.some(isForgottenWork) ? undefined : copy.place.forgotten;
  let room = OWN_MAX;
  const kept = [...departed.values()].reverse().filter(({ own = [] }) => {
    if (!mayLackRights || own.every(isDelete)) {
      room -= own.length;
      if (room >= 0) return true;
    }
    forgotten = Math.max(forgotten ?? 0, ...own.filter((one) => !isDormant(one)).map(({ n }) => n));
    return false;
  });
  return { departed: kept.reverse(), forgotten };
}

export type Work = Pick<OwnOp, "n" | "firstN" | "op" | "ttl" | "tab">;

/** The confirmed and the waiting operations of this device on a record. */
export function workOn(copy: Copy, key: string): Work[] {
  const waiting = copy.pending.get(key)?.flatMap(({ edit, ops, ttl }) => ops.map((op) => ({ ...edit, op, ttl }))) ?? [];
  return [...(copy.lastTold(key)?.own ?? []), ...waiting];
}

/** True for the refused edit that stands for lost work whose operations the device no longer has. */
export function isForgottenWork({ repeats }: Edit): boolean {
  return repeats?.length === 0;
}

/** Returns what still has an effect of these operations after a later one. A TTL lasts until the next one, or until the whole record is
 *  replaced or deleted.
 *  @param lacks the batches behind a cut. Their adds stay beside a later add of the same element, and a removal here would miss them */
function outlasting(own: readonly OwnOp[], later: Op, ttl: string | undefined, lacks: Told["lacks"]): OwnOp[] {
  const [{ op: name, elements }, above] = placeOf(later);
  const rest = (op: Op): Op[] => {
    if (op.op === "update") return rest((op.ops as [Op])[0]).map((inside) => ({ ...op, ops: [inside] }));
    const left = (op.elements as unknown[] | undefined)?.filter((one) => !(elements as unknown[]).includes(one));
    return left?.length === 0 ? [] : [{ ...op, elements: left }];
  };
  return own.flatMap((one) => {
    if (isAmong(lacks, one.dot) && !removes(one.op) && !removes(later)) return one;
    const [, path] = placeOf(one.op);
    if ((one.ttl && !ttl && !/assign|delete/.test(later.op)) || !isInside(path, above)) return one;
    if (elements) return rest(one.op).map((op) => ({ ...one, op }));
    // A drop or a delete has also taken the values of other types, which only another one does.
    const replacing = /Field|delete/.test(placeOf(one.op)[0].op)
      ? /Field|delete/
      : /assign|Field|clear|able|reset|delete/;
    return replacing.test(name) ? [] : one;
  });
}
