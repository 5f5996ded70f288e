import type { Cell, Content, Dot, DotKey, Part, RegisterContent, Row, Stamp } from "../../../crdt/index.ts";
import {
  compareDots,
  documentValue,
  duplicatedRangesOf,
  findCells,
  foldAmong,
  foldIn,
  idOf,
  inOrder,
  isBefore,
  isOfCounter,
  isTombstone,
  lifeOf,
  lifetimeIdsOf,
  NEVER,
  namesSomething,
  runOf,
  runsOf,
  STORES_ID,
  samePath,
  slotTypeOf,
  stampForAll,
  toKeep,
  valuesOf,
  versionPastDuplicates,
  withoutHidden,
} from "../../../crdt/index.ts";
import { latest, originOf } from "../../core/conflicts/orderings.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { Receipt, ReceiptDuplicate } from "../idempotency/receipt-fields.ts";
import { NOBODY } from "../types/share-owners.ts";

// Pure: extracts the values of a row that a migration writes to another replica. The dots are not migrated, because the
// other replica's vector would cover dots that it never had, and later arrivals from the same replica would look
// deleted. No clock is read: expired values move too, with their expiry time (I15).

/** A value without its dot. */
export interface Value {
  readonly path: readonly string[];
  readonly content: Content;
  readonly stamp: Stamp;
  /** When the value expires by an expiry cell that covers its dot (wall ms). Only levels below 6 have stored
   *  such cells. Otherwise a value's stamp and the changes of the TTL say when it expires, and these are migrated as they are. */
  readonly untilMs: number;
  /** Values with the same name here may share a stamp without a change of their expiry. */
  readonly expiryClass?: string | undefined;
  /** The edits of a document, each after those that it extends. */
  readonly parts?: readonly Part[];
}

export interface SourceRow {
  readonly row: Row;
  readonly parts: ReadonlyMap<DotKey, Part>;
  /** Requests that were applied in both replicas. What they wrote is left out. */
  readonly doubled: readonly Receipt[];
  /** Runs whose shares of counters with bounds nobody may sell. */
  readonly ended: ReadonlySet<string>;
  /** True if values without siblings get a trace too. The policy `json-merge` needs that, because an offline device
   *  knows such a value by its old dot. */
  readonly tracesAll?: boolean;
}

/** @param heir the run that takes over the shares of counters with bounds that may be sold */
export function valuesToCarry(source: SourceRow, heir: ActorId): Value[] {
  const { row: stored, parts, doubled, ended } = source;
  // Sums move as they are stored, together with what cancels parts of them. So each count keeps its range.
  const row = withoutHidden(stored);
  const lifetime = lifeOf(row);
  const { cells } = valuesOf(row);
  const twice = doubled.flatMap((receipt) => receipt.duplicates.slice(0, 1));
  const values: Value[] = [];
  const groups = new Map<string, { readonly cells: Cell[]; readonly untilMs: number }>();
  for (const cell of cells.values()) {
    const { dot, path, content, stamp } = cell;
    const type = slotTypeOf(content);
    const untilMs = lifetime?.byDots?.untilMs(dot) ?? NEVER;
    const endMs = lifetime?.expiries.endOf(cell) ?? NEVER;
    if (type === "counter" || content.kind === "document") {
      const expiry = [`${untilMs} ${endMs}`, lifetime?.expiries.isLate(cell)];
      const name = JSON.stringify([path, "engine" in content ? content.engine : type, expiry]);
      const group = groups.get(name) ?? { cells: [], untilMs };
      groups.set(name, group);
      group.cells.push(cell);
    } else if (content.kind === "share")
      values.push({ path, stamp, untilMs, content: shareOf(cell, heir, ended, twice, stored.copies) });
    else if (!doubled.some((receipt) => receipt.duplicates.some((duplicate) => isOf(duplicate, dot))))
      values.push({
        path,
        stamp,
        untilMs,
        expiryClass: lifetime ? `${endMs} ${lifetimeIdsOf(cell)}` : undefined,
        content: content.kind === "register" ? registerOf(cell, row, source.tracesAll ?? false) : withOwnId(cell),
      });
  }
  for (const { cells: ofGroup, untilMs } of groups.values())
    if (isOfCounter((ofGroup[0] as Cell).content)) values.push(...counterOf(ofGroup, untilMs, stored, twice));
    else values.push(documentOf(ofGroup, untilMs, parts));
  const changes = lifetime?.changes.map(({ path, content, stamp }) => ({ path, content, stamp, untilMs: NEVER }));
  return [...values, ...(changes ?? []), ...tombstonesOf(stored)];
}

/** A register needs no stored id, because its origin gives it the same id. */
function withOwnId(cell: Cell): Content {
  return STORES_ID.has(cell.content.kind) ? ({ ...cell.content, id: idOf(cell) } as Content) : cell.content;
}

/** They become lasting, because a node that was away during the move may bring the removed sums later. */
function tombstonesOf(stored: Row): Value[] {
  return findCells(stored, "tombstone")
    .filter(isTombstone)
    .filter(({ content }) => namesSomething(content))
    .map(({ path, stamp, content }) => ({ path, stamp, untilMs: NEVER, content: { ...content, isLasting: true } }));
}

/** The values that stand for a counter without bounds. */
function counterOf(cells: readonly Cell[], untilMs: number, stored: Row, twice: readonly ReceiptDuplicate[]): Value[] {
  const { path, stamp: last } = latest(cells);
  const stamp = stampForAll(cells, last);
  const isHere = (other: { readonly path: readonly string[] }): boolean => samePath(other.path, path);
  const resets = cells.filter(({ content }) => content.kind === "reset");
  const fold = foldAmong(findCells(stored, "past").filter(isHere));
  const counts = (name: Parameters<typeof isBefore>[0]): boolean => !isBefore(name, fold);
  const folds = cells.flatMap(({ content }) => (foldIn(content) ? content : [])).slice(0, 1);
  const others = cells.filter(({ content }) => !foldIn(content));
  const all = runsOf(others, null, findCells(stored, "reset").filter(isHere)).filter(counts);
  const ranges = cells.flatMap(({ content }) => (content.kind === "ranges" ? content.ranges.filter(counts) : []));
  const copies = duplicatedRangesOf(cells, stored.copies?.counts.filter(isHere) ?? []);
  // A counter at zero is still a counter.
  const alone = resets.filter(({ content }) => content.kind === "reset" && !content.needsSums);
  const runs = toKeep(all).length + alone.length + ranges.length + folds.length > 0 ? toKeep(all) : all.sort(inOrder);
  const contents: Content[] = [
    ...folds,
    ...(runs.length > 0 ? [withoutDuplicates({ kind: "past", runs }, path, twice)] : []),
    ...(ranges.length + copies.length > 0 ? [{ kind: "ranges", ranges, copies } as const] : []),
  ];
  return [
    ...contents.map((content) => ({ path, stamp, untilMs, content })),
    ...resets.map((cell) => ({ path, stamp: cell.stamp, untilMs, content: withOwnId(cell) })),
  ];
}

function isOf({ actor, first, last }: ReceiptDuplicate, dot: Dot): boolean {
  return dot.actor === actor && dot.seq >= first && dot.seq <= last;
}

/** The one value that stands for all cells of a document. */
function documentOf(cells: readonly Cell[], untilMs: number, all: SourceRow["parts"]): Value {
  const { path, content, stamp } = latest(cells);
  const live = cells.map(({ dot }) => dot);
  const { parts, missing } = documentValue(live, all);
  if (missing.length > 0) throw new InputError("bad-record", "a document came without all of its parts");
  return { path, content, stamp, untilMs, parts };
}

function withoutDuplicates(content: Content, path: readonly string[], twice: readonly ReceiptDuplicate[]): Content {
  if (content.kind !== "past" || twice.length === 0) return content;
  const runs = content.runs.map((run) => {
    let { plus, minus } = run.cancelled;
    for (const { actor, counted } of twice)
      for (const { base, added, path: at } of counted)
        if (actor === run.actor && base === run.base && samePath(at, path))
          [plus, minus] = [plus + added.plus, minus + added.minus];
    const cancelled = { plus: plus < run.plus ? plus : run.plus, minus: minus < run.minus ? minus : run.minus };
    return { ...run, cancelled };
  });
  return { kind: "past", runs };
}

/** A share keeps its name, by which holds and other shares refer to it. No rights are pending any more: every request
 *  has been received. A share of an ended run can't stay with that run, because its node knows that the run ended only
 *  in the source replica. */
function shareOf(
  { dot, content }: Cell,
  heir: ActorId,
  ended: SourceRow["ended"],
  twice: readonly ReceiptDuplicate[],
  duplicates: Row["copies"],
): Content {
  if (content.kind !== "share") return content;
  const { uncounted, waiting: _, ...share } = content;
  const name = share.name ?? dot;
  const doubled = twice.flatMap(({ changed }) => changed.filter((change) => compareDots(change.share, name) === 0));
  let { value, down, up } = share;
  for (const less of uncounted ? [uncounted, ...doubled] : doubled) {
    value -= less.value;
    if (down !== null) down -= less.down;
    if (up !== null) up -= less.up;
  }
  const run = runOf(share, name);
  const version = versionPastDuplicates(name, share.version, duplicates);
  return { ...share, name, version, heir: run === NOBODY || ended.has(run) ? NOBODY : heir, value, down, up };
}

/** Policies rank a value by its origin. Its trace keeps the old dot: by the new dots, each sibling would seem to have
 *  seen earlier ones. */
function registerOf(cell: Cell, row: Row, tracesAll: boolean): Content {
  const content = { ...(cell.content as RegisterContent), origin: originOf(cell) };
  const { trace } = content;
  const needsTrace = ({ count, hasTrace }: Registers): boolean => hasTrace || (tracesAll && count === 1);
  if (trace ? trace.own.length === 0 : !needsTrace(registersAt(row, cell.path))) return content;
  const before = [...(trace?.before ?? []), { dot: cell.dot, paths: trace?.own ?? [[]] }];
  return { ...content, trace: { own: [], before: before.sort((a, b) => compareDots(a.dot, b.dot)) } };
}

interface Registers {
  readonly count: number;
  readonly hasTrace: boolean;
}

const registersIn = new WeakMap<Row, ReadonlyMap<string, Registers>>();

/** Counts the register values of each path once for each row. */
function registersAt(row: Row, path: readonly string[]): Registers {
  if (row.cells.size === 1) return { count: 1, hasTrace: false };
  let byPath = registersIn.get(row);
  if (!byPath) {
    const counted = new Map<string, Registers>();
    for (const { path: at, content } of row.cells.values()) {
      if (content.kind !== "register") continue;
      const { count, hasTrace } = counted.get(JSON.stringify(at)) ?? { count: 0, hasTrace: false };
      counted.set(JSON.stringify(at), { count: count + 1, hasTrace: hasTrace || content.trace !== undefined });
    }
    byPath = counted;
    registersIn.set(row, byPath);
  }
  return byPath.get(JSON.stringify(path)) ?? { count: 1, hasTrace: false };
}
