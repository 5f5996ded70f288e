import type { BackOp, Cell, Content, SlotType } from "../../../crdt/index.ts";
import { bounded, countedAgain, register, slotTypeOf } from "../../../crdt/index.ts";
import { InputError } from "../kernel/assert.ts";

// Undoes a resolution or a deletion by a compensating write, because a removed dot can never come back.

/** Begins the reason of each write of an undo. */
export const UNDOES = "undoes ";

/** The operations that put removed values back, beside whatever stands there now. They leave out documents, whose bytes are stored
 *  elsewhere. Throws InputError `not-kept` for a counter with bounds, because nodes that held a share of it may have counted since. */
export function bringBack(lost: readonly Cell[], featureLevel: number): BackOp[] {
  const slots = new Map<string, { readonly path: readonly string[]; readonly type: SlotType; cells: Cell[] }>();
  for (const cell of lost) {
    const type = slotTypeOf(cell.content);
    const name = JSON.stringify([type, cell.path]);
    const slot = slots.get(name) ?? { path: cell.path, type, cells: [] };
    slot.cells.push(cell);
    slots.set(name, slot);
  }
  return [...slots.values()]
    .filter(({ type }) => type !== "document")
    .map(({ path, type, cells }) => ({ path, back: contentsOf(type, cells, featureLevel) }));
}

function contentsOf(type: SlotType, cells: readonly Cell[], featureLevel: number): Content[] {
  if (type === "counter") return countedAgain(cells, featureLevel);
  if (type === "bounded") {
    const said = Object.entries(bounded.show(cells)).filter(([, value]) => value !== null);
    const begin = `{"op":"bound",${said.map(([name, value]) => `"${name}":${value}`).join(",")}}`;
    throw new InputError(
      "not-kept",
      `a counter with bounds can't come back: nodes may have gone on counting what they held of it. To have it again, delete what stands there and begin it anew: ${begin}`,
    );
  }
  if (type === "flag") return [{ kind: "flag" }];
  // Values that several had written alike stand there once.
  if (type === "register") return register.show(cells).flatMap(({ cells: [one] }) => (one ? [one.content] : []));
  return cells.map(({ content }) => content);
}
