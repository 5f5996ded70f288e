import type { BackOp, Cell, Content, SlotType } from "../../../crdt/index.ts";
import { bounded, comparePaths, countedAgain, register, slotTypeOf, startsWith } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { asOverwrite, withMergedPatches } from "./concurrent-patches.ts";
import { traceOfRepeat } from "./field-provenance.ts";
import { contentOf, later, latest, originOf } from "./orderings.ts";
import type { Policy } from "./policy.ts";
import { policyOver, showRegister } from "./resolution-rules.ts";

// Undoes a resolution or a deletion by a compensating write, because a removed dot can never come back.

/** The prefix of the reason of each write that an undo makes. */
export const UNDOES = "undoes ";

/** The operations that restore removed values as siblings of the current values. Documents are left out, because their bytes are stored
 *  elsewhere. Throws InputError `not-kept` for a bounded counter, because nodes that held a share of it may have counted since.
 *  @param policy if given, it ranks and merges the registers as it did before they were removed */
export function bringBack(lost: readonly Cell[], policy?: Policy): BackOp[] {
  const slots = new Map<string, { readonly path: readonly string[]; readonly type: SlotType; cells: Cell[] }>();
  for (const cell of withMergedPatches(lost).map(withoutPatch)) {
    const type = slotTypeOf(cell.content);
    const name = JSON.stringify([type, cell.path]);
    const slot = slots.get(name) ?? { path: cell.path, type, cells: [] };
    slot.cells.push(cell);
    slots.set(name, slot);
  }
  // Values other than registers get the undo's time. Of two types at one path the later wins, so they must be written in their old order.
  const inOrder = [...slots.values()].sort((a, b) => later(latest(a.cells), latest(b.cells)));
  const ranking = hasClash(inOrder) ? undefined : policy;
  return inOrder
    .filter(({ type }) => type !== "document")
    .map(({ path, type, cells }) => ({
      path,
      back: ranking && type === "register" ? rankedAsBefore(cells, ranking) : contentsOf(type, cells),
    }));
}

/** A restored value gets a new dot, by which it would seem to have seen the patches that came after it. */
function withoutPatch(cell: Cell): Cell {
  return cell.content.kind === "register" ? { ...cell, content: asOverwrite(cell.content) } : cell;
}

/** True if two slots have one path, or one lies inside another. */
function hasClash(slots: readonly { readonly path: readonly string[] }[]): boolean {
  const paths = slots.map(({ path }) => path).sort(comparePaths);
  return paths.some((path, at) => at > 0 && startsWith(path, paths[at - 1] ?? []));
}

/** Each value keeps its original origin and trace, because the undo gives all values the same writer and time. */
function rankedAsBefore(cells: readonly Cell[], policy: Policy): Content[] {
  const isMerged = policyOver(cells, policy).name === "json-merge";
  return register.show(cells).map(({ cells: equalCells }) => {
    const cell = showRegister(equalCells, policy).cell ?? latest(equalCells);
    return { ...contentOf(cell), origin: originOf(cell), ...(isMerged && { trace: traceOfRepeat(cell) }) };
  });
}

function contentsOf(type: SlotType, cells: readonly Cell[]): Content[] {
  if (type === "counter") return countedAgain(cells);
  if (type === "bounded") {
    const fields = Object.entries(bounded.show(cells)).filter(([, value]) => value !== null);
    const createOp = `{"op":"bound",${fields.map(([name, value]) => `"${name}":${value}`).join(",")}}`;
    throw new InputError(
      "not-kept",
      `a counter with bounds can't be restored, because nodes may have kept using their shares of it. Delete the current value and create the counter again: ${createOp}`,
    );
  }
  if (type === "flag") return [{ kind: "flag" }];
  // Equal values from several writers are restored once.
  if (type === "register") return register.show(cells).flatMap(({ cells: [first] }) => (first ? [first.content] : []));
  return cells.map(({ content }) => content);
}
