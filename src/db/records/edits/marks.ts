import { decodeElement, encodeElement, idOfBytes, type Op, type Row, type ValueId } from "../../../../crdt/index.ts";
import type { EditCount, EditsOfDevice, KnownMark, NumberRange } from "./types.ts";

// A device's mark says exactly which of its edits a shard has. It is a hidden record, and is written in the same transaction as the edits.
// So it replicates, moves and is backed up together with them. Each batch adds an element to a set, and removes the elements that the
// device has read. Batches that two nodes accept concurrently therefore don't conflict.

/** An edit that a shard has taken. `counts` has one list for each of the edit's items. */
export interface TakenEdit {
  readonly id: ValueId;
  readonly n: number;
  readonly counts?: readonly (readonly EditCount[])[] | undefined;
}

interface Element {
  /** All numbers of the mark after this batch. A number of an edit that went to another shard, or was refused, may be among them. */
  readonly has: readonly NumberRange[];
  readonly edits: readonly TakenEdit[];
}

export interface Mark {
  readonly has: readonly NumberRange[];
  /** The batches that the device may not have read yet, the oldest first. */
  readonly batches: readonly (Pick<Element, "edits"> & { readonly name: number; readonly element: Uint8Array })[];
}

/** Each lost or doubtful edit may leave a gap. Beyond this many ranges, the oldest gap is closed. */
export const RANGES_MAX = 1_024;
/** A device reads each batch before it sends the next one, so only retries at several nodes leave more than one. */
export const BATCHES_MAX = 16;

const EDITS = "edits/";

/** The key prefix of these marks, beside the marks of batches without names (db/changes/old-formats/).
 *  @param marks the key prefix of all marks of one device */
export function editMarksOf(marks: string): string {
  return marks + EDITS;
}

export function readMark({ cells }: Row): Mark {
  const elements = [...cells.values()].flatMap(({ content }) => {
    if (content.kind !== "element") return [];
    const { element } = content;
    return { ...(JSON.parse(String(decodeElement(element))) as Element), name: idOfBytes(element), element };
  });
  const lastOf = ({ edits }: Element): number => edits.at(-1)?.n ?? 0;
  return { has: united(elements.flatMap(({ has }) => has)), batches: elements.sort((a, b) => lastOf(a) - lastOf(b)) };
}

export function hasNumber({ has }: Pick<Mark, "has">, n: number): boolean {
  return has.some(([from, to]) => from < n && n <= to);
}

/** True if the mark has all that the device has read in it. */
export function reaches({ has }: Mark, known: KnownMark | undefined): boolean {
  return (known?.has ?? []).every(([from, to]) => has.some((range) => range[0] <= from && to <= range[1]));
}

/** The operations that add a batch to the mark. */
export function markOps(mark: Mark, edits: readonly TakenEdit[], device: EditsOfDevice, index: number): Op[] {
  const { upTo = 0, heard = [] } = device.marks[index] ?? {};
  const numbers = edits.map(({ n }) => n);
  const from = Math.min(Math.max(upTo, device.inDoubt ?? 0), Math.min(...numbers) - 1);
  const has = united([...mark.has, [from, Math.max(...numbers)]]);
  const [first, second] = has;
  if (has.length > RANGES_MAX && first && second) has.splice(0, 2, [first[0], second[1]]);
  const old = mark.batches.filter(({ name }, at) => heard.includes(name) || at <= mark.batches.length - BATCHES_MAX);
  return [
    { path: [], slot: { op: "remove", elements: old.map(({ element }) => element) } },
    { path: [], slot: { op: "add", elements: [encodeElement(JSON.stringify({ has, edits } satisfies Element))] } },
  ];
}

function united(ranges: readonly NumberRange[]): NumberRange[] {
  const all: [number, number][] = [];
  for (const [from, to] of ranges.toSorted(([a], [b]) => a - b)) {
    const last = all.at(-1);
    if (last && from <= last[1]) last[1] = Math.max(last[1], to);
    else all.push([from, to]);
  }
  return all;
}
