import * as A from "@automerge/automerge";
import { concatBytes, toHex } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { type Change, changesOf } from "./automerge-changes.ts";
import type { PastEdit } from "./engine.ts";

// Selective undo for Automerge, by inverse operations. An Automerge change is a list of operations. Each assigns a
// value to a place (a key of a map, an element of a list or text), or removes values, and names in `pred` the
// operations whose values it replaces or removes. The ids of operations count up: `7@author`. An element stays in its
// list as a tombstone after it has lost its value, so a restored element is back at its old position.

/** An operation as the library decodes and encodes it. The library's own type lacks some of these fields. */
interface Op {
  readonly action: string;
  readonly obj: string;
  readonly key?: string;
  readonly elemId?: string;
  readonly insert?: boolean;
  readonly value?: unknown;
  readonly datatype?: string;
  readonly name?: string;
  readonly pred: readonly string[];
}

interface Step {
  readonly id: string;
  readonly op: Op;
  /** True if the step's effect must not be undone. */
  isKept: boolean;
  /** True if the value was replaced by a step that is kept, directly or through steps that are undone. */
  isReplaced: boolean;
  readonly replacedBy: Step[];
  /** The increments of this counter. */
  readonly added: Step[];
  /** The steps inside this object, in the order in which they were written. */
  readonly inside: Step[];
}

const ROOT = "_root";

/** The change that undoes some of a document's edits, operation by operation: values that they wrote are removed, and
 *  values that they removed come back, unless somebody else removed them as well. */
export function undo(edits: readonly PastEdit[], sha256: Sha256): Uint8Array | null {
  const { root, heads, nextOp } = readPast(edits);
  const flags = Uint8Array.from(edits, ({ isUndone }) => Number(isUndone));
  // The author's name is a hash of all inputs of the edit (see the end of engine.ts).
  const actor = toHex(sha256(concatBytes([...edits.map(({ update }) => sha256(update)), flags])));
  const ops: Op[] = [];
  new Undoing((op) => `${nextOp + ops.push(op) - 1}@${actor}`).run(root);
  if (ops.length === 0) return null;
  const change = { actor, author: null, seq: 1, startOp: nextOp, time: 0, message: null, deps: heads };
  return A.encodeChange({ ...change, ops: ops as A.DecodedChange["ops"] });
}

// ---- reading the edits

interface Past {
  readonly root: Step;
  readonly heads: string[];
  readonly nextOp: number;
}

function readPast(edits: readonly PastEdit[]): Past {
  const root = stepOf(ROOT, { action: "makeMap", obj: "", pred: [] }, true);
  const steps = new Map([[ROOT, root]]);
  const known = new Set<string>();
  /** A document refuses a second change with the same number (automerge.ts, load). */
  const numbers = new Set<string>();
  const extended = new Set<string>();
  let nextOp = 1;
  for (const { update, isUndone } of edits)
    for (const change of changesOf(update)) {
      const { hash, deps, actor, seq, startOp, ops } = change;
      const number = `${seq}@${actor}`;
      if (numbers.has(number) || deps.some((dep) => !known.has(dep))) continue;
      numbers.add(number);
      known.add(hash);
      for (const dep of deps) extended.add(dep);
      nextOp = Math.max(nextOp, startOp + ops.length);
      addSteps(steps, change, !isUndone);
    }
  decideSteps([...steps.values()]);
  return { root, heads: [...known].filter((hash) => !extended.has(hash)).sort(), nextOp };
}

function stepOf(id: string, op: Op, isKept: boolean): Step {
  return { id, op, isKept, isReplaced: false, replacedBy: [], added: [], inside: [] };
}

function addSteps(steps: Map<string, Step>, { actor, startOp, ops }: Change, isKept: boolean): void {
  for (const [i, op] of (ops as readonly Op[]).entries()) {
    const step = stepOf(`${startOp + i}@${actor}`, op, isKept);
    steps.set(step.id, step);
    steps.get(op.obj)?.inside.push(step);
    for (const id of op.pred) {
      const predecessor = steps.get(id);
      (op.action === "inc" ? predecessor?.added : predecessor?.replacedBy)?.push(step);
    }
  }
}

/** Decides what happens to each step. It goes from the last step to the first, because a step's fate depends on later
 *  ones. */
function decideSteps(all: readonly Step[]): void {
  // The last step that set each key.
  const fields = new Map(
    all
      .filter(({ op }) => op.obj === ROOT)
      .toReversed()
      .map((step) => [step.op.key, step]),
  );
  for (const step of all.toReversed()) {
    step.isReplaced = step.replacedBy.some((next) => next.isKept || next.isReplaced);
    // Objects in which others wrote stay, and so do the document's fields, because editors have them open.
    const isField = isObject(step) && fields.get(step.op.key) === step;
    if (isField || [...step.inside, ...step.added].some(stays)) step.isKept = true;
  }
}

function isObject({ op }: Step): boolean {
  return op.action.startsWith("make");
}

function isValue(step: Step): boolean {
  return step.op.action === "set" || isObject(step);
}

function stays({ op, isKept, isReplaced }: Step): boolean {
  return isKept && !isReplaced && op.action !== "del";
}

// ---- writing the undo

type Place = Pick<Op, "obj" | "key" | "elemId" | "insert">;
const START = "_head";

class Undoing {
  /** Adds an operation and returns its id. */
  readonly #write: (op: Op) => string;
  /** The objects still to visit, each with the copy that receives its remaining content. This is a work list instead of
   *  recursion, because objects may nest deeper than the call stack allows. */
  readonly #pending: { readonly object: Step; readonly copy: string | null }[] = [];

  constructor(write: (op: Op) => string) {
    this.#write = write;
  }

  run(root: Step): void {
    this.#pending.push({ object: root, copy: null });
    for (const { object, copy } of this.#pending)
      if (copy === null) this.#undoInPlace(object);
      else if (object.op.action === "makeMap") this.#copyMap(object, copy);
      else this.#copyList(object, copy);
  }

  #undoInPlace({ inside }: Step): void {
    for (const step of inside.filter(isValue)) {
      const { obj, key, elemId, insert } = step.op;
      const place = key === undefined ? { obj, elemId: insert ? step.id : elemId } : { obj, key };
      const isCurrent = step.replacedBy.length === 0;
      if (!stays(step)) {
        if (isCurrent) this.#write({ action: "del", ...place, pred: [step.id] } as Op);
      } else if (!isCurrent) this.#put(step, place as Place);
      else if (isObject(step)) this.#pending.push({ object: step, copy: null });
      else {
        const added = sumOf(step.added.filter(({ isKept }) => !isKept));
        if (added !== 0) this.#write({ action: "inc", ...place, value: -added, pred: [step.id] } as Op);
      }
    }
    const marks = marksOf(inside);
    const undone = marks.filter(({ begin }) => !begin.isKept);
    const names = new Set(undone.map(({ begin }) => begin.op.name));
    const others = marks.filter(({ begin }) => begin.isKept && names.has(begin.op.name));
    // A "mark" is Automerge's name for the formatting of a span. Of overlapping marks the last one wins. So first the
    // undone marks are removed, then the marks of others are set again.
    for (const { begin, end } of undone) this.#mark(begin, end, { from: begin.id, to: end.id, value: null });
    for (const { begin, end } of others) this.#mark(begin, end, { from: begin.id, to: end.id, value: begin.op.value });
  }

  /** Brings a value back. An object is created again, with the content that stays. */
  #put(step: Step, place: Place): string {
    const { action, value, datatype } = step.op;
    const added = sumOf(step.added.filter(stays));
    const given = typeof value === "number" && added !== 0 ? value + added : value;
    const id = this.#write({
      action,
      ...(given !== undefined && { value: given }),
      ...(datatype !== undefined && { datatype }),
      ...place,
      pred: [],
    });
    if (isObject(step)) this.#pending.push({ object: step, copy: id });
    return id;
  }

  #copyMap({ inside }: Step, obj: string): void {
    for (const step of inside) if (isValue(step) && stays(step)) this.#put(step, { obj, key: step.op.key as string });
  }

  #copyList({ inside }: Step, obj: string): void {
    const values = new Map<string, Step[]>();
    for (const step of inside.filter(isValue).filter(stays)) {
      const element = step.op.insert ? step.id : (step.op.elemId ?? START);
      values.set(element, [...(values.get(element) ?? []), step]);
    }
    const copied = new Map<string, string>();
    let last = START;
    for (const { id } of inOrder(inside)) {
      const [first, ...beside] = values.get(id) ?? [];
      if (first) last = this.#put(first, { obj, elemId: last, insert: true });
      for (const step of beside) this.#put(step, { obj, elemId: last });
      copied.set(id, last);
    }
    for (const { begin, end } of marksOf(inside).filter(({ begin: { isKept } }) => isKept)) {
      const [from = START, to = START] = [copied.get(begin.id), copied.get(end.id)];
      this.#mark(
        { ...begin, op: { ...begin.op, obj } },
        { ...end, op: { ...end.op, obj } },
        { from, to, value: begin.op.value },
      );
    }
  }

  /** Marks the span between two elements like another mark. */
  #mark(begin: Step, end: Step, { from, to, value }: { from: string; to: string; value: unknown }): void {
    this.#write({ ...begin.op, value, elemId: from });
    this.#write({ ...end.op, elemId: to });
  }
}

function sumOf(added: readonly Step[]): number {
  return added.reduce((sum, { op }) => sum + Number(op.value), 0);
}

/** The library writes the end of a mark directly after its beginning. */
function marksOf(inside: readonly Step[]): { readonly begin: Step; readonly end: Step }[] {
  return inside.flatMap((begin, i) => {
    const end = inside[i + 1];
    return begin.op.action === "markBegin" && end ? [{ begin, end }] : [];
  });
}

/** All elements of a list in order, including tombstones. Each follows the element after which it was inserted; of
 *  several such elements the latest comes first. */
function inOrder(inside: readonly Step[]): Step[] {
  const behind = new Map<string, Step[]>();
  for (const step of inside) {
    const { insert, elemId = START } = step.op;
    if (insert) behind.set(elemId, [...(behind.get(elemId) ?? []), step]);
  }
  const ordered: Step[] = [];
  const left = (behind.get(START) ?? []).sort(byId);
  for (let next = left.pop(); next; next = left.pop()) {
    ordered.push(next);
    left.push(...(behind.get(next.id) ?? []).sort(byId));
  }
  return ordered;
}

function byId({ id: a }: Step, { id: b }: Step): number {
  const [first, second] = [a, b].map((id) => id.split("@"));
  const [countA = "", authorA = ""] = first ?? [];
  const [countB = "", authorB = ""] = second ?? [];
  return Number(countA) - Number(countB) || (authorA < authorB ? -1 : 1);
}
