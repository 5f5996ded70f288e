import { allShards, EVERYWHERE, hashTagOf } from "../../cluster/placement/shard-map.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { LocalShard } from "../local-shard.ts";
import { problemOf } from "../problems.ts";
import { fromEach, homesLeftOut, shardsOfPrefix, whileUnmoved } from "../router/fan-out.ts";
import { type RouteOptions, type Router, retryIfMoved } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { contextOf } from "../rows/routed-rows.ts";
import type { Writer } from "../rows/rows.ts";
import type { BodyLease } from "./object-bodies.ts";
import { StallBarrier } from "./stall-barrier.ts";

/** Brief errors that changed nothing. They are retried here, because a client would have to send its whole body again. */
const TRANSIENT = new Set(["bucket-closed", "moved", "not-serving"]);
/** Longer than a move may close a bucket. */
const RETRY_TIMEOUT_MS = 5_000;
const RETRY_MS = 100;

/** Retries an attempt while its bucket moves or its shard is handed to another holder. */
export async function retryDuringHandoff<T>(router: Router, attempt: () => Promise<T>): Promise<T> {
  for (let waitedMs = 0; ; waitedMs += RETRY_MS) {
    try {
      return await attempt();
    } catch (error) {
      if (waitedMs >= RETRY_TIMEOUT_MS || !TRANSIENT.has(problemOf(error)?.problem.type ?? "")) throw error;
    }
    await sleep(router.everywhere.env.timers, RETRY_MS);
  }
}

export interface WriteOptions extends Pick<RouteOptions, "mayRepeat"> {
  /** Has the body that the write names. */
  readonly lease?: BodyLease | undefined;
}

/** Routes the operations of the object store to the holders of a record, of a bucket, or of all buckets. */
export class ObjectRouter {
  readonly stallBarrier: StallBarrier;
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    this.stallBarrier = new StallBarrier(router.everywhere.env, () => this.localShards);
  }

  /** Registers an operation. Holders run it once their replica has caught up. */
  serve<I, O>(op: ShardOp<I, O>): ShardOp<I, O> {
    const run: typeof op.run = async (local, context, input) => {
      await this.stallBarrier.passed();
      if (local.shard !== EVERYWHERE) await mustBeReadable(local);
      return op.run(local, context, input);
    };
    this.#router.serve({ ...op, run });
    return { ...op, run };
  }

  /** The replicas at this node that serve requests; none in a cluster without objects. */
  get localShards(): LocalShard[] {
    const router = this.#router;
    if (router.placement.chunks.figures() === null) return [];
    const ready = router.placement.shards.all.filter(({ isReady }) => isReady);
    return [router.everywhere, ...ready.map((held) => router.localShard(held))];
  }

  /** The text that puts the key of another record into this record's shard. */
  hashTagOf(key: RowKey): string {
    const { plane, env, config } = this.#router.everywhere;
    return plane.state ? hashTagOf(plane.state, { sha256: env.sha256, salt: config.cluster.salt }, key) : "";
  }

  shareShard(key: RowKey, other: RowKey): boolean {
    return this.#router.shardOf(key).number === this.#router.shardOf(other).number;
  }

  isSharded(bucket: string): boolean {
    const { state } = this.#router.everywhere.plane;
    return state !== null && (homeOf(state, bucket)?.shards ?? 1) > 1;
  }

  atRecord<I, O>(key: RowKey, op: ShardOp<I, O>, input: I): Promise<O> {
    return retryIfMoved(() => this.#router.one(this.#router.shardOf(key), op, contextOf(null), input));
  }

  /** Waits while the record's bucket moves or its shard is handed to another holder. */
  write<I, O>(writer: Writer, key: RowKey, op: ShardOp<I, O>, input: I, options: WriteOptions): Promise<O> {
    const router = this.#router;
    return retryDuringHandoff(router, async () => {
      await options.lease?.gather();
      return router.one(router.shardOf(key), op, contextOf(writer), input, options);
    });
  }

  /** Calls a holder of each shard that can have keys with this prefix. */
  atPrefix<I, O>(bucket: string, prefix: string, op: ShardOp<I, O>, input: I): Promise<O[]> {
    const router = this.#router;
    return retryIfMoved(() =>
      Promise.all(shardsOfPrefix(router, bucket, prefix).map((shard) => router.one(shard, op, contextOf(null), input))),
    );
  }

  /** Calls each replica that can have objects, and that this node may serve. Rejects if one is unreachable. */
  async atAll<O>(op: ShardOp<null, O>): Promise<O[]> {
    const router = this.#router;
    const { state } = router.everywhere.plane;
    if (!state?.homes.size) return [await router.one(EVERYWHERE, op, contextOf(null), null)];
    return whileUnmoved(router, (now) => {
      const leftOut = homesLeftOut(router, now);
      const shards = [EVERYWHERE, ...allShards(now).filter(({ home }) => !leftOut.includes(nameOfHome(home)))];
      return fromEach(shards, (shard) => router.one(shard, op, contextOf(null), null));
    });
  }
}
