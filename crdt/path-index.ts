import { fnv1a } from "../src/kernel/hashing.ts";
import type { Summarizer } from "./blocks.ts";
import { slotTypeOf } from "./content.ts";
import { samePath, startsWith } from "./path.ts";
import type { Cell, LargeCells } from "./row.ts";
import type { TypeName } from "./type-names.ts";
import { TYPE_NAMES } from "./type-names.ts";

// A hash index by path, which finds the cells of a large row at one place (a path). Each block of cells memoizes hashes
// of its places and elements, so a lookup skips most blocks without reading their cells. Two places may have the same
// hash, so a matching hash never proves that a value is present.

interface Places {
  /** Keyed by the hash of a place, including places that only lead to values in nested maps. The low bits are the types
   *  at the place, one bit for each. The bits above them count the values at and below the place. */
  readonly types: ReadonlyMap<number, number>;
  readonly elements: ReadonlySet<number>;
}

const placesIn: Summarizer<Cell, Places> = (cells) => {
  const types = new Map<number, number>();
  const elements = new Set<number>();
  for (const { path, content } of cells) {
    if (content.kind === "expiry" || content.kind === "tombstone") continue;
    let place = ROOT;
    for (const field of path) {
      note(types, place, bitOf("map"));
      place = hashOfField(place, field);
    }
    note(types, place, bitOf(slotTypeOf(content)));
    if (content.kind === "element") elements.add(fnv1a(content.element, place) | 0);
  }
  return { types, elements };
};

function note(types: Map<number, number>, place: number, bit: number): void {
  types.set(place, ((types.get(place) ?? 0) | bit) + ONE_VALUE);
}

const ONE_VALUE = 1 << TYPE_NAMES.length;

const ROOT = 0x811c9dc5 | 0;

function bitOf(type: TypeName): number {
  return 1 << TYPE_NAMES.indexOf(type);
}

/** FNV-1a over the field's code units, followed by a terminator that is not a code unit. */
function hashOfField(place: number, field: string): number {
  let hash = place;
  for (let i = 0; i < field.length; i++) hash = Math.imul(hash ^ field.charCodeAt(i), 0x01000193);
  return Math.imul(hash ^ 0x1_0000, 0x01000193);
}

function hashOfPath(path: readonly string[]): number {
  return path.reduce(hashOfField, ROOT);
}

/** True if this place has only values of this type, and only maps lead to it. Also false if that is uncertain. */
export function hasOnly(cells: LargeCells, path: readonly string[], type: TypeName): boolean {
  const blocks = cells.each(placesIn);
  const hasOthers = (place: number, bits: number): boolean =>
    blocks.some(({ types }) => ((types.get(place) ?? 0) & (ONE_VALUE - 1) & ~bits) !== 0);
  let place = ROOT;
  for (const field of path) {
    if (hasOthers(place, bitOf("map"))) return false;
    place = hashOfField(place, field);
  }
  // Counters with and without bounds take the same operations.
  return !hasOthers(place, type === "counter" ? bitOf("counter") | bitOf("bounded") : bitOf(type));
}

/** The types at the key itself, and "map" if there are fields. */
export function typesAtKey(cells: LargeCells): TypeName[] {
  const bits = cells.each(placesIn).reduce((all, { types }) => all | (types.get(ROOT) ?? 0), 0);
  return TYPE_NAMES.filter((type) => (bits & bitOf(type)) !== 0);
}

/** An upper bound of the number of values at and below this place. */
export function countBelow(cells: LargeCells, path: readonly string[]): number {
  const place = hashOfPath(path);
  let count = 0;
  for (const { types } of cells.each(placesIn)) count += Math.floor((types.get(place) ?? 0) / ONE_VALUE);
  return count;
}

/** The cells at this place and below it. */
export function cellsBelow(cells: LargeCells, path: readonly string[]): Cell[] {
  const place = hashOfPath(path);
  return cells.inBlocks(placesIn, ({ types }) => types.has(place)).filter((cell) => startsWith(cell.path, path));
}

/** The cells of a set that hold one of these elements, and perhaps some others. */
export function elementsAt(cells: LargeCells, path: readonly string[], elements: readonly Uint8Array[]): Cell[] {
  const place = hashOfPath(path);
  const wanted = new Set(elements.map((element) => fnv1a(element, place) | 0));
  return cells
    .inBlocks(placesIn, (block) => haveCommon(block.elements, wanted))
    .filter(({ path: at, content }) => {
      return content.kind === "element" && wanted.has(fnv1a(content.element, place) | 0) && samePath(at, path);
    });
}

function haveCommon(a: ReadonlySet<number>, b: ReadonlySet<number>): boolean {
  const [few, many] = a.size < b.size ? [a, b] : [b, a];
  for (const hash of few) if (many.has(hash)) return true;
  return false;
}
