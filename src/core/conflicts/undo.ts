import type { BackOp, Cell, Content, SlotType } from "../../../crdt/index.ts";
import { bounded, comparePaths, countedAgain, register, slotTypeOf, startsWith } from "../../../crdt/index.ts";
import { InputError } from "../kernel/assert.ts";
import { traceOfRepeat } from "./field-provenance.ts";
import { contentOf, later, latest, originOf } from "./orderings.ts";
import type { Policy } from "./policy.ts";
import { showRegister } from "./resolution-rules.ts";

// Undoes a resolution or a deletion by a compensating write, because a removed dot can never come back.

/** Begins the reason of each write of an undo. */
export const UNDOES = "undoes ";

/** The operations that put removed values back, beside whatever stands there now. They leave out documents, whose bytes are stored
 *  elsewhere. Throws InputError `not-kept` for a counter with bounds, because nodes that held a share of it may have counted since.
 *  @param policy if given, it ranks and merges the registers as it did before they were removed. That needs feature level 2 */
export function bringBack(lost: readonly Cell[], featureLevel: number, policy?: Policy): BackOp[] {
  const slots = new Map<string, { readonly path: readonly string[]; readonly type: SlotType; cells: Cell[] }>();
  for (const cell of lost) {
    const type = slotTypeOf(cell.content);
    const name = JSON.stringify([type, cell.path]);
    const slot = slots.get(name) ?? { path: cell.path, type, cells: [] };
    slot.cells.push(cell);
    slots.set(name, slot);
  }
  // Values of other types come back with the undo's time. Of two types at one place the later shows, so their order must tell that.
  const inOrder = [...slots.values()].sort((a, b) => later(latest(a.cells), latest(b.cells)));
  const ranking = hasClash(inOrder) ? undefined : policy;
  return inOrder
    .filter(({ type }) => type !== "document")
    .map(({ path, type, cells }) => ({
      path,
      back: ranking && type === "register" ? rankedAsBefore(cells, ranking) : contentsOf(type, cells, featureLevel),
    }));
}

/** True if two slots have one path, or one lies inside another. */
function hasClash(slots: readonly { readonly path: readonly string[] }[]): boolean {
  const paths = slots.map(({ path }) => path).sort(comparePaths);
  return paths.some((path, at) => at > 0 && startsWith(path, paths[at - 1] ?? []));
}

/** Each value has the origin and the trace that it had, because the undo gives all of them one writer and one time. */
function rankedAsBefore(cells: readonly Cell[], policy: Policy): Content[] {
  const isMerged = policy.name === "json-merge";
  return register.show(cells).map(({ cells: alike }) => {
    const cell = showRegister(alike, policy).cell ?? latest(alike);
    return { ...contentOf(cell), origin: originOf(cell), ...(isMerged && { trace: traceOfRepeat(cell) }) };
  });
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
