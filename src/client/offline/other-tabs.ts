// Nodes take all of a device's own values for seen by its next edit. But a tab hears of another tab's edit only a moment later, and not
// while it shows a dialog.

import { type Op, undoesTtl } from "../op.ts";
import { undoes } from "../places.ts";
import type { Copy } from "./copy.ts";
import type { Edit, Part } from "./device.ts";
import { type Work, workOn } from "./own-ops.ts";

// Each remembered operation stores the name of its tab.
const TAB_CHARS = 8;

/** Returns what a new edit with this name stores about its tab. */
export function tabOf(copy: Copy, parts: readonly Part[], name: string): Pick<Edit, "tab" | "heardTo"> {
  copy.tab ??= name.slice(-TAB_CHARS);
  const { tab, pending, place } = copy;
  const lastHeard = ({ key }: Part): number => pending.get(key)?.findLast(({ edit }) => edit.tab !== tab)?.edit.n ?? 0;
  return { tab, heardTo: parts.reduce((last, part) => Math.max(last, lastHeard(part)), place.counted) };
}

/** Returns the edits before the first one that conflicts with an earlier edit of which its tab had not heard. */
export function beforeTabConflict(copy: Copy, edits: readonly Edit[]): readonly Edit[] {
  const ofOthers = new Map<string, readonly Work[]>();
  const end = edits.findIndex(({ parts, n, tab, heardTo = n }) =>
    parts.some((part) => {
      const work = ofOthers.get(tab + part.key) ?? workOn(copy, part.key).filter((one) => one.tab && one.tab !== tab);
      ofOthers.set(tab + part.key, work);
      return work.some((one) => heardTo < one.n && one.n < n && conflicts(part, one));
    }),
  );
  return end < 0 ? edits : edits.slice(0, end);
}

function conflicts({ ops, ttl, onlyIf }: Part, earlier: Work): unknown {
  const destroys = (op: Op): boolean => undoes(op, earlier.op) && JSON.stringify(op) !== JSON.stringify(earlier.op);
  return (
    ops.some(destroys) ||
    undoesTtl(ttl, earlier.ttl) ||
    undoesTtl(earlier.ttl, ttl) ||
    (onlyIf && earlier.op.op === "delete")
  );
}
