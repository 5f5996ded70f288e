import type { Cell, LargeCells, Row } from "../../../crdt/index.ts";
import { Blocks, compareDots, decodeElement, largeCells } from "../../../crdt/index.ts";
import { typeShown } from "../../core/conflicts/projection.ts";
import { compareBytes, EMPTY_BYTES, equalBytes, utf8 } from "../../kernel/bytes.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { type MemorySizes, sizesOf } from "../../kernel/memory-sizes.ts";
import { cachedCellBytes } from "../../replica/rows/cell-weight.ts";
import type { RowKey } from "../../storage/store.ts";
import { toJson } from "./json.ts";
import type { Representation } from "./representation.ts";
import { elementView, JSON_TYPE } from "./values.ts";

/** The cells of a set, sorted by element. Concurrent writes may have added an element several times. */
type Ordered = Blocks<Cell, Cell>;

interface CachedSet {
  readonly cells: LargeCells;
  readonly ordered: Ordered;
}

/** Builds and caches the JSON of large sets. Sorting and encoding all elements for each response would take a tenth of a second. So the
 *  elements stay sorted, and each block caches its text: the cost of the next response is proportional to how much the set has changed. */
export class SetTexts {
  readonly #cache: LruMap<string, CachedSet>;
  readonly #blockMax: number | undefined;
  readonly #cellBytes: number;

  /** @param blockMax the most elements in a block; given only in tests */
  constructor(blockMax?: number, sizes: MemorySizes = sizesOf()) {
    this.#cache = new LruMap(sizes.setCacheBytes);
    this.#cellBytes = cachedCellBytes(sizes);
    this.#blockMax = blockMax;
  }

  /** Returns null if the record isn't a large set. */
  answer({ bucket, key }: RowKey, row: Row): Representation | null {
    const cells = largeCells(row);
    if (!cells || typeShown(row) !== "set") return null;
    const id = `${bucket}\0${key}`;
    const ordered = this.#inOrder(cells, this.#cache.get(id));
    const texts: Uint8Array[] = [];
    let last: Uint8Array | null = null;
    for (const { from, to, json, second } of ordered.each(textIn)) {
      const isDuplicate = last !== null && equalBytes(last, from);
      texts.push(isDuplicate ? json.subarray(second) : json);
      last = to;
    }
    const body = listOf(texts.filter(({ length }) => length > 0));
    this.#cache.set(id, { cells, ordered }, Math.max(3 * body.length, cells.size * this.#cellBytes));
    return { contentType: JSON_TYPE, isAttachment: false, length: String(body.length), body };
  }

  #inOrder(cells: LargeCells, cached: CachedSet | undefined): Ordered {
    if (cached?.cells === cells) return cached.ordered;
    const changes = cached && cells.changedSince(cached.cells);
    if (!cached || !changes || 8 * (changes.come.length + changes.gone.length) > cells.size)
      return new Blocks(compareElements, cells.all().sort(compareElements), this.#blockMax);
    const ordered = cached.ordered.copy();
    for (const cell of changes.gone) ordered.remove(cell);
    for (const cell of changes.come) ordered.put(cell);
    return ordered;
  }
}

function elementOf({ content }: Cell): Uint8Array {
  return content.kind === "element" ? content.element : EMPTY_BYTES;
}

function compareElements(a: Cell, b: Cell): number {
  return compareBytes(elementOf(a), elementOf(b)) || compareDots(a.dot, b.dot);
}

interface BlockText {
  /** The first and the last element of the block. */
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  /** The elements as JSON, with commas between them. */
  readonly json: Uint8Array;
  /** The offset of the second element in `json`. */
  readonly second: number;
}

function textIn(cells: readonly Cell[]): BlockText {
  const all = cells.map(elementOf);
  const elements = all.filter((element, i) => i === 0 || !equalBytes(element, all[i - 1] as Uint8Array));
  const texts = elements.map((element) => toJson(elementView(decodeElement(element))));
  const [[from = EMPTY_BYTES], [first = ""]] = [elements, texts];
  return { from, to: elements.at(-1) ?? from, json: utf8(texts.join(",")), second: utf8(first).length + 1 };
}

/** A JSON array of these parts. */
function listOf(parts: readonly Uint8Array[]): Uint8Array {
  const list = new Uint8Array(parts.reduce((sum, { length }) => sum + length + 1, 1));
  list[0] = OPEN;
  let at = 1;
  for (const part of parts) {
    list.set(part, at);
    at += part.length;
    list[at++] = COMMA;
  }
  list[at - 1] = CLOSE;
  return list;
}

const [OPEN, COMMA, CLOSE] = [0x5b, 0x2c, 0x5d];
