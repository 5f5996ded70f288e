import type { Cell } from "../../../crdt/index.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { mergeJson } from "./json-merge.ts";
import { elementsOf, jsonOf } from "./json-text.ts";
import { contentOf, inTime, latest } from "./orderings.ts";

// The merging policies for registers: the union of JSON arrays, and the merge of JSON objects.

export interface ShownRegister {
  readonly type: "register";
  readonly contentType: string;
  readonly bytes: Uint8Array;
  /** The cell with this value; null if the value was merged from several cells. */
  readonly cell: Cell | null;
  /** Only for values that were merged by fields: the fields that several writers had changed. */
  readonly contested?: readonly (readonly string[])[];
}

export function valueIn(cell: Cell): ShownRegister {
  const { contentType, bytes } = contentOf(cell);
  return { type: "register", contentType, bytes, cell };
}

/** Joins JSON arrays without duplicates: first the elements of the latest value, then those that only other values have. Returns null if
 *  a value isn't a JSON array. */
export function unionOf(cells: readonly Cell[]): ShownRegister | null {
  const elements = new Set<string>();
  for (const cell of inTime(cells).reverse()) {
    const json = jsonOf(contentOf(cell));
    const own = json === null ? null : elementsOf(json);
    if (own === null) return null;
    for (const element of own) elements.add(element);
  }
  return mergedRegister(cells, `[${[...elements].join(",")}]`);
}

/** Merges JSON objects field by field. Returns null if a value isn't JSON. */
export function mergeOf(cells: readonly Cell[]): ShownRegister | null {
  const merged = mergeJson(cells);
  if (merged === null) return null;
  const shown = mergedRegister(cells, merged.json);
  return merged.contested.length > 0 ? { ...shown, contested: merged.contested } : shown;
}

/** Returns a sibling that equals the merged JSON if there is one, so that the value keeps the bytes that its writer sent. */
function mergedRegister(cells: readonly Cell[], json: string): ShownRegister {
  const same = cells.filter((cell) => jsonOf(contentOf(cell)) === json);
  if (same.length > 0) return valueIn(latest(same));
  return { type: "register", contentType: contentOf(latest(cells)).contentType, bytes: utf8(json), cell: null };
}
