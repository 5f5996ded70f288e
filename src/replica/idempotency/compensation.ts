import type { Dot, Op, Row } from "../../../crdt/index.ts";
import { compareDots, countingFor, dotKey, planRecord, slotTypeOf, withoutHidden } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { TakenCopy } from "./receipts.ts";

// Compensating writes for duplicate requests. Below feature level 3, some members can't read which values are duplicates of each other.
// Entries written at those levels say too little about shares of bounded counters, even after an upgrade. So if two nodes accepted the
// same request, the node with the greater dot undoes its copy when it receives the other copy. Copies that were both written at level 3 or
// above are never undone, because they count as one value.

const LEVEL = 2;

/** Plans how to undo a request that was also applied elsewhere: its increments are subtracted, and its other values are removed. */
export function planCompensation(
  stored: Row,
  { actor, first, last, counted, changed }: TakenCopy,
  by: ActorId,
  mayCountFor: (run: ActorId) => boolean,
): ReturnType<typeof planRecord> {
  const row = withoutHidden({ cells: stored.cells, stubs: stored.stubs });
  const isOfCopy = (dot: Dot): boolean => dot.actor === actor && dot.seq >= first && dot.seq <= last;
  const own = [...row.cells.values()].filter(
    ({ dot, content }) => isOfCopy(dot) && !["counter", "bounded", "document"].includes(slotTypeOf(content)),
  );
  const subtract = (path: readonly string[], by: bigint): Op => {
    return { path, slot: { op: "increment", by: -by, isOwed: true } };
  };
  const ops = [
    ...counted.map(({ path, added }) => subtract(path, added.plus - added.minus)),
    ...changed.map(({ path, value }) => subtract(path, value)),
  ];
  for (const { path, dot, content } of row.cells.values())
    if (content.kind === "share" && isOfCopy(content.name ?? dot))
      ops.push({ path, slot: { op: "unbound", share: content.name ?? dot } });
  const { adds, removes } = tryPlan(row, countingFor(row, ops, mayCountFor), by);
  const removed = new Map<string, Dot>([...removes, ...own.map(({ dot }) => dot)].map((dot) => [dotKey(dot), dot]));
  return { adds, removes: [...removed.values()].sort(compareDots) };
}

/** If the counter is gone or became something else, there is nothing to subtract from. */
function tryPlan(row: Row, ops: readonly Op[], actor: ActorId): ReturnType<typeof planRecord> {
  const present = ops.filter(({ path }) =>
    [...row.cells.values()].some(
      (cell) =>
        (cell.content.kind === "counter" || cell.content.kind === "share") &&
        cell.path.length === path.length &&
        cell.path.every((field, i) => field === path[i]),
    ),
  );
  if (present.length === 0) return { adds: [], removes: [] };
  return planRecord(row, present, "blind", actor, LEVEL, { nowMs: 0 });
}
