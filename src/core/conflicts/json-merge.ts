import type { Cell, Content, Dot } from "../../../crdt/index.ts";
import { compareDots, MAX_DEPTH } from "../../../crdt/index.ts";
import { jsonOf, membersOf, objectOf } from "./json-text.ts";
import { contentOf, latest } from "./orderings.ts";

// A three-way merge of JSON objects that doesn't need their common ancestor. Each value records which write set each of its fields, and
// which writes its author had seen (crdt/field-provenance.ts). One side's field loses if another side had seen it and has a different
// value. So the merge depends only on the siblings.

export interface Merged {
  readonly json: string;
  /** Fields that several writers changed concurrently. The latest value wins these fields. At most CONTESTED_MAX. */
  readonly contested: readonly (readonly string[])[];
}

/** Above this many values, or this total length, nothing is merged: the latest value wins. */
const SIDES_MAX = 16;
const CHARS_MAX = 2 ** 21;
export const CONTESTED_MAX = 100;

/** Returns null if not all values are JSON, or if they are too many or too long.
 *  @param preferred wins the contested fields that it has changed, in place of the latest value */
export function mergeJson(cells: readonly Cell[], preferred?: Cell): Merged | null {
  if (cells.length > SIDES_MAX) return null;
  const sides: Side[] = [];
  let chars = 0;
  for (const cell of cells) {
    const text = jsonOf(contentOf(cell));
    if (text === null) return null;
    chars += text.length;
    const isPreferred = cell === preferred;
    sides.push({ cell, isPreferred, text, writes: fieldWritesOf(cell), above: [], knows: knownTo(cell) });
  }
  if (chars > CHARS_MAX) return null;
  const contested: (readonly string[])[] = [];
  const json = mergeAt([], sides, contested);
  return json === undefined ? null : { json, contested };
}

/** One sibling's view of a field. */
interface Side {
  readonly cell: Cell;
  readonly isPreferred: boolean;
  /** Undefined if the sibling doesn't have the field. */
  readonly text: string | undefined;
  readonly writes: FieldWrites | undefined;
  /** The writes that set the enclosing objects. */
  readonly above: readonly Dot[];
  readonly knows: ReadonlyMap<string, number>;
}

/** The writes that set a field, and those that set its nested fields. */
interface FieldWrites {
  readonly set: Dot[];
  readonly inside: Map<string, FieldWrites>;
}

function fieldWritesOf({ dot, content }: Cell): FieldWrites {
  const root: FieldWrites = { set: [], inside: new Map() };
  const trace = content.kind === "register" ? content.trace : undefined;
  for (const step of [{ dot, paths: trace?.own ?? [[]] }, ...(trace?.before ?? [])])
    for (const path of step.paths) {
      let writes = root;
      for (const field of path) {
        const next = writes.inside.get(field) ?? { set: [], inside: new Map() };
        writes.inside.set(field, next);
        writes = next;
      }
      writes.set.push(step.dot);
    }
  return root;
}

/** For each run, the last write that led to this value; the run's earlier writes were seen too. A value without a trace may be concurrent
 *  with other values of its own run. */
function knownTo({ dot, content }: Cell): ReadonlyMap<string, number> {
  const known = new Map<string, number>();
  const trace = content.kind === "register" ? content.trace : undefined;
  if (!trace || hadNoTrace(content)) return known;
  // The steps are sorted, so each run's last step overwrites its earlier ones.
  for (const step of trace.before) known.set(step.dot.actor, step.dot.seq);
  return hasAllStepsInTrace(content) ? known : known.set(dot.actor, dot.seq);
}

/** True if a move has given the value its trace, only to record the value's first dot. */
function hadNoTrace(content: Content): boolean {
  if (content.kind !== "register" || !content.origin || !hasAllStepsInTrace(content)) return false;
  const [first, second] = content.trace?.before ?? [];
  return first !== undefined && !second && compareDots(first.dot, content.origin.dot) === 0;
}

/** True if a node has written the value on behalf of its writer: in a move, in an undo, or for a device (field-provenance.ts). The trace
 *  then has all steps, and the value's dot says nothing about what the writer saw. */
export function hasAllStepsInTrace(content: Content): boolean {
  return content.kind === "register" && content.origin !== undefined && content.trace?.own.length === 0;
}

function mergeAt(
  path: readonly string[],
  sides: readonly Side[],
  contested: (readonly string[])[],
): string | undefined {
  if (areAlike(sides)) return sides[0]?.text;
  const remaining = sides.filter((side) => !sides.some((other) => other.text !== side.text && knowsAll(other, side)));
  const candidates = remaining.length > 0 ? remaining : sides;
  if (areAlike(candidates)) return candidates[0]?.text;
  const winner = latest(candidates.map(({ cell }) => cell));
  const inOrder = [...candidates].sort((a, b) => Number(b.cell === winner) - Number(a.cell === winner));
  const objects = inOrder.map(({ text }) => (text === undefined ? null : membersOf(text)));
  if (path.length < MAX_DEPTH && objects.every((members) => members !== null))
    return mergeMembers(path, inOrder, objects, contested);
  if (contested.length < CONTESTED_MAX) contested.push(path);
  return (inOrder.find(({ isPreferred }) => isPreferred) ?? inOrder[0])?.text;
}

function areAlike(sides: readonly Side[]): boolean {
  return sides.every(({ text }) => text === sides[0]?.text);
}

function mergeMembers(
  path: readonly string[],
  sides: readonly Side[],
  objects: readonly ReadonlyMap<string, string>[],
  contested: (readonly string[])[],
): string {
  const names = new Set(objects.flatMap((members) => [...members.keys()]));
  const merged: [string, string][] = [];
  const enclosingWrites = sides.map(({ writes, above }) =>
    writes && writes.set.length > 0 ? [...above, ...writes.set] : above,
  );
  for (const name of names) {
    const inside = sides.map((side, i) => ({
      ...side,
      text: objects[i]?.get(name),
      writes: side.writes?.inside.get(name),
      above: enclosingWrites[i] ?? [],
    }));
    const text = mergeAt([...path, name], inside, contested);
    if (text !== undefined) merged.push([name, text]);
  }
  return objectOf(merged);
}

/** Whether the first side's writer had seen all writes that led to the second side's field. */
function knowsAll({ knows }: Side, { writes, above }: Side): boolean {
  const isKnown = ({ actor, seq }: Dot): boolean => seq <= (knows.get(actor) ?? 0);
  return above.every(isKnown) && (!writes || everyWrite(writes, isKnown));
}

function everyWrite({ set, inside }: FieldWrites, predicate: (dot: Dot) => boolean): boolean {
  return set.every(predicate) && [...inside.values()].every((writes) => everyWrite(writes, predicate));
}
