import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import type { Codec } from "./wire.ts";

/** An operation on one shard. It is sent to the node with the data, because a write's guard runs inside the shard's transaction. Locally
 *  it is a plain call: its input and output are encoded only between nodes. */
export interface ShardOp<I, O> {
  /** Its name between nodes. It must not change, because nodes of two releases call each other during an upgrade. */
  readonly name: string;
  /** True if it changes nothing. */
  readonly isRead: boolean;
  readonly codec: Codec<I, O>;
  run(shard: LocalShard, context: Context, input: I): Promise<O>;
  /** For an operation whose output contains its errors: the slug with which the replica has refused all writes. */
  refusalIn?(output: O): string | undefined;
}
