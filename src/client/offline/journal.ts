import { placeOf } from "../places.ts";
import { dependentsOf } from "./dependent-edits.ts";
import type { Count, Edit, FeedRecord, Mark, NumberRange, Place, Refusal, Taken } from "./device.ts";
import { partsOf } from "./edit-index.ts";
import type { LocalStore } from "./local-store.ts";
import { idIn, rangesIn, rangesLeft } from "./names.ts";
import { BATCH_MARK, numberIn } from "./old-formats/batch-marks.ts";
import { type Item, itemsOf, withPart } from "./values.ts";

// The journal keeps the device's confirmed edits, and the marks say which of them a node has. An edit that a node is missing shows on top
// of its records during a network partition. After a restore or the loss of a disk, it is listed among the refused edits.

/** The size of the journal, as JSON. The oldest edits leave it first. */
export const JOURNAL_CHARS_MAX = 5_000_000;

export const RESTORED = { slug: "restored", detail: "the cluster was restored from a backup that lacks this edit" };
export const NODE_LOST = { slug: "outcome-unknown", detail: "the node that has taken this edit is lost" };
export const MAYBE_LOST = { slug: "outcome-unknown", detail: "the cluster has lost writes, and may lack this edit" };
const FORGOTTEN = { slug: "restored", detail: "nodes may lack work, and the device no longer has it" };
const WAS_REMOVED = "others had removed or replaced what it writes";
const WITHOUT_NAMES = "it acts on what shows now, and may undo later work";

/** The data of an event `edits`. */
export interface MarkEvent {
  readonly index: number;
  readonly has: readonly NumberRange[];
  readonly batches: readonly {
    readonly name: number;
    readonly edits: readonly { readonly id: number; readonly n: number; readonly counts?: Taken["counts"] }[];
  }[];
}

type Marks = Place["marks"];

function has(marks: Marks, index: number | string, n: number): boolean {
  return marks?.[index]?.has.some(([from, to]) => from < n && n <= to) ?? false;
}

/** Undefined if no mark of this device has ever listed the edit. */
export function isInMark({ sending, place }: LocalStore, { taken }: Edit, marks = place.marks): boolean | undefined {
  const places = taken?.at.filter(([device]) => device === sending.device);
  return places?.length ? places.some(([, index, n]) => has(marks, index, n)) : undefined;
}

/** Returns the keys of the confirmed edits that a node with these marks is missing. */
export function keysMissingFrom(store: LocalStore, marks: Marks): Set<string> {
  const missing = store.journal.all().filter((edit) => isInMark(store, edit, marks) === false);
  return new Set(missing.flatMap(({ parts }) => parts.map(({ key }) => key)));
}

/** @param isWhole the events come from a snapshot, so a mark without an event is empty */
export function marksAfter(before: Marks = {}, events: readonly MarkEvent[], isWhole: boolean): Record<string, Mark> {
  const marks = { ...before };
  if (isWhole) for (const [index, { upTo }] of Object.entries(marks)) marks[index] = { upTo, has: [], heard: [] };
  for (const { index, has, batches } of events) {
    const upTo = Math.max(marks[index]?.upTo ?? 0, has.at(-1)?.[1] ?? 0);
    marks[index] = { upTo, has, heard: batches.map(({ name }) => name) };
  }
  return marks;
}

/** Returns the edits about which the marks report something new. A listed edit that a node has after all joins the journal, and so does
 *  an edit that waits to be sent again. */
export function withNews(store: LocalStore, events: readonly MarkEvent[], marks: Marks): Edit[] {
  const changed = new Map<string, Edit>();
  const byId = new Map(store.queue.map((edit) => [edit.id, edit]));
  for (const { index, batches } of events)
    for (const { id, n, counts = [] } of batches.flatMap(({ edits }) => edits)) {
      const edit = byId.get(id) ?? store.journal.withId(id);
      if (!edit) continue;
      const taken = {
        at: distinct([...(edit.taken?.at ?? []), [store.sending.device, index, n] as const]),
        counts: edit.parts.map((_, at) => distinct<Count>([...(edit.taken?.counts[at] ?? []), ...(counts[at] ?? [])])),
      };
      byId.set(id, { ...edit, taken });
      if (JSON.stringify(taken) !== JSON.stringify(edit.taken)) changed.set(edit.name, { ...edit, taken });
    }
  for (const queued of store.queue) {
    const edit = changed.get(queued.name) ?? queued;
    const isIdle = edit.refusal || (edit.isAsked && edit.n > store.sentTo && edit.n < Infinity);
    if (isIdle && isInMark(store, edit, marks)) changed.set(edit.name, confirmed(edit));
  }
  return [...changed.values()];
}

function distinct<T>(all: readonly T[]): T[] {
  return [...new Map(all.map((item) => [JSON.stringify(item), item])).values()];
}

/** Returns an edit as the journal keeps it. It would be sent again only after a loss, when no token covers it. */
export function confirmed(edit: Edit): Edit {
  return { ...edit, isConfirmed: true, isAsked: true, isLost: false, refusal: undefined, seen: "", files: undefined };
}

/** What a snapshot reports after the cluster has lost writes, or the bucket has moved. */
export interface Loss {
  readonly why: Refusal;
  /** True after a move, when only an edit that a mark has listed can be known as lost. */
  readonly isMove?: boolean;
  readonly marks: Marks;
  /** From the events `mark` (old-formats/batch-marks.ts). */
  readonly batches: readonly string[];
  /** The number of the last edit that the feed has confirmed, including this snapshot. */
  readonly counted: number;
  /** The snapshot, if the bucket has several shards. Each of them may have lost other batches without names. */
  readonly sharded?: ReadonlyMap<string, FeedRecord> | undefined;
}

/** Returns the confirmed edits that the cluster has lost, and the waiting edits that depend on them. All have their refusal. */
export function lostEdits(store: LocalStore, { why, isMove, marks, batches, counted, sharded }: Loss): Edit[] {
  const lastBatch = Math.max(0, ...batches.map(numberIn).filter(Boolean));
  const hasChanged = ({ key }: { key: string }): unknown =>
    sharded && sharded.get(key)?.revision !== store.records.get(key)?.revision;
  const lost = store.journal.all().flatMap((edit): Edit[] => {
    const isThere = isInMark(store, edit, marks);
    if (isThere ?? (isMove || (!edit.taken && edit.n <= lastBatch && !edit.parts.some(hasChanged)))) return [];
    const warning = edit.taken ? (wasRemoved(store, edit) ? WAS_REMOVED : undefined) : WITHOUT_NAMES;
    const hasFile = edit.parts.some(({ ops }) => ops.some((op) => placeOf(op)[0].upload));
    const { slug, detail } = isThere === undefined && (edit.taken || edit.n <= lastBatch) ? MAYBE_LOST : why;
    const notes = [detail, warning, hasFile && "the device no longer has its file"].filter(Boolean);
    const id = edit.taken && edit.id;
    return [{ ...edit, id, isConfirmed: false, isLost: true, refusal: { slug, detail: notes.join("; "), warning } }];
  });
  const [, n] =
    Object.entries(store.place.dropped ?? {}).find(([index, last]) =>
      Number(index) === BATCH_MARK ? !isMove && last > lastBatch : !has(marks, index, last),
    ) ?? [];
  const { prefix: key = "", version } = store.options;
  const entry = { name: `dropped-${n}`, seen: "", counted: 0, atMs: store.device.nowMs(), version, repeats: [] };
  const forgotten = n ? [{ ...entry, n, parts: [{ key, ops: [] }], refusal: FORGOTTEN }] : [];
  // An edit that was sent waits, too, until the feed confirms it. The conversion lists a batch without names.
  const { sent } = store.sending.taken ?? store.sending;
  const waiting = store.queue.filter(
    ({ n, refusal }) => !refusal && n > counted && (sent?.isNamed || n > store.sentTo),
  );
  return [...lost, ...forgotten, ...dependentsOf(lost, waiting, why)];
}

/** True if the device has seen that others removed a value of this edit. */
function wasRemoved(store: LocalStore, edit: Edit): boolean {
  return partsOf(edit).some((part) => {
    const synced = store.synced(part.key);
    if (synced?.without?.includes(edit.id as number)) return false;
    const items = itemsOf(synced);
    const ranges = rangesIn(items.flatMap(({ names }) => names));
    const isStill = ({ names, path, element }: Item): boolean =>
      rangesIn(names).some((range) => rangesLeft(range, ranges).length === 0) ||
      // A count without a range went to a counter with bounds.
      (names.length === 1 && names[0]?.endsWith("#")) ||
      items.some(
        (item) =>
          item.element === element && `${item.path}` === `${path}` && item.names.some((name) => idIn(name) === edit.id),
      );
    return !withPart([], { ...part, onlyIf: undefined }, store.work(part.key)).every(isStill);
  });
}

/** Returns the edits that leave the journal, and `Place.dropped` after that.
 *  @param mustGo true for an edit whose values may no longer stay on the disk */
export function dropping(
  store: LocalStore,
  mustGo?: (edit: Edit) => unknown,
): { gone: Edit[]; dropped: Place["dropped"] } {
  const dropped = { ...store.place.dropped };
  let excess = store.journal.chars - JOURNAL_CHARS_MAX;
  const gone = (excess > 0 || mustGo ? store.journal.all() : []).filter((edit) => {
    if (excess <= 0 && !mustGo?.(edit)) return false;
    excess -= JSON.stringify(edit).length;
    const [, index, n] = edit.taken?.at.at(-1) ?? ["", BATCH_MARK, edit.n];
    dropped[index] = Math.max(dropped[index] ?? 0, n);
    return true;
  });
  return { gone, dropped };
}
