// What the author of an edit saw. A node needs this to merge the edit as if a region had written it at that time.

import { type Op, onlyRemoves, undoesTtl } from "../op.ts";
import { areAlong, isInside, isObject, memberOf, placeOf, removes, undoes } from "../places.ts";
import { plain, type Typed } from "../typed-values.ts";
import { countAbsent, fieldOf, hasBounds } from "./apply.ts";
import { aheadMsOf, type Copy, type Pending } from "./copy.ts";
import type { Edit, Part, Path, Refusal, Saw } from "./device.ts";
import { actsOnShown, whyHeld } from "./held-work.ts";
import { IS_BACK } from "./lost-work.ts";
import { missingDots } from "./missing-values.ts";
import { tabOf } from "./other-tabs.ts";
import { isIdleRemoval, workOn } from "./own-ops.ts";
import { undoesLacked } from "./own-writes.ts";

// Maps nest so deep, and nodes compare no deeper.
const DEPTH_MAX = 16;
const OVERTAKEN = { slug: "seen-lost", detail: "this device has written there since" };
const UNSEEN = { slug: "seen-lost", detail: "this device had not seen the record" };
const AWAY = { slug: "own-edit-away", detail: "the node that has this device's earlier edit is away" };

/** Returns what an edit with these parts stores beside them.
 *  @param old the refused edit that this one repeats */
export function sightOf(copy: Copy, parts: readonly Part[], old?: Edit): Omit<Edit, "n" | "parts"> {
  const { place, sending, device } = copy;
  const firstN = old?.firstN ?? old?.n;
  // A person who was told of the later work, and repeats the edit once more, has decided against it.
  const isOvertaken =
    firstN && old?.refusal?.detail !== OVERTAKEN.detail && parts.some((part) => undoesLater(copy, part, firstN));
  const name = device.newName();
  const made = {
    name,
    ...tabOf(copy, parts, name),
    atMs: device.nowMs(),
    clock: sending.clock,
    repeats: old?.repeats,
    firstN,
    ...(isOvertaken && { refusal: OVERTAKEN }),
  };
  const held = old && whyHeld(copy, old);
  if (held) return { ...made, ...firstSightOf(old), refusal: held };
  if (old && !actsOnShown(old)) {
    // Such as a person who had no rights then: the removal would succeed, and leave all that shows.
    const isUnseen = parts.some(({ key, ops }, at) => {
      const told = copy.records.get(key);
      return told && !told.own && old.saw?.[at]?.revision === null && ops.some(onlyRemoves);
    });
    return { ...(isUnseen && { refusal: UNSEEN }), ...made, ...firstSightOf(old) };
  }
  // An edit that waits may hide what the feed has told since. An edit of the same place has seen no more than that one.
  const hidden = parts.map(({ key, ops }) => {
    const waiting = copy.pending.get(key);
    const mayHide = ops.some(removes) && waiting?.[0]?.edit.seen !== place.token;
    return mayHide ? waiting?.find((earlier) => ops.some((op) => meets(earlier, op))) : undefined;
  });
  const [below] = hidden.flatMap((one) => one?.edit ?? []).sort((a, b) => a.n - b.n || 0);
  // The token covers a record that has expired by this clock, but the author didn't see it, and the clock may be wrong.
  const isBlind = parts.some(({ key, ops }) => ops.some(removes) && copy.hides(key));
  const { seen = place.token, counted } = isBlind ? { seen: "", counted: 0 } : { ...place, ...below };
  const saw = parts.map((part, at): Saw => {
    const changed = part.ops.map((op) => changedBy(copy, part, op));
    if (copy.hides(part.key)) return { revision: null, changed };
    // Such a removal is meant for the whole record, of which the device has only its own part. So it must not pass if there is more.
    if (!place.token && !copy.records.has(part.key))
      return { revision: null, sawMore: part.ops.some(onlyRemoves), changed };
    const told = copy.records.get(part.key);
    const now = told ? (told.revision ?? "") : null;
    const earlier = hidden[at];
    const then = earlier?.saw;
    const isCovered = !earlier || part.ops.every((op) => !removes(op) || meets(earlier, op, true));
    const sawMore =
      (earlier?.edit.seen ?? place.token) !== seen || then?.sawMore || (!isCovered && then?.revision !== now);
    const expires = expiresOf(copy, part);
    const unmodifiedSinceMs = old && unmodifiedSinceOf(copy, old);
    const newCounters = newCountersOf(copy, part);
    const revision = earlier ? then?.revision : now;
    return { revision, sawMore, removesAll: removesAll(copy, part), expires, unmodifiedSinceMs, newCounters, changed };
  });
  // No token covers such a value together with the rest of its record, so a node would confirm the edit and leave the value.
  // A TTL is a delete that takes effect later.
  const missing = parts.find(({ key, ops, ttl }) =>
    undoesLacked(copy.records.get(key), ttl ? [{ op: "delete" }] : ops),
  );
  // A batch without an answer is sent again. If another node takes it, too, no token covers what it writes there.
  return {
    ...made,
    seen,
    counted: Math.min(counted, sending.answered),
    saw,
    ...(missing && { refusal: { ...AWAY, key: missing.key } }),
  };
}

/** Returns the expiry time that a node must compare with that of its record. Undefined if the edit is meant for any. */
function expiresOf(copy: Copy, { key, ops, ttl, onlyIf }: Part): Saw["expires"] {
  const [told, waiting] = [copy.records.get(key), copy.pending.get(key)];
  // An edit that needs its record is meant to end with it. And a TTL is meant for values whose earlier end the author saw.
  const mayEnd = (ttl ? told?.until : onlyIf) || waiting?.some((part) => part.ttl);
  if (!mayEnd) return told?.expires ?? null;
  // But one that extends it must not begin it anew, and a delete with a condition must not take what others have extended.
  const isClaim = ops[0]?.op === "delete" && !waiting?.some((part) => part.ttl || part.ops.some(removes));
  return ttl || isClaim ? told?.expires : undefined;
}

function firstSightOf({ seen, counted, saw, atMs, clock }: Edit): Omit<Edit, "n" | "name" | "parts"> {
  return { seen, counted, saw, atMs, clock };
}

/** True if the part would undo what the device has done after the edit with this number: remove its values, or bring back what it has
 *  removed. Nodes take all of a device's own values for seen by its next edit. */
function undoesLater(copy: Copy, { key, ops, ttl }: Part, number: number): boolean {
  // What the device has forgotten may have been anywhere.
  if (Math.max(copy.lastTold(key)?.forgotten ?? 0, copy.place.forgotten ?? 0) > number) return true;
  return workOn(copy, key).some(
    ({ n, firstN = n, op: later, ttl: laterTtl }) =>
      firstN > number && (undoesTtl(ttl, laterTtl) || ops.some((op) => undoes(op, later) || undoes(later, op))),
  );
}

/** Lost work acts on what shows now, but its author never saw what was written after it. Returns undefined if the edit is meant for such
 *  values: the person was told of them. */
function unmodifiedSinceOf(copy: Copy, old: Edit): number | undefined {
  const { slug, detail } = old.refusal as Refusal;
  const isMeant = /seen-lost|own-edit-away/.test(slug) || detail === IS_BACK.detail;
  return isMeant ? undefined : old.atMs - aheadMsOf(copy.sending.clock);
}

/** True if the part removes values at a place where this operation does.
 *  @param isAll it has removed all that the operation would */
function meets({ ops }: Pending, op: Op, isAll = false): boolean {
  const [, path] = placeOf(op);
  const isMet = (earlier: Op): boolean => {
    const [{ op: name }, above] = placeOf(earlier);
    return removes(earlier) && areAlong(earlier, op) && !(isAll && (name === "remove" || above.length > path.length));
  };
  return removes(op) && ops.some(isMet);
}

/** An edit that only removes what doesn't show, or names such an element or field, is meant for values of which the program knows in another way.
 *  And whoever settles a conflict writes one of its values anew, which a removal of them all would miss. */
function removesAll(copy: Copy, { key, ops, ttl }: Part): boolean {
  if (missingDots(copy.records.get(key)).length > 0 && (ttl || ops.some(onlyRemoves))) return true;
  const hasConflict = (op: Op): unknown =>
    onlyRemoves(op) && copy.records.get(key)?.siblings?.some(({ path = [] }) => isInside(path, placeOf(op)[1]));
  const namesUnseen = (op: Op): unknown => placeOf(op)[0].op.startsWith("remove") && countAbsent(copy.typed(key), op);
  return ops.every((op) => isIdleRemoval(copy.typed(key), op)) || ops.some(hasConflict) || ops.some(namesUnseen);
}

function newCountersOf(copy: Copy, { key, ops }: Part): Path[] {
  return ops.flatMap((op) => {
    const [{ op: name }, path] = placeOf(op);
    if (!/crement|reset|take|give/.test(name)) return [];
    const counter = path.reduce<unknown>(fieldOf, copy.typed(key));
    return !counter || (hasBounds(counter as Typed) && workOn(copy, key).some((own) => undoes(own.op, op)))
      ? [path]
      : [];
  });
}

function changedBy(copy: Copy, { key }: Part, outer: Op): Path[] | undefined {
  const [{ value }, path] = placeOf(outer);
  if (value === undefined || copy.shown(key).error) return undefined;
  // Not the value that shows: the application may have changed that one in place.
  const record = copy.typed(key);
  const before = path.reduce(memberOf, record && plain(record, key));
  return before === undefined ? before : differences(before, value, []);
}

function differences(before: unknown, after: unknown, path: Path): Path[] {
  if (!isObject(before) || !isObject(after) || path.length === DEPTH_MAX)
    return JSON.stringify(before) === JSON.stringify(after) ? [] : [path];
  return Object.keys({ ...before, ...after }).flatMap((name) =>
    differences(memberOf(before, name), memberOf(after, name), [...path, name]),
  );
}
