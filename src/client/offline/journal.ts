import type { Copy } from "./copy.ts";
import type { Count, Edit, Mark, NumberRange, Place, Taken } from "./device.ts";

// The journal keeps the device's confirmed edits, and the marks say which of them a node has. An edit that a node is missing shows on top
// of its records during a network partition. After a restore or the loss of a disk, it is listed among the refused edits.

/** The size of the journal, as JSON. The oldest edits leave it first. */
const JOURNAL_CHARS_MAX = 5_000_000;
/** Stands for the marks of batches without names, in `Place.dropped`. */
export const LEGACY_MARK = -1;

/** The data of an event `edits`. */
export interface MarkEvent {
  readonly index: number;
  readonly has: readonly NumberRange[];
  readonly batches: readonly {
    readonly name: number;
    readonly edits: readonly { readonly id: number; readonly n: number; readonly counts?: Taken["counts"] }[];
  }[];
}

export type Marks = Place["marks"];

export function isMarked(marks: Marks, index: number | string, n: number): boolean {
  return marks?.[index]?.has.some(([from, to]) => from < n && n <= to) ?? false;
}

/** Undefined if no mark of this device has ever listed the edit. */
export function isInMark({ sending, place }: Copy, { taken }: Edit, marks = place.marks): boolean | undefined {
  const places = taken?.at.filter(([device]) => device === sending.device);
  return places?.length ? places.some(([, index, n]) => isMarked(marks, index, n)) : undefined;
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

/** Returns the edits about which the marks have said something new. A listed edit that a node has after all joins the journal, and so does
 *  an edit that waits to be sent again. */
export function withNews(copy: Copy, events: readonly MarkEvent[], marks: Marks): Edit[] {
  const changed = new Map<string, Edit>();
  const byId = new Map(copy.queue.map((edit) => [edit.id, edit]));
  for (const { index, batches } of events)
    for (const { id, n, counts = [] } of batches.flatMap(({ edits }) => edits)) {
      const edit = byId.get(id) ?? copy.journal.withId(id);
      if (!edit) continue;
      const taken = {
        at: distinct([...(edit.taken?.at ?? []), [copy.sending.device, index, n] as const]),
        counts: edit.parts.map((_, at) => distinct<Count>([...(edit.taken?.counts[at] ?? []), ...(counts[at] ?? [])])),
      };
      byId.set(id, { ...edit, taken });
      if (JSON.stringify(taken) !== JSON.stringify(edit.taken)) changed.set(edit.name, { ...edit, taken });
    }
  for (const queued of copy.queue) {
    const edit = changed.get(queued.name) ?? queued;
    const isIdle = edit.refusal || (edit.isAsked && edit.n > copy.sentTo && edit.n < Infinity);
    if (isIdle && isInMark(copy, edit, marks)) changed.set(edit.name, confirmed(edit));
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

/** Returns the edits that leave the journal, and `Place.dropped` after that.
 *  @param mustGo true for an edit whose values may no longer stay on the disk */
export function dropping(copy: Copy, mustGo?: (edit: Edit) => unknown): { gone: Edit[]; dropped: Place["dropped"] } {
  const dropped = { ...copy.place.dropped };
  let excess = copy.journal.chars - JOURNAL_CHARS_MAX;
  const gone = (excess > 0 || mustGo ? copy.journal.all() : []).filter((edit) => {
    if (excess <= 0 && !mustGo?.(edit)) return false;
    excess -= JSON.stringify(edit).length;
    const [, index, n] = edit.taken?.at.at(-1) ?? ["", LEGACY_MARK, edit.n];
    dropped[index] = Math.max(dropped[index] ?? 0, n);
    return true;
  });
  return { gone, dropped };
}
