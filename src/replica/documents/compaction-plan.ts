import type { Dot, DotKey, Part, Steps } from "../../../crdt/index.ts";
import { chainsOf, valueInSteps } from "../../../crdt/index.ts";

// The pure planner of document compaction. Each edit is stored as a part, so parts must be merged to keep loading fast.

/** Edits of one author within this time become one part in the history. The history still shows who wrote what and
 *  when, and a document that users edited for hours has hundreds of parts instead of a hundred thousand. */
const SPAN_MS = 60_000;

export interface CompactionPlan {
  /** Chains of parts that become one part each, and keep what was deleted in them. */
  readonly merge: readonly (readonly Part[])[];
  /** Chains from the document's beginning, older than the history: each becomes one part without what was deleted. */
  readonly compact: readonly (readonly Part[])[];
  /** Parts on which no live edit builds, and that are older than the history. Nodes that haven't received their
   *  deletion may still extend them. */
  readonly drop: readonly Dot[];
}

/** Plans which parts of a document to merge or drop. `isSettled` says that nobody will extend an edit's base any more.
 *  Compaction is local to each node: as a replicated write, it would bring back a document that is deleted
 *  concurrently. */
export function* planCompaction(
  parts: ReadonlyMap<DotKey, Part>,
  live: readonly Dot[],
  { isSettled, historyFromMs }: { readonly isSettled: (dot: Dot) => boolean; readonly historyFromMs: number },
): Steps<CompactionPlan> {
  const value = yield* valueInSteps(live, parts);
  // Some parts are missing, and repair will bring them. Until then the plan does nothing.
  if (value.missing.length > 0) return { merge: [], compact: [], drop: [] };
  const isPast = ({ stamp }: Part): boolean => stamp.hlc.ms < historyFromMs;
  const mayMerge = (older: Part, newer: Part): boolean => {
    if (!isSettled(older.dot) || !isSettled(newer.dot) || isPast(older) !== isPast(newer)) return false;
    return isPast(newer) || (sameWriter(older, newer) && spanOf(older) === spanOf(newer));
  };
  const chains = yield* chainsOf(value.parts, mayMerge);
  const isExpiredFromStart = ([first, ...rest]: readonly Part[]): boolean =>
    first?.extends.length === 0 && isPast(rest.at(-1) ?? first);
  const merge = chains.filter((chain) => !isExpiredFromStart(chain));
  const compact = chains.filter(isExpiredFromStart);
  const reached = new Set(value.parts);
  const mayDrop = (part: Part): boolean => !reached.has(part) && isPast(part) && isSettled(part.dot);
  const staying = [...parts.values()].filter((part) => !mayDrop(part));
  if (staying.length === parts.size) return { merge, compact, drop: [] };
  const dots = staying.map(({ dot }) => dot);
  const needed = new Set((yield* valueInSteps(dots, parts)).parts);
  return { merge, compact, drop: [...parts.values()].filter((part) => !needed.has(part)).map(({ dot }) => dot) };
}

/** The reason of an undo says what it undid, and later undos read that (history.ts), so such parts must not be merged
 *  with others. */
function sameWriter({ stamp: a }: Part, { stamp: b }: Part): boolean {
  return a.author === b.author && a.reason === b.reason;
}

function spanOf({ stamp }: Part): number {
  return Math.floor(stamp.hlc.ms / SPAN_MS);
}

export function dotsBelowTop(chain: readonly Part[]): Dot[] {
  return chain.slice(0, -1).map(({ dot }) => dot);
}
