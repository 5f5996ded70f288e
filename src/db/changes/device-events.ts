import type { Row } from "../../../crdt/index.ts";
import { markKey } from "../../core/kernel/device-mark-keys.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { ChangedKeys } from "../../replica/api.ts";
import { type LocalShard, partitionOfKey } from "../local-shard.ts";
import { batchesIn, namesIn } from "../records/device-marks.ts";
import { toJson, type View } from "../values/json.ts";
import type { Scope } from "./feed-token.ts";

// What lets a device read its own writes on the other side of a cut. A batch arrives whole, so the dot of its mark stands for it. The
// device learns that dot with the mark, and each record says which dots its node lacks. The device then shows those batches on top.

/** The data of an event `mark`. */
export function markEvent(local: LocalShard, { marks = "" }: Scope, key: string, row: Row): string {
  // The marks of other shards came with a move, and lie in other partitions.
  const batches = key === markKey(marks, local.shard.index) ? batchesIn(row) : [];
  const dots = batches.map(({ name, dot }) => ({ name, writer: writerOf(local, dot.actor), seq: dot.seq }));
  return toJson({ values: namesIn(row), dots });
}

/** The dots that a device has seen in the partition of its mark, and that this node lacks: those after `from`, up to `to`. */
export function lackedDots(local: LocalShard, { bucket, marks }: Scope, changes: ChangedKeys): View | undefined {
  if (!marks || !changes.isAhead) return undefined;
  const ranges = changes.lacking(partitionOfKey(local, { bucket, key: markKey(marks, local.shard.index) }));
  if (ranges.length === 0) return undefined;
  return ranges.map(({ actor, from, to }) => ({ writer: writerOf(local, actor), from, to }));
}

/** An actor counts its dots in each shard anew. */
function writerOf({ shard }: LocalShard, actor: ActorId): string {
  return `${shard.number}/${actor}`;
}
