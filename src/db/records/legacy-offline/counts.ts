import { samePath } from "../../../../crdt/index.ts";
import type { ClientWrite } from "../../../replica/api.ts";
import type { LocalShard } from "../../local-shard.ts";

// Adjusts the counter operations of offline edits before a node applies them.

/** If the writer has seen writes that this node is missing, its counts must not touch sums from before the network partition. Normally a
 *  node adds each count to its own sum, under a new dot. If the other side has removed that sum, the whole sum would come back. */
export async function countingApart({ replica, env }: LocalShard, request: ClientWrite): Promise<ClientWrite["ops"]> {
  if (!request.ops.some((op) => "slot" in op && op.slot.op === "increment")) return request.ops;
  const { row } = await replica.read(request);
  const ownSums = [...row.cells.values()].filter(
    ({ dot, content }) => content.kind === "counter" && dot.actor === replica.actor(),
  );
  const partitionedSinceMs = env.clock.wallMs() - (replica.watermarks.stalenessMs() ?? Number.POSITIVE_INFINITY);
  return request.ops.map((op) => {
    if (!("slot" in op) || op.slot.op !== "increment") return op;
    const sums = ownSums.filter(({ path }) => samePath(path, op.path));
    // One new sum serves for the whole network partition. Otherwise the stored counter would grow with each count.
    const hasBegun = sums.length > 1 && sums.some(({ stamp }) => stamp.hlc.ms > partitionedSinceMs);
    return { ...op, slot: { ...op.slot, apart: hasBegun ? "continue" : "begin" } };
  });
}

/** After a restore, a reset may arrive before the older counts that it was meant to clear, and a node refuses those by the reset's dot.
 *  A reset without a later count needs no dot: its device lists the reset again when the counter comes back. */
export function withDatedResets(ops: ClientWrite["ops"]): ClientWrite["ops"] {
  const lastAt = new Map(ops.map((op) => [JSON.stringify(op.path), op]));
  return ops.map((op) => {
    if (!("slot" in op) || op.slot.op !== "reset") return op;
    const last = lastAt.get(JSON.stringify(op.path)) ?? op;
    return "slot" in last && last.slot.op === "increment" ? { ...op, slot: { op: "reset", leavesDot: true } } : op;
  });
}
