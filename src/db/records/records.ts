import type { Shard } from "../../cluster/placement/shard-map.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import type { RowKey } from "../../storage/store.ts";
import { isReadable, mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { atKey, rejecting } from "../router/one-shard.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { Tokens } from "../tokens/tokens.ts";
import { makeRecordViews, type ViewOf } from "../values/record-view.ts";
import { type Ack, ackOrThrow } from "./ack.ts";
import type { Batch, BatchResult } from "./batch.ts";
import { ATOMIC_BATCH, BATCH_PART, batchAt, routeBatch, shardOfAtomic } from "./batch-routing.ts";
import { readCodec, WRITE_CODEC } from "./codecs.ts";
import { readHistory } from "./history.ts";
import { changeHold } from "./holds.ts";
import { type Read, readRecord } from "./read.ts";
import { checkReceipt, RECEIPT, type ReceiptStatus } from "./receipts.ts";
import { type Write, writeRecord } from "./write.ts";

// Operations on records by key. Each operation finds its shard and runs there, at this node or at a holder.
//
// The methods that end in `At` are for a protocol that has routed its request to a replica itself, as HTTP does by forwarding.
// They add neither a hop nor a promise.

/** The number of remote shards whose view builders this node caches. */
const SHARDS_KEPT = 64;

const WRITE: ShardOp<Write, Ack> = {
  name: "record-write",
  isRead: false,
  codec: WRITE_CODEC,
  run: (local, context, write) => rejecting(() => writeRecord(local, context, write, ackOrThrow)),
};

export class Records {
  readonly #router: Router;
  readonly #read: ShardOp<RowKey, Read>;
  /** For rows that come from other nodes, by the number of their shard. */
  readonly #views = new LruMap<number, ViewOf>(SHARDS_KEPT);

  constructor(router: Router) {
    this.#router = router;
    this.#read = {
      name: "record-read",
      isRead: true,
      codec: readCodec((shard) => this.#viewsOf(shard)),
      run: readWhenReady,
    };
    router.serve(this.#read);
    router.serve(WRITE);
    router.serve(BATCH_PART);
    router.serve(ATOMIC_BATCH);
    router.serve(RECEIPT);
  }

  /** An absent key is not an error: its read has no view. */
  get(context: Context, key: RowKey): Promise<Read> {
    return atKey(this.#router, this.#read, context, key);
  }

  /** Rejects with `level-not-met` if the write was committed, but did not reach its consistency level. */
  write(context: Context, write: Write): Promise<Ack> {
    return atKey(this.#router, WRITE, context, write);
  }

  batch(context: Context, batch: Batch): Promise<BatchResult> {
    return routeBatch(this.#router, context, batch);
  }

  /** Which owners have the writes of a `level-not-met` by now. */
  receipt(context: Context, id: string): Promise<ReceiptStatus> {
    return checkReceipt(this.#router, context, id);
  }

  /** Throws 400 `apart` if the batch has several shards. */
  shardOfAtomic(context: Context, batch: Batch): Shard {
    return shardOfAtomic(this.#router, context, batch);
  }

  readonly getAt: typeof readRecord = readRecord;
  readonly writeAt: typeof writeRecord = writeRecord;
  readonly holdAt: typeof changeHold = changeHold;
  readonly historyAt: typeof readHistory = readHistory;
  readonly batchAt: typeof batchAt = batchAt;

  #viewsOf(shard: Shard): ViewOf {
    const known = this.#views.get(shard.number);
    if (known) return known;
    const {
      env,
      config: {
        cluster: { salt, id: clusterId },
      },
      policies,
    } = this.#router.everywhere;
    const { sha256 } = env;
    const tokens = new Tokens({ sha256, salt, clusterId, shard });
    const { written } = makeRecordViews({ sha256, salt, tokens, shard }, policies, sizesOf(env));
    this.#views.set(shard.number, written, 1);
    return written;
  }
}

function readWhenReady(local: LocalShard, context: Context, key: RowKey): Promise<Read> {
  const read = (): Promise<Read> => readRecord(local, context, key, (result) => result);
  return rejecting(() => (isReadable(local) ? read() : mustBeReadable(local).then(read)));
}
