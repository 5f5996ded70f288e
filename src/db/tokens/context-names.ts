import {
  type Cell,
  type Dot,
  findCells,
  hasId,
  idOf,
  idOfDot,
  isOfCounter,
  type LargeCells,
  largeCells,
  type Names,
  namesOf,
  type Row,
  rangesOfSums,
} from "../../../crdt/index.ts";
import type { Reader, Writer } from "../../kernel/bytes.ts";
import { parseActorId } from "../../kernel/ids.ts";
import { digestOfEarlier, latestSums, type SeenSums, sumsIn } from "../../replica/api.ts";

// The names in a `Starling-Context`. Most contexts need none, because the id of a value follows from its dot. A
// context adds the ids of the other values, so that it survives a move. It also adds the state of each counter, so that a removal takes
// exactly the counts that its writer saw.

function isNamedByDot({ content }: Cell): boolean {
  if (content.kind === "register") return content.id === undefined && content.origin === undefined;
  return !("id" in content) && content.kind !== "share" && !isOfCounter(content);
}

const areNamedByDots: Parameters<LargeCells["each"]>[0] = (cells) => cells.every(isNamedByDot);

export function needsNames(row: Row): boolean {
  const large = largeCells(row);
  if (large) return !large.each(areNamedByDots).every(Boolean);
  for (const cell of row.cells.values()) if (!isNamedByDot(cell)) return true;
  return false;
}

/** @param dots the dots that the context lists. Their actors are not repeated */
export function writeNames(out: Writer, row: Row, dots: readonly Dot[]): void {
  writeWithSums(out, row, dots, sumsIn(row));
}

/** Like `writeNames`, but lists only the sums of each node's latest run, and ends with a digest of the others
 *  (replica/write/earlier-sums.ts). */
export function writeCompactNames(out: Writer, row: Row, dots: readonly Dot[]): void {
  const sums = sumsIn(row);
  writeWithSums(out, row, dots, latestSums(sums));
  out.uint(digestOfEarlier(sums));
}

function writeWithSums(out: Writer, row: Row, dots: readonly Dot[], sums: readonly SeenSums[]): void {
  const cells = [...row.cells.values()];
  const { stocks } = namesOf(findCells(row, "share"));
  const ids = new Set(cells.filter((cell) => hasId(cell) && idOf(cell) !== idOfDot(cell.dot)).map(idOf));
  const values = [...ids].filter((id) => !stocks.some((stock) => stock.id === id));
  out.uint(values.length);
  for (const id of values) out.uint(id);
  out.uint(stocks.length);
  for (const { id, place = 0, value } of stocks) out.uint(id).uint(place).text(String(value));
  const actors = actorsOf(dots);
  out.uint(sums.length);
  for (const { actor, base, plus, minus } of sums) {
    out.uint(actors.indexOf(actor) + 1);
    if (!actors.includes(actor)) out.text(actor);
    out.uint(base).bigUint(plus).bigUint(minus);
  }
}

/** Returns the names of counters, and the ids of the other values that don't follow from their dots. */
export function readNames(input: Reader, dots: readonly Dot[]): { counters: Names; ids: number[] } {
  const ids = Array.from({ length: input.count(1) }, () => input.uint());
  const stocks = Array.from({ length: input.count(3) }, () => ({
    id: input.uint(),
    place: input.uint(),
    value: BigInt(input.text()),
  }));
  const actors = actorsOf(dots);
  const ranges = Array.from({ length: input.count(4) }, () => {
    const actor = actors[input.uint() - 1] ?? parseActorId(input.text());
    return rangesOfSums({ actor, base: input.uint(), plus: input.bigUint(), minus: input.bigUint() });
  }).flat();
  return { counters: { ids: stocks.map(({ id }) => [id, id]), ranges, stocks }, ids };
}

function actorsOf(dots: readonly Dot[]): Dot["actor"][] {
  return [...new Set(dots.map(({ actor }) => actor))].sort();
}
