import type { Summarizer } from "../blocks.ts";
import type { Content } from "../content.ts";
import { type Cell, largeCells, type Row } from "../row.ts";
import { foldIn, higher, isBefore, isFold, type SumsName } from "./fold.ts";

// Finds the cutoff of a row's folds, and the sums that lie before it. fold.ts explains folds. Reads and increments ask
// this of every row, so rows without a fold must cost little.

const cutoffIn: Summarizer<Cell, SumsName | undefined> = (cells) => cutoffAmong(cells);

/** The highest fold that the row stores, announces or has removed. Nothing may be added before it, because that fold
 *  may still arrive. */
export function cutoffOf(row: Row): SumsName | undefined {
  const large = largeCells(row);
  return large ? large.each(cutoffIn).reduce(higher, undefined) : cutoffAmong(row.cells.values());
}

export function cutoffAmong(cells: Iterable<Cell>): SumsName | undefined {
  let cutoff: SumsName | undefined;
  for (const { content } of cells) {
    if (content.kind === "past") cutoff = higher(cutoff, foldIn(content));
    else if (content.kind === "tombstone")
      cutoff = content.ranges
        .filter(isFold)
        .reduce<SumsName | undefined>(higher, higher<SumsName>(cutoff, content.seal));
  }
  return cutoff;
}

/** By the JSON of a counter's path: its highest fold, and the sums that a fold would replace first. */
type Spans = Map<string, { fold: SumsName | undefined; first: SumsName }>;

const firstSums = new WeakMap<Content, SumsName>();

function firstIn({ dot, content }: Cell): SumsName | undefined {
  if (content.kind === "counter") return { actor: dot.actor, base: content.base };
  if (content.kind !== "past") return undefined;
  const first = firstSums.get(content) ?? content.runs.reduce((a, b) => (isBefore(b, a) ? b : a));
  firstSums.set(content, first);
  return first;
}

const spansIn: Summarizer<Cell, Spans> = (cells) => {
  const spans: Spans = new Map();
  for (const cell of cells) {
    const first = firstIn(cell);
    if (first) widen(spans, JSON.stringify(cell.path), foldIn(cell.content), first);
  }
  return spans;
};

function widen(spans: Spans, at: string, fold: SumsName | undefined, first: SumsName): void {
  const span = spans.get(at);
  if (!span) spans.set(at, { fold, first });
  else {
    span.fold = higher(span.fold, fold);
    if (isBefore(first, span.first)) span.first = first;
  }
}

const hasFoldIn: Summarizer<Cell, boolean> = (cells) => cells.some(({ content }) => foldIn(content));

const ignoring = new WeakMap<Row, boolean>();

/** True if a `counter` or `past` cell has sums before the fold of its counter. The row must not change afterwards. */
export function ignoresSums(row: Row): boolean {
  const known = ignoring.get(row);
  if (known !== undefined) return known;
  const large = largeCells(row);
  const cells = large ? [] : [...row.cells.values()];
  if (!(large ? large.each(hasFoldIn).includes(true) : hasFoldIn(cells))) return false;
  const all: Spans = new Map();
  for (const spans of large?.each(spansIn) ?? [spansIn(cells)])
    for (const [at, { fold, first }] of spans) widen(all, at, fold, first);
  const ignores = [...all.values()].some(({ fold, first }) => isBefore(first, fold));
  ignoring.set(row, ignores);
  return ignores;
}
