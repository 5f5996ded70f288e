import type { Dot, Op, Row } from "../../../crdt/index.ts";
import { compareDots, countingFor, dotKey, planRecord, slotTypeOf } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { TakenCopy } from "./receipts.ts";

// Compensating writes for duplicate requests. Below feature level 3, some members can't read which values are copies of each other. What
// was written there says too little about shares of counters with bounds, even later. So if two nodes took one request, the node whose
// dot is greater takes its copy back once it hears of the other one. What both wrote at level 3 or above is never taken back: it is one
// value.

const LEVEL = 2;

/** Plans how to take back a request that also counted elsewhere: what it added to counters is subtracted, and its other values are
 *  removed. */
export function planCompensation(
  row: Row,
  { actor, first, last, counted, changed }: TakenCopy,
  by: ActorId,
  mayCountFor: (run: ActorId) => boolean,
): ReturnType<typeof planRecord> {
  const isOfIt = (dot: Dot): boolean => dot.actor === actor && dot.seq >= first && dot.seq <= last;
  const own = [...row.cells.values()].filter(
    ({ dot, content }) => isOfIt(dot) && !["counter", "bounded", "document"].includes(slotTypeOf(content)),
  );
  const subtract = (path: readonly string[], by: bigint): Op => {
    return { path, slot: { op: "increment", by: -by, isOwed: true } };
  };
  const ops = [
    ...counted.map(({ path, added }) => subtract(path, added.plus - added.minus)),
    ...changed.map(({ path, value }) => subtract(path, value)),
  ];
  for (const { path, dot, content } of row.cells.values())
    if (content.kind === "share" && isOfIt(content.name ?? dot))
      ops.push({ path, slot: { op: "unbound", share: content.name ?? dot } });
  const { adds, removes } = tryPlan(row, countingFor(row, ops, mayCountFor), by);
  const gone = new Map<string, Dot>([...removes, ...own.map(({ dot }) => dot)].map((dot) => [dotKey(dot), dot]));
  return { adds, removes: [...gone.values()].sort(compareDots) };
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
