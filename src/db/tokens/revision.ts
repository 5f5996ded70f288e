import type { Cell, Content, Dot, Row } from "../../../crdt/index.ts";
import {
  clientsPartOf,
  compareHlc,
  countedAgain,
  largeCells,
  rejoined,
  writeContent,
  writeDots,
} from "../../../crdt/index.ts";
import { latest, originOf } from "../../core/conflicts/orderings.ts";
import { compareText, Writer } from "../../kernel/bytes.ts";

// The revision of a record identifies what clients wrote to it. Its dots can't: nodes replace them when they transfer shares of a bounded
// counter, and when they move a bucket. So a revision is computed from what these rewrites preserve: each value's timestamp, the dot of
// its original write (its origin), and each writer's total in a counter. A cell is one write's part of a row (docs/internals/data.md, Rows).

/** A record with more counter cells uses its dots as its revision. A higher limit would slow down each write of such a record. */
export const COUNTER_CELLS_MAX = 256;

/** Distinguishes a revision's bytes from a list of dots, which is never empty. */
const NO_DOTS = 0;

/** The bytes that represent the revision of a row as readers see it. Null if the row's dots serve as its revision. */
export function revisionOf(row: Row): Uint8Array | null {
  const only = row.cells.size === 1 ? row.cells.values().next().value : undefined;
  if (only?.content.kind === "register") {
    // Most records are one register. Its revision is the dot with which it was written, so its ETag needs no second hash.
    const { origin } = only.content;
    if (!origin) return null;
    if (compareHlc(origin.hlc, only.stamp.hlc) === 0) return bytesOf(origin.dot);
  }
  const parts = largeCells(row)?.each(summarise) ?? [summarise(row.cells.values())];
  if (parts.reduce((count, { counters }) => count + counters.length, 0) > COUNTER_CELLS_MAX) return null;
  const out = new Writer().uint(NO_DOTS);
  out.uint(parts.reduce((sum, { low }) => (sum + low) >>> 0, 0));
  out.uint(parts.reduce((sum, { high }) => (sum + high) >>> 0, 0));
  for (const [place, cells] of byPlace(parts.flatMap(({ counters }) => counters))) writeCounter(out.text(place), cells);
  return out.finish();
}

function bytesOf(dot: Dot): Uint8Array {
  const out = new Writer();
  writeDots(out, [dot]);
  return out.finish();
}

/** A summary of some cells of a row. Counter cells are listed, because one counter has several cells. All other cells are reduced to the
 *  sum of their hashes, so that order doesn't matter, and a write to a large row hashes only the blocks that it has changed. */
interface Summary {
  readonly low: number;
  readonly high: number;
  readonly counters: readonly Cell[];
}

const COUNTED: ReadonlySet<Content["kind"]> = new Set(["counter", "reset", "past", "share"]);

function summarise(cells: Iterable<Cell>): Summary {
  const summary = { low: 0, high: 0, counters: [] as Cell[] };
  for (const cell of cells) {
    if (COUNTED.has(cell.content.kind)) summary.counters.push(cell);
    else {
      const { low, high } = hashOf(cell);
      summary.low = (summary.low + low) >>> 0;
      summary.high = (summary.high + high) >>> 0;
    }
  }
  return summary;
}

function hashOf(cell: Cell): Hash {
  const { dot, path, content, stamp } = cell;
  const hash = new Hash().number(path.length);
  for (const field of path) hash.text(field);
  // A policy that resolves a conflict keeps the origin and may change the value. Only the stamp distinguishes that from a move.
  hash.text(content.kind).number(stamp.hlc.ms).number(stamp.hlc.counter);
  if (content.kind === "element") return hash.bytes(content.element);
  if (content.kind === "flag") return hash;
  // A move puts a document's concurrent edits in sequence, so stamps can't identify which edits a document has.
  const { actor, seq } = content.kind === "register" ? originOf(cell).dot : dot;
  return hash.text(actor).number(seq);
}

/** The cells of each counter, in an order that is the same on all nodes. */
function byPlace(cells: readonly Cell[]): [string, Cell[]][] {
  const counters = new Map<string, Cell[]>();
  for (const cell of cells) {
    const place = JSON.stringify([cell.content.kind === "share", ...cell.path]);
    const known = counters.get(place);
    if (known) known.push(cell);
    else counters.set(place, [cell]);
  }
  return [...counters].sort(([a], [b]) => compareText(a, b));
}

function writeCounter(out: Writer, cells: readonly Cell[]): void {
  if (cells[0]?.content.kind === "share") {
    const { value, min, max, counts } = clientsPartOf(cells);
    out.text(`${value} ${min} ${max} ${counts}`);
    return;
  }
  const { hlc } = latest(cells).stamp;
  out.uint(hlc.ms).uint(hlc.counter);
  for (const sums of countedAgain(cells)) writeContent(out, rejoined(sums));
}

/** A 64-bit hash. SHA-256 of each cell would take longer than the write. It guards only against accidental collisions: anyone who could
 *  craft a collision may write the record anyway. */
class Hash {
  low = 0x243f6a88;
  high = 0x13198a2e;

  #word(word: number): this {
    const low = Math.imul(this.low ^ word, 0x85ebca6b);
    const high = Math.imul(this.high ^ low ^ (low >>> 15), 0xc2b2ae35);
    this.high = high ^ (high >>> 16);
    this.low = (low + this.high) | 0;
    return this;
  }

  number(value: number): this {
    return this.#word(value >>> 0).#word(Math.floor(value / 2 ** 32));
  }

  text(text: string): this {
    for (let i = 0; i < text.length; i++) this.#word(text.charCodeAt(i));
    return this.number(text.length);
  }

  bytes(bytes: Uint8Array): this {
    for (const byte of bytes) this.#word(byte);
    return this.number(bytes.length);
  }
}
