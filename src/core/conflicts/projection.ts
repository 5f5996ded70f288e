import type { Bounded, Cell, DocumentContent, ElementValue, Row, SlotType, TypeName } from "../../../crdt/index.ts";
import {
  bounded,
  counter,
  decodeElement,
  largeCells,
  plainCountsAmong,
  set,
  slotTypeOf,
  typesAtKey,
} from "../../../crdt/index.ts";
import { assert, present } from "../../kernel/assert.ts";
import { compareText } from "../../kernel/bytes.ts";
import { withMergedPatches } from "./concurrent-patches.ts";
import { latest } from "./orderings.ts";
import { LWW, type Policy } from "./policy.ts";
import { cellsAsRead, contendersAtKey, isApartFromHash, isOfNumber } from "./redis-numbers.ts";
import type { ShownRegister } from "./register-merge.ts";
import { leading, policyOver, showRegister } from "./resolution-rules.ts";

// The projection of a row: the one value that readers see, computed from its siblings under a policy. It is never stored, so no policy
// loses data (I4).

/** The visible value of a row. It depends only on the row and the policy. */
export type Shown =
  | ShownRegister
  | { readonly type: "counter"; readonly value: bigint; readonly bounds?: Pick<Bounded, "min" | "max"> }
  | { readonly type: "flag"; readonly value: true }
  | { readonly type: "set"; readonly elements: readonly ElementValue[] }
  /** The row has only the cells that the library merges into the document. `json` is present only after the document was read. */
  | {
      readonly type: "document";
      readonly engine: DocumentContent["engine"];
      readonly cells: readonly Cell[];
      readonly json?: string;
    }
  | { readonly type: "map"; readonly fields: ReadonlyMap<string, Shown> };

/** Returns null for a row without live dots: its key is absent. */
export function project(row: Row, policy: Policy = LWW): Shown | null {
  return row.cells.size === 0 ? null : projectAt(cellsOf(row), 0, policy);
}

/** The cells of a row, at the paths where readers see them. Whatever shows a row's values or conflicts starts here. */
export function cellsOf(row: Row): readonly Cell[] {
  return joinedCells([...row.cells.values()]);
}

/** Joins concurrent patches, the two types of a Redis number, and a bounded counter with plain counts. Returns its argument
 *  if there are none. */
export function joinedCells(stored: readonly Cell[]): readonly Cell[] {
  const cells = withMergedPatches(cellsAsRead(stored));
  const counts = plainCountsAmong(cells);
  if (counts.length === 0) return cells;
  const inStock = new Set(counts);
  return cells.map((cell): Cell | StockCell => (inStock.has(cell) ? { ...cell, isInStock: true } : cell));
}

/** A count that is read as a part of the bounded counter at its path (crdt/escrow/escrow-plain-counts.ts). */
interface StockCell extends Cell {
  readonly isInStock: true;
}

/** The type of a row's visible value. Returns null if the caller must use `project`: for rows with several concurrent types, and for small
 *  rows, where `project` is cheap. A row with one register has a fast path, because each response to a PUT calls this. */
export function typeShown(row: Row): Shown["type"] | null {
  const only = row.cells.size === 1 ? row.cells.values().next().value : undefined;
  if (only?.path.length === 0 && only.content.kind === "register") return "register";
  const large = largeCells(row);
  const [type, another] = large ? typesAtKey(large) : [];
  if (type === undefined || another !== undefined) return null;
  return type === "bounded" ? "counter" : type;
}

/** A document's type is its library: Yjs and Automerge documents don't merge, so they clash like two types.
 *  So do two maps, if one is a Redis `number` and the other a hash (redis-numbers.ts). */
type PlaceType = Exclude<SlotType, "document"> | DocumentContent["engine"] | "map" | "number";

/** One path of a row. `depth` is the length of the path. */
export interface RowPosition {
  readonly depth: number;
  /** The cells at this path, by type. More than one type is a clash. */
  readonly slots: ReadonlyMap<PlaceType, readonly Cell[]>;
}

export function typeAt(cell: Cell, depth: number): PlaceType {
  const { path, content } = cell;
  if (path.length > depth) return depth === 0 && isApartFromHash(cell) ? "number" : "map";
  if (content.kind === "document") return content.engine;
  if ("isInStock" in cell) return "bounded";
  const type = slotTypeOf(content);
  assert(type !== "document", "it is none");
  return type;
}

/** The type's name as users know it. */
export function nameOfType(type: PlaceType): TypeName {
  if (type === "number") return "map";
  return type === "yjs" || type === "automerge" ? "document" : type;
}

/** The cells in the fields of a place. */
export function cellsInFields({ slots }: RowPosition): readonly Cell[] {
  const [map = [], number] = [slots.get("map"), slots.get("number")];
  return number ? [...number, ...map] : map;
}

export function placeOf(cells: readonly Cell[], depth: number): RowPosition {
  const slots = new Map<PlaceType, Cell[]>();
  for (const cell of cells) {
    const type = typeAt(cell, depth);
    const slot = slots.get(type);
    if (slot) slot.push(cell);
    else slots.set(type, [cell]);
  }
  return { depth, slots };
}

/** The cells below a map, by field. The fields are sorted by UTF-16 code units. */
export function fieldsOf(cells: readonly Cell[], depth: number): [string, Cell[]][] {
  const fields = new Map<string, Cell[]>();
  for (const cell of cells) {
    const name = present(cell.path[depth], "a map's cells have a field");
    const field = fields.get(name);
    if (field) field.push(cell);
    else fields.set(name, [cell]);
  }
  return [...fields].sort(([a], [b]) => compareText(a, b));
}

/** Where types clash, one cell's type wins: that of the latest cell, unless the policy prefers another writer.
 *  A Redis number competes with a register at its key as in GET: by its `$value`, however late its increments are. */
export function winnerAt(cells: readonly Cell[], depth: number, policy: Policy): Cell {
  if (depth > 0 || cells.length === 1) return leading(cells, policyOver(cells, policy));
  const leader = leading(contendersAtKey(cells), policy);
  const isAtKey = ({ path, content }: Cell): boolean => path.length === 0 && content.kind === "register";
  if (!(isAtKey(leader) || isOfNumber(leader)) || !cells.some(isAtKey)) return leader;
  const { slots } = placeOf(cells, 0);
  const number = slots.get("number") ?? slots.get("map");
  if (!number?.every(isOfNumber)) return leader;
  const values = number.filter(({ path, content }) => path.length === 1 && content.kind === "register");
  const registers = [...cells.filter(isAtKey), ...values];
  return showRegister(registers, policy).cell ?? latest(registers);
}

/** The visible value of the cells at one path. `depth` is the length of the path. */
export function projectAt(cells: readonly Cell[], depth: number, policy: Policy): Shown {
  const { slots } = placeOf(cells, depth);
  const type = typeAt(winnerAt(cells, depth, policy), depth);
  return projectSlot(type, present(slots.get(type), "the winner's slot"), depth, policy);
}

export function projectSlot(type: PlaceType, cells: readonly Cell[], depth: number, policy: Policy): Shown {
  switch (type) {
    case "register":
      return showRegister(cells, policy);
    case "counter":
      return { type, value: counter.show(cells) };
    case "bounded": {
      const { value, ...bounds } = bounded.show(cells);
      return { type: "counter", value, bounds };
    }
    case "flag":
      return { type, value: true };
    case "set":
      return { type, elements: set.show(cells).map(decodeElement) };
    case "yjs":
    case "automerge":
      return { type: "document", engine: type, cells };
    case "map":
    case "number":
      return {
        type: "map",
        fields: new Map(fieldsOf(cells, depth).map(([name, inside]) => [name, projectAt(inside, depth + 1, policy)])),
      };
  }
}

export type ShownDocument = Extract<Shown, { readonly type: "document" }>;

/** The document in a row, whether it is visible or not. If there are two, the one that was edited last. */
export function documentIn({ cells }: Row): ShownDocument | null {
  const edits = [...cells.values()].filter(({ content }) => content.kind === "document");
  if (edits.length === 0) return null;
  const { content } = latest(edits);
  assert(content.kind === "document", "it is one of these");
  const { engine } = content;
  return { type: "document", engine, cells: edits.filter((cell) => typeAt(cell, cell.path.length) === engine) };
}
