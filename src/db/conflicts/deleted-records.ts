import { type Cell, dotKey } from "../../../crdt/index.ts";
import { type Choice, conflictId, planResolution, type Settling } from "../../core/conflicts/conflict.ts";
import { isDelete, restoringOps } from "../../core/conflicts/deleted-records.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { LocalShard } from "../local-shard.ts";
import type { OpenConflict } from "./open-conflict.ts";

// Brings a whole record back if an edit is chosen over a concurrent delete (core/conflicts/deleted-records.ts). A node
// that had the edit before the delete has written the record into its journal.

/** Plans the resolution of any conflict. */
export async function planChoice(
  local: LocalShard,
  { row, recordView: { conflicts } }: OpenConflict,
  choice: Choice,
): Promise<Settling> {
  const planned = planResolution(conflicts, choice);
  const [conflict] = conflicts;
  // Only the edit of a map is planned to stay as it is. That of a JSON value has the whole value.
  if (conflict?.kind !== "deleted" || planned.dots.length === conflict.cells.length) return planned;
  const earlier = new Map<string, Cell>();
  for (const cell of conflict.cells.filter(isDelete)) {
    const id = conflictId(local.env.sha256, row.keyHash, [{ cells: [cell] }]);
    for (const value of await local.replica.deletedValues.find(row, id)) earlier.set(dotKey(value.dot), value);
  }
  if (earlier.size === 0)
    throw new ProblemError(
      "not-kept",
      "no reachable node has the deleted values. The node that accepted the edit keeps them for 7 days: try again when that node is reachable, or write the record again",
    );
  const remainder = conflict.cells.filter((cell) => !isDelete(cell));
  return { ...planned, ops: [...planned.ops, ...restoringOps(remainder, [...earlier.values()])], repeats: remainder };
}
