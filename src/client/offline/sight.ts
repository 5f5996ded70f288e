import { COUNTER_OPS, type Op, onlyRemoves } from "../op.ts";
import { isObject, memberOf, type Path, placeOf, removes } from "../places.ts";
import { plain } from "../typed-values.ts";
import { hasBounds } from "./apply.ts";
import { dependentsOf, whileListed } from "./dependent-edits.ts";
import type { Edit, Part, Refusal, Saw } from "./device.ts";
import { type Pending, partsOf } from "./edit-index.ts";
import type { LocalStore } from "./local-store.ts";
import { rangesIn, rangesLeft, sawEdit } from "./names.ts";
import { digitsSeenBy } from "./seen-digits.ts";
import { type Item, itemsOf, meets, withPart } from "./values.ts";

// What the author of an edit saw. The edit stores this, so that it removes exactly those values however late it arrives.

// Maps nest so deep, and nodes compare no deeper.
const DEPTH_MAX = 16;
// Nodes take no more names for one record. A larger edit goes by the record's revision.
export const NAMES_MAX = 20_000;
// Ids that are closer than this come from one tab.
const IDS_NEAR = 2 ** 20;
// Nodes keep the removal of a lost value for this long.
const LASTING_MS = 30 * 86_400_000;
const OLD = "it is over 30 days old, and may bring back what was removed since";

type Sight = Omit<Edit, "n" | "parts">;

/** Returns what a new edit with these parts stores beside them. */
export function sightOf(store: LocalStore, parts: readonly Part[]): Sight {
  const id = store.newId();
  const { place, sending, device } = store;
  const made = {
    name: device.newName(),
    atMs: device.nowMs(),
    clock: sending.clock,
    losses: place.losses,
    seen: place.token,
    counted: Math.min(place.counted, sending.answered),
  };
  const saw = parts.map((part) => sawOf(store, part, id));
  const hasNames = ({ key }: Part): unknown =>
    (store.synced(key)?.names !== undefined || !store.synced(key)?.type) &&
    store.onTop(key).every(({ edit }) => edit.id);
  if ((place.home || !place.token) && parts.every(hasNames)) return { ...made, id, saw };
  // The local store is of an earlier release, and the edit is converted with it (old-formats/conversion.ts).
  return { ...made, saw: saw.map(({ names, shown, own, incarnations, ...rest }) => rest) };
}

/** Returns what a listed edit stores when it is sent again. It has a refusal if it must return to the list. */
export function sightAgain(store: LocalStore, old: Edit): Sight {
  const { n: _, parts, refusal, ...kept } = old;
  const { slug, detail, warning } = refusal as Refusal;
  const same = {
    ...kept,
    name: store.device.newName(),
    saw: old.saw && partsOf(old).map((part) => withNewOwnIds(store, part)),
  };
  const reason = warning ?? (old.isLost && store.device.nowMs() - old.atMs > LASTING_MS && OLD);
  if (reason) return { ...same, refusal: { ...refusal, slug, detail: `${reason}: decide again`, warning: "" } };
  const earlier = store.refused.filter(({ id }) => old.saw?.some((saw) => sawEdit(saw, id)));
  if (dependentsOf(earlier, [{ ...old, n: Number.MAX_VALUE }], { slug, detail }, whileListed).length > 0)
    return { ...same, refusal };
  // After these refusals, the user decides on what shows now.
  const usesCurrentValues = old.id
    ? /seen-lost|precondition/.test(slug)
    : old.isLost || old.repeats || /seen-lost|restored|own-edit-away/.test(slug);
  if (!old.id) return usesCurrentValues ? sightOf(store, parts) : same;
  const former = {
    formerIds: [...(old.formerIds ?? []), old.id],
    formerCounts: [...(old.formerCounts ?? []), ...(old.taken?.counts.flat().map(([, range]) => range) ?? [])],
  };
  if (!usesCurrentValues) return old.isAsked ? same : { ...withNewId(same, store.newId()), ...former };
  const now = { ...sightOf(store, parts), ...former };
  if (!old.isAsked || !now.id) return now;
  // What the old edit has named may still come back, and must stay removed. No one token covers all that the new edit names.
  const saw = now.saw?.map((part, at): Saw => {
    const then = old.saw?.[at];
    const names = part.names?.map((list, i) => [...(then?.names?.[i] ?? []), ...list]);
    return { ...part, names, own: [...(then?.own ?? []), ...(part.own ?? [])] };
  });
  return { ...now, seen: "", saw };
}

/** A later edit may have named the old id, although this edit had been refused. */
function withNewId(sight: Sight, id: number): Sight {
  return { ...sight, id, saw: sight.saw?.map((saw) => (saw.isNew ? { ...saw, incarnations: [id] } : saw)) };
}

/** The author may have seen edits that were refused, too, and have been sent again under new ids. */
function withNewOwnIds(store: LocalStore, { key, saw }: Pending): Saw {
  const own = [...(saw?.own ?? [])];
  const newIds = new Map<number, number>();
  const named = saw?.names?.flat() ?? [];
  const sawCount = ({ formerCounts = [] }: Edit): boolean =>
    rangesIn(formerCounts).some((range) => rangesLeft(range, rangesIn(named)).length === 0);
  for (const { edit } of store.work(key))
    for (const id of edit.formerIds ?? [])
      if (edit.id && (sawEdit(saw, id) || named.includes(`${id}`) || sawCount(edit))) {
        own.push([id, id], [edit.id, edit.id]);
        newIds.set(id, edit.id);
      }
  const renamed = (name: string): string => name.replace(/^\d+/, (id) => `${newIds.get(Number(id)) ?? id}`);
  return {
    ...(saw as Saw),
    own,
    names: saw?.names?.map((names) => names.map(renamed)),
    shown: saw?.shown?.map(renamed),
    incarnations: saw?.incarnations?.map((id) => newIds.get(id) ?? id),
  };
}

function sawOf(store: LocalStore, part: Part, id: number): Saw {
  const { key, ops, ttl, onlyIf } = part;
  const [synced, onTop, shown] = [store.synced(key), store.onTop(key), store.items(key)];
  // A waiting edit may hide a received value. If that edit is refused, this one must still remove the value.
  const received = ops.some((op) => !COUNTER_OPS.has(placeOf(op)[0].op)) ? [...itemsOf(synced), ...shown] : [];
  const names = ops.map((op) => namesOf([...received.filter(meets(op)), ...stocksAt(op, shown)]));
  const isNew = shown.length === 0;
  const incarnations = new Set([
    ...(synced?.incarnations ?? []),
    ...onTop.flatMap(({ saw }) => saw?.incarnations ?? []),
  ]);
  const isClaim = onlyIf && ops[0]?.op === "delete";
  // A TTL also applies to what others add to the record that showed, so it names that record.
  const records = isNew || isClaim ? [] : [...incarnations].map(String);
  const all = ttl || isClaim ? [...shown.flatMap(shownNames), ...records] : undefined;
  const fits = Math.max(names.flat().length, all?.length ?? 0) <= NAMES_MAX;
  return {
    revision: synced?.type ? (synced.revision ?? "") : null,
    expires: store.hides(key) ? undefined : expiresOf(store, part),
    isNew,
    changed: ops.map((op) => changedBy(store, part, op)),
    ...digitsSeenBy(store, part),
    unseen: unseenBy(part, shown),
    ...(fits && { names, shown: all }),
    own: ownIds(store, key),
    incarnations: isNew ? [id] : [...incarnations],
  };
}

/** A sale or a delivery names its counter with bounds, so that a node which only has an older one doesn't take it. */
function stocksAt(outer: Op, shown: readonly Item[]): Item[] {
  const [{ op }, path] = placeOf(outer);
  return COUNTER_OPS.has(op) ? shown.filter((item) => hasBounds(item.typed) && `${item.path}` === `${path}`) : [];
}

/** The names that an operation needs. `Saw.own` covers own values, but not the amount in an own counter with bounds. */
function namesOf(items: readonly Item[]): string[] {
  // The counters with bounds that one write created have the same id. Of two names of one counter, nodes take the later number.
  const withPath = ({ names, path, isOwn }: Item): readonly string[] =>
    names[0]?.includes("=") ? [`${names[0]}=${JSON.stringify(path)}`] : isOwn ? [] : names;
  return [...new Set(items.flatMap(withPath).reverse())].reverse();
}

/** A value that a policy has merged is not stored. An own count is named by its edit, until its ranges are known. */
function shownNames({ names, isOwn }: Item): readonly string[] {
  return isOwn || names.length === 1 ? names.slice(0, 1) : [];
}

function unseenBy(part: Part, shown: readonly Item[]): Saw["unseen"] {
  if (!part.ops.some(onlyRemoves)) return undefined;
  // What the edit itself writes counts as seen.
  const written = part.ops.filter((op) => !onlyRemoves(op));
  const known = [
    ...shown,
    ...withPart([], { key: part.key, ops: written, edit: {} as Edit, saw: undefined, counts: [] }, []),
  ];
  return part.ops.map((op) => {
    const [{ elements }, met] = [placeOf(op)[0], known.filter(meets(op))];
    if (!onlyRemoves(op) || !elements) return onlyRemoves(op) && met.length === 0;
    const there = new Set(met.map(({ element }) => element));
    const missing = (elements as unknown[]).filter((element) => !there.has(JSON.stringify(element)));
    return missing.length > 0 && missing;
  });
}

/** A tab gives its edits consecutive ids, so one range normally covers all that show on top of a record. */
function ownIds(store: LocalStore, key: string): [number, number][] {
  const ranges: [number, number][] = [];
  const listed = store.refused;
  const ids = store.onTop(key).map(({ edit }) => edit.id ?? 0);
  for (const id of ids.sort((a, b) => a - b)) {
    const last = ranges.at(-1);
    const isNext =
      last && id - last[1] < IDS_NEAR && !listed.some(({ id: other = 0 }) => last[1] < other && other < id);
    if (isNext) last[1] = id;
    else ranges.push([id, id]);
  }
  return ranges;
}

/** Returns the expiry time that a node must compare with that of its record. Undefined if the edit is meant for any. */
function expiresOf(store: LocalStore, { key, ops, ttl, onlyIf }: Part): Saw["expires"] {
  const [synced, waiting] = [store.records.get(key), store.pending.get(key)];
  // An edit that needs its record is meant to expire with it. A TTL is meant for values whose earlier expiry time the author saw.
  const mayEnd = (ttl ? synced?.until : onlyIf) || waiting?.some((part) => part.ttl);
  if (!mayEnd) return synced?.expires ?? null;
  // But one that extends it must not create it again, and a delete with a condition must not take what others have extended.
  const isClaim = ops[0]?.op === "delete" && !waiting?.some((part) => part.ttl || part.ops.some(removes));
  return ttl || isClaim ? synced?.expires : undefined;
}

function changedBy(store: LocalStore, { key }: Part, outer: Op): Path[] | undefined {
  const [{ value }, path] = placeOf(outer);
  if (value === undefined || store.shown(key).error) return undefined;
  // Not the value that shows: the application may have changed that one in place.
  const record = store.typed(key);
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
