import { InputError } from "../src/kernel/assert.ts";
import { compareText, Reader, Writer } from "../src/kernel/bytes.ts";
import type { ActorId } from "../src/kernel/ids.ts";
import { parseActorId } from "../src/kernel/ids.ts";
import type { Summarizer } from "./blocks.ts";
import { readContent, writeContent } from "./content.ts";
import { compareDots, dotKey, readDots, writeDots } from "./dot.ts";
import { readDuplicates, withoutDanglingDuplicates, writeDuplicates } from "./duplicates/duplicates.ts";
import type { Stamp } from "./hlc.ts";
import { readStamp, sameExpiries, sameIncarnations, writeStamp } from "./hlc.ts";
import { readPath, writePath } from "./path.ts";
import type { Cell, OpenRow, Row } from "./row.ts";
import { closeRow, largeCells, putCell } from "./row.ts";

// The canonical binary encoding of rows.

// The format in which replicas store the row of a key. Actors and stamps are listed in tables, in the order in which
// cells first use them. The cells are sorted by dot. So a row has exactly one encoding, and equal rows have equal
// bytes.
const VERSION = 1;
/** The version of rows that end with a record of duplicates (duplicates.ts). */
export const WITH_DUPLICATES = 2;

export function encodeRow(row: Row): Uint8Array {
  const out = new Writer();
  const cells = inOrder([...row.cells.values()]);
  const actors: ActorId[] = [];
  for (const { dot } of cells) if (dot.actor !== actors.at(-1)) actors.push(dot.actor);
  const stamps = stampTable(cells);
  out.u8(row.copies ? WITH_DUPLICATES : VERSION).uint(actors.length);
  for (const actor of actors) out.text(actor);
  out.uint(stamps.list.length);
  for (let i = 0; i < stamps.list.length; i++)
    writeStamp(out, stamps.list[i] as Stamp, i > 0 ? stamps.list[i - 1] : undefined);
  out.uint(cells.length);
  for (const { dot, stamp, path, content } of cells) {
    out.uint(actors.indexOf(dot.actor)).uint(dot.seq);
    out.uint(stamps.indexes?.get(stamp) ?? 0);
    writePath(out, path);
    writeContent(out, content);
  }
  writeDots(out, [...row.stubs.values()]);
  if (row.copies) writeDuplicates(out, row.copies);
  return out.finish();
}

/** Encodes a row from which some cells may have been filtered out, for example for a reader. */
export function encodePartialRow(row: Row): Uint8Array {
  return encodeRow(withoutDanglingDuplicates(row));
}

/** An upper bound of the length of `encodeRow`. For a large row, only blocks of cells whose size isn't memoized yet are
 *  encoded. */
export function rowBytesMax(row: Row): number {
  const large = largeCells(row);
  if (!large || row.stubs.size > 0 || row.copies) return encodeRow(row).length;
  const sizes = large.each(sizeIn);
  const total = (of: (size: Size) => number): number => sizes.reduce((sum, size) => sum + of(size), 0);
  const indexes = uintBytes(new Set(sizes.flatMap(({ actors }) => actors)).size) + uintBytes(total((s) => s.stamps));
  return HEAD_BYTES_MAX + total(({ bytes }) => bytes) + large.size * indexes;
}

interface Size {
  /** Excludes each cell's indexes into the tables of actors and stamps. */
  readonly bytes: number;
  readonly actors: readonly ActorId[];
  readonly stamps: number;
}

const sizeIn: Summarizer<Cell, Size> = (cells) => {
  const actors = [...new Set(cells.map(({ dot }) => dot.actor))];
  const stamps = new Set(cells.map(({ stamp }) => stamp));
  const out = new Writer();
  for (const actor of actors) out.text(actor);
  for (const stamp of stamps) writeStamp(out, stamp);
  for (const { dot, path, content } of cells) {
    out.uint(dot.seq);
    writePath(out, path);
    writeContent(out, content);
  }
  return { bytes: out.finishInto(({ length }) => length), actors, stamps: stamps.size };
};

/** The version, the lengths of three lists, and no stubs. */
const HEAD_BYTES_MAX = 32;

function uintBytes(number: number): number {
  return number < 128 ? 1 : 1 + uintBytes(number / 128);
}

/** Sorts only if needed: the cells are already in order if one entry wrote the row, or several entries in turn. */
function inOrder(cells: Cell[]): Cell[] {
  for (let i = 1; i < cells.length; i++)
    if (compareDots((cells[i - 1] as Cell).dot, (cells[i] as Cell).dot) > 0)
      return cells.sort((a, b) => compareDots(a.dot, b.dot));
  return cells;
}

/** The distinct stamps in order of first use, and the index of each stamp object in that list. `indexes` is null if all
 *  cells share one object. That is the common case and needs no comparisons, because the cells of one entry share their
 *  stamp. */
function stampTable(cells: readonly Cell[]): { list: readonly Stamp[]; indexes: ReadonlyMap<Stamp, number> | null } {
  const first = cells[0]?.stamp;
  if (first && cells.every(({ stamp }) => stamp === first)) return { list: [first], indexes: null };
  const stamps = new DistinctStamps();
  const indexes = new Map<Stamp, number>();
  for (const { stamp } of cells) if (!indexes.has(stamp)) indexes.set(stamp, stamps.indexOf(stamp));
  return { list: stamps.list, indexes };
}

/** A set of stamps, indexed by time. A row may have thousands of stamps, and few distinct stamps have the same time. */
class DistinctStamps {
  readonly list: Stamp[] = [];
  readonly #byTime = new Map<number, number[]>();

  /** Returns the index of an equal stamp. Appends the stamp if there is none. */
  indexOf(stamp: Stamp): number {
    const { ms, counter } = stamp.hlc;
    // Above 2^53 some times map to the same number, which only causes more comparisons.
    const time = ms * 65_536 + counter;
    const sameTime = this.#byTime.get(time);
    const known = sameTime?.find((at) => sameStamp(this.list[at] as Stamp, stamp));
    if (known !== undefined) return known;
    const index = this.list.push(stamp) - 1;
    if (sameTime) sameTime.push(index);
    else this.#byTime.set(time, [index]);
    return index;
  }
}

function sameStamp(a: Stamp, b: Stamp): boolean {
  return (
    a.hlc.ms === b.hlc.ms &&
    a.hlc.counter === b.hlc.counter &&
    a.suspect === b.suspect &&
    a.author === b.author &&
    a.reason === b.reason &&
    sameIncarnations(a, b) &&
    sameExpiries(a, b)
  );
}

/** True if a stamp is listed twice. */
function hasDuplicates(stamps: readonly Stamp[]): boolean {
  const distinct = new DistinctStamps();
  return stamps.some((stamp, i) => distinct.indexOf(stamp) !== i);
}

/** Throws InputError on anything but what `encodeRow` makes, and on more than `maxStubs` stubs. */
export function decodeRow(bytes: Uint8Array, maxStubs?: number): Row {
  const input = new Reader(bytes);
  const version = input.u8();
  if (version !== VERSION && version !== WITH_DUPLICATES)
    throw new InputError("bad-encoding", "unknown version of a row");
  const actors = readActors(input);
  const stamps: Stamp[] = [];
  for (let left = input.count(5); left > 0; left--) stamps.push(readStamp(input, stamps.at(-1)));
  const row: OpenRow = { cells: new Map(), stubs: new Map() };
  readCells(input, actors, stamps, row);
  for (const dot of readDots(input, maxStubs)) row.stubs.set(dotKey(dot), dot);
  if (version === WITH_DUPLICATES) row.copies = readDuplicates(input, row.cells);
  input.end();
  for (const key of row.stubs.keys())
    if (row.cells.has(key)) throw new InputError("bad-encoding", "a dot is both live and removed");
  return closeRow(row);
}

/** The number of cells in an encoded row, without decoding them. */
export function countCells(bytes: Uint8Array): number {
  const input = new Reader(bytes);
  input.u8();
  readActors(input);
  let stamp: Stamp | undefined;
  for (let left = input.count(5); left > 0; left--) stamp = readStamp(input, stamp);
  return input.count(5);
}

function readActors(input: Reader): ActorId[] {
  const actors: ActorId[] = [];
  for (let left = input.count(2); left > 0; left--) {
    const actor = parseActorId(input.text());
    if (compareText(actors.at(-1) ?? "", actor) >= 0)
      throw new InputError("bad-encoding", "a row's actors are not in order");
    actors.push(actor);
  }
  return actors;
}

function readCells(input: Reader, actors: readonly ActorId[], stamps: readonly Stamp[], row: OpenRow): void {
  let last: Cell | undefined;
  let usedActors = 0;
  let usedStamps = 0;
  for (let left = input.count(5); left > 0; left--) {
    const actorIndex = input.uint();
    const seq = input.uint();
    const stampIndex = input.uint();
    const actor = actors[actorIndex];
    const stamp = stamps[stampIndex];
    if (actor === undefined || stamp === undefined || actorIndex > usedActors || stampIndex > usedStamps || seq < 1)
      throw new InputError("bad-encoding", "a cell has an invalid actor, stamp or seq");
    usedActors = Math.max(usedActors, actorIndex + 1);
    usedStamps = Math.max(usedStamps, stampIndex + 1);
    const cell: Cell = { dot: { actor, seq }, path: readPath(input), content: readContent(input), stamp };
    if (last && compareDots(last.dot, cell.dot) >= 0)
      throw new InputError("bad-encoding", "a row's cells are not in order");
    putCell(row, cell);
    last = cell;
  }
  if (usedActors !== actors.length || usedStamps !== stamps.length || hasDuplicates(stamps))
    throw new InputError("bad-encoding", "a row lists an unused or duplicate actor or stamp");
}
