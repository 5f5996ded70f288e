import type { Add, Cell, Dot, DotKey, Part, Row, Stamp } from "../../../crdt/index.ts";
import {
  compareContent,
  compareDots,
  compareHlc,
  documentValue,
  dotKey,
  ENGINES,
  endCell,
  expiredSetCells,
  isMergedInto,
  isTtlChange,
  lifeOf,
  MAX_REMOVES,
  NEVER,
  samePath,
} from "../../../crdt/index.ts";
import { originOf } from "../../core/conflicts/orderings.ts";
import { equalBytes, toHex } from "../../kernel/bytes.ts";
import type { PlannedEntry } from "../types/records.ts";
import type { Value } from "./values.ts";

// Pure: plans the entries that write migrated values into a row. Each value keeps its stamp, so authors and times stay.

/** An entry must fit into one frame to a peer. */
const ADDS_MAX = 4_096;
const ADDS_BYTES_MAX = 2 ** 22;
/** Each stamp takes an entry. A record with more stamps than this gives its elements the latest one of their expiry. */
const STAMPS_MAX = 256;

/** The row that is written to, with the parts of its document, and the dot that its writer takes next. */
export interface Target {
  readonly row: Row;
  readonly parts: ReadonlyMap<DotKey, Part>;
  readonly next: Dot;
}

/** A value that the row is missing. For a document, the row may already have the edits up to the dot `after`. */
interface MissingValue extends Value {
  readonly after?: Dot;
}

/** Makes the row hold exactly these values. Writes only what differs. */
export function planInstead(target: Target, values: readonly Value[]): PlannedEntry[] {
  const { row } = target;
  const compared = compare(target, values);
  const cells = [...row.cells.values()];
  const held = cells.filter((cell) => cell.content.kind !== "expiry" || isTtlChange(cell)).length;
  if (compared.lacking.length === 0 && compared.kept.size === held && (held > 0 || cells.length === 0)) return [];
  // An expiry covers all earlier dots of an actor, so values with different expiry times are all rewritten, in order.
  const hasOneExpiry = values.every(({ untilMs }) => untilMs === values[0]?.untilMs);
  const { kept, lacking } = hasOneExpiry ? compared : { kept: new Set<Cell>(), lacking: values };
  const steps = new Steps(target.next);
  steps.remove(cells.filter((cell) => !kept.has(cell)).map(({ dot }) => dot));
  const covers = [...kept].map(({ dot }) => dot);
  steps.addWithEnds(lacking, covers, values[0]?.untilMs);
  return steps.all;
}

/** Adds the values that the row is missing, as siblings of those that it has. */
export function planBeside({ row, parts, next }: Target, values: readonly Value[]): PlannedEntry[] {
  const cells = [...row.cells.values()];
  const names = new Set(cells.map(nameOf));
  const live = cells.filter(({ content }) => content.kind === "document").map(({ dot }) => dot);
  const edits = documentValue(live, parts).parts;
  const isThere = (value: Value): boolean => {
    if (value.parts) return missingFrom(edits, value.parts).length === 0;
    if (value.content.kind === "register" || value.content.kind === "share")
      return names.has(nameOf(value)) || isMergedIn(cells, value);
    return cells.some((cell) => nameOf(cell) === nameOf(value) && compareContent(cell.content, value.content) === 0);
  };
  const steps = new Steps(next);
  steps.addWithEnds(values.filter((value) => !isThere(value)));
  return steps.all;
}

function isMergedIn(cells: readonly Cell[], { path, content: share }: Value): boolean {
  if (share.kind !== "share" || !share.name) return false;
  const { id, name } = share;
  return cells.some(
    ({ path: at, content }) =>
      content.kind === "share" && content.id === id && samePath(at, path) && isMergedInto(name, content),
  );
}

/** Appends edits to the row's document. */
export function planEdits({ row, next }: Omit<Target, "parts">, edits: readonly Part[]): PlannedEntry[] {
  const steps = new Steps(next);
  for (const engine of ENGINES) {
    const live = [...row.cells.values()].find(
      ({ content }) => content.kind === "document" && content.engine === engine,
    );
    steps.addEdits(
      [],
      edits.filter((edit) => edit.engine === engine),
      live?.dot,
    );
  }
  return steps.all;
}

export function planRemoval({ next }: Pick<Target, "next">, dots: readonly Dot[]): PlannedEntry[] {
  const steps = new Steps(next);
  steps.remove(dots);
  return steps.all;
}

/** Identifies a value within its record, in any replica. */
function nameOf(value: Cell | Value): string {
  const { path, content } = value;
  const at = `${JSON.stringify(path)} ${content.kind}`;
  if (content.kind === "element") return `${at} ${toHex(content.element)}`;
  if (content.kind === "document") return `${at} ${content.engine}`;
  let dot: Dot | null | undefined;
  if (content.kind === "register") dot = "dot" in value ? originOf(value).dot : content.origin?.dot;
  if (content.kind === "share") dot = content.name ?? ("dot" in value ? value.dot : null);
  return dot ? `${at} ${dotKey(dot)}` : at;
}

function compare(
  { row, parts }: Target,
  values: readonly Value[],
): { kept: Set<Cell>; lacking: readonly MissingValue[] } {
  const kept = new Set<Cell>();
  if (row.cells.size === 0) return { kept, lacking: values };
  const lifetime = lifeOf(row);
  const byName = new Map<string, Cell[]>();
  for (const cell of row.cells.values()) {
    const name = nameOf(cell);
    byName.set(name, [...(byName.get(name) ?? []), cell]);
  }
  const lacking: MissingValue[] = [];
  for (const value of values) {
    const isSame = (cell: Cell): boolean =>
      !kept.has(cell) &&
      (lifetime?.byDots?.untilMs(cell.dot) ?? NEVER) === value.untilMs &&
      compareContent(cell.content, value.content) === 0;
    const cell = byName.get(nameOf(value))?.find(isSame);
    const rest = cell && value.parts ? editsAfter(cell.dot, parts, value.parts) : [];
    if (cell && rest) kept.add(cell);
    if (!cell || !rest) lacking.push(value);
    else if (rest.length > 0) lacking.push({ ...value, parts: rest, after: cell.dot });
  }
  return { kept, lacking };
}

/** The wanted edits that a dot doesn't lead to. Null if the dot leads to an edit that isn't wanted: the document was
 *  deleted or folded. */
function editsAfter(dot: Dot, all: Target["parts"], wanted: readonly Part[]): Part[] | null {
  const { parts, missing } = documentValue([dot], all);
  return missing.length > 0 || missingFrom(wanted, parts).length > 0 ? null : missingFrom(parts, wanted);
}

function missingFrom(there: readonly Part[], wanted: readonly Part[]): Part[] {
  const timeOf = ({ stamp: { hlc } }: Part): string => `${hlc.ms}.${hlc.counter}`;
  const byTime = new Map<string, Part[]>();
  for (const part of there) byTime.set(timeOf(part), [...(byTime.get(timeOf(part)) ?? []), part]);
  return wanted.filter((part) => !byTime.get(timeOf(part))?.some(({ update }) => equalBytes(update, part.update)));
}

/** Entries of one actor, one after the other. */
class Steps {
  readonly all: PlannedEntry[] = [];
  #next: Dot;

  constructor(next: Dot) {
    this.#next = next;
  }

  /** Returns the last dot of the entry. */
  #push(step: PlannedEntry): Dot {
    const { actor, seq } = this.#next;
    this.all.push(step);
    this.#next = { actor, seq: seq + Math.max(1, step.adds.length) };
    return { actor, seq: this.#next.seq - 1 };
  }

  remove(dots: readonly Dot[]): void {
    const sorted = [...dots].sort(compareDots);
    for (let at = 0; at < sorted.length; at += MAX_REMOVES)
      this.#push({ adds: [], removes: sorted.slice(at, at + MAX_REMOVES) });
  }

  /** Adds the values that expire first, then their expiry, and so on. Each expiry marks the earlier values, so it
   *  doesn't extend them.
   *  @param kept values of the row that need an expiry too, at `keptUntilMs`; in that case all values have that expiry
   *  time */
  addWithEnds(values: readonly MissingValue[], kept: readonly Dot[] = [], keptUntilMs: number = NEVER): void {
    const ends = new Set([...values.map(({ untilMs }) => untilMs), ...(kept.length > 0 ? [keptUntilMs] : [])]);
    let earlier: Dot | null = null;
    for (const untilMs of [...ends].sort((a, b) => (a < b ? -1 : 1))) {
      const first = this.#next.seq;
      this.#add(values.filter((value) => value.untilMs === untilMs));
      if (untilMs === NEVER) return;
      const end = endCell(untilMs, kept, this.#next.seq - first);
      earlier = this.#push({ adds: [end, ...(earlier ? expiredSetCells([earlier], [], 1) : [])], removes: [] });
    }
  }

  #add(values: readonly MissingValue[]): void {
    for (const { stamp, adds } of byStamp(values.filter(({ parts }) => !parts)))
      for (const batch of inBatches(adds)) this.#push({ adds: batch, removes: [], stamp });
    for (const { path, parts = [], after } of values) this.addEdits(path, parts, after);
  }

  /** Each edit extends the one before it. */
  addEdits(path: readonly string[], edits: readonly Part[], after: Dot | undefined): void {
    let last = after;
    for (const { engine, update, stamp } of edits) {
      const adds = [{ path, content: { kind: "document", engine, update } } as const];
      last = this.#push({ adds, removes: last ? [last] : [], stamp });
    }
  }
}

/** @param shared the stamps for elements, by `expiryClass` */
function byStamp(
  values: readonly Value[],
  shared?: ReadonlyMap<Value["expiryClass"], Stamp>,
): { readonly stamp: Stamp; readonly adds: Add[] }[] {
  const groups = new Map<Stamp, { readonly stamp: Stamp; readonly adds: Add[] }>();
  for (const { path, content, stamp: own, expiryClass } of values) {
    const stamp = (content.kind === "element" && shared?.get(expiryClass)) || own;
    const group = groups.get(stamp) ?? { stamp, adds: [] };
    groups.set(stamp, group);
    group.adds.push({ path, content });
  }
  const inTime = [...groups.values()].sort((a, b) => compareHlc(a.stamp.hlc, b.stamp.hlc));
  if (shared || inTime.length <= STAMPS_MAX) return inTime;
  const elements = values.filter(({ content }) => content.kind === "element");
  elements.sort((a, b) => compareHlc(a.stamp.hlc, b.stamp.hlc));
  return byStamp(values, new Map(elements.map(({ expiryClass, stamp }) => [expiryClass, stamp])));
}

function inBatches(adds: readonly Add[]): Add[][] {
  const parts: Add[][] = [];
  let bytes = 0;
  for (const add of adds) {
    const { content } = add;
    const size = content.kind === "register" ? content.bytes.length : 0;
    const part = parts.at(-1);
    bytes += size;
    if (part && part.length < ADDS_MAX && bytes <= ADDS_BYTES_MAX) part.push(add);
    else {
      parts.push([add]);
      bytes = size;
    }
  }
  return parts;
}
