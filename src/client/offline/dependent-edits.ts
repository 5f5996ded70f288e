import { COUNT_OPS, LOWERING_OPS } from "../op.ts";
import { placeOf, undoes } from "../places.ts";
import type { Edit, Part, Refusal } from "./device.ts";

// Decides which waiting edits are refused together with an earlier edit: they were made for a record that had it.

type Depends = (earlier: Part, later: Part, edit: Edit) => unknown;

/** Returns the later edits that depend on the listed edits, or on one another, with their refusal.
 *  @param waiting in the order of the queue */
export function dependentsOf(
  listed: readonly Edit[],
  waiting: readonly Edit[],
  { slug, detail }: Refusal,
  depends: Depends = byTheRules,
): Edit[] {
  const byKey = new Map<string, (readonly [Part, Edit])[]>();
  const note = (edit: Edit): void => {
    for (const part of edit.parts) if (!byKey.get(part.key)?.push([part, edit])) byKey.set(part.key, [[part, edit]]);
  };
  for (const edit of listed) note(edit);
  const refusal = { slug, detail: `an earlier edit was refused: ${detail}`, isBehind: true };
  // An edit that is still on its way to the disk has no number under which its refusal could be stored.
  return waiting.flatMap((later) => {
    const [, cause] =
      later.parts
        .map((part) => byKey.get(part.key)?.find(([earlier, edit]) => edit.n < later.n && depends(earlier, part, edit)))
        .find(Boolean) ?? [];
    if (!cause || later.n === Infinity || listed.some(({ name }) => name === later.name)) return [];
    const edit = { ...later, refusal, isAsked: later.isAsked || cause.isAsked };
    note(edit);
    return edit;
  });
}

function byTheRules(earlier: Part, later: Part, { parts, saw, isAsked, taken, refusal }: Edit): unknown {
  const isInDoubt = isAsked && !taken && !refusal?.isBehind;
  const counts = isInDoubt ? earlier.ops.filter((op) => COUNT_OPS.has(placeOf(op)[0].op)) : [];
  return (
    later.onlyIf ||
    givesBack(earlier, later) ||
    // Later edits were meant for the new record, and not for one that another user has at the key, or that the edit deletes.
    parts.some(({ ops }, at) => ops[0]?.op === "delete" || (saw?.[at]?.isNew ?? saw?.[at]?.revision === null)) ||
    // If a node has taken those counts, only that node knows their ranges.
    later.ops.some((op) => counts.some((count) => undoes(op, count)))
  );
}

/** To give back what was never taken would raise the stock. */
function givesBack(earlier: Part, later: Part): boolean {
  return namesIn(earlier).some((name) => LOWERING_OPS.has(name)) && namesIn(later).includes("giveBack");
}

/** For `again()`: a user may overrule a plain refusal of the earlier edit, except by giving back what that edit has not taken. */
export const whileListed: Depends = (earlier, later, edit) =>
  edit.isAsked ? byTheRules(earlier, later, edit) : givesBack(earlier, later);

function namesIn({ ops }: Part): string[] {
  return ops.map((op) => placeOf(op)[0].op);
}
