import { samePath } from "../../../crdt/index.ts";
import type { WriteRequest } from "../../replica/api.ts";
import type { LocalShard } from "../local-shard.ts";

// A node adds each count to its own sum, under a new dot. If the other side of a cut has removed that sum, all of it comes back.

/** The operations of a writer that has seen writes which this node lacks. Their counts leave the sums from before the cut as they are. */
export async function countingApart({ replica, env }: LocalShard, request: WriteRequest): Promise<WriteRequest["ops"]> {
  if (!request.ops.some((op) => "slot" in op && op.slot.op === "increment")) return request.ops;
  const { row } = await replica.read(request);
  const own = [...row.cells.values()].filter(
    ({ dot, content }) => content.kind === "counter" && dot.actor === replica.actor(),
  );
  const cutMs = env.clock.wallMs() - (replica.watermarks.stalenessMs() ?? Number.POSITIVE_INFINITY);
  return request.ops.map((op) => {
    if (!("slot" in op) || op.slot.op !== "increment") return op;
    const sums = own.filter(({ path }) => samePath(path, op.path));
    // One new sum serves the whole cut. Otherwise the counter would grow with each count.
    const hasBegun = sums.length > 1 && sums.some(({ stamp }) => stamp.hlc.ms > cutMs);
    return { ...op, slot: { ...op.slot, apart: hasBegun ? "continue" : "begin" } };
  });
}
