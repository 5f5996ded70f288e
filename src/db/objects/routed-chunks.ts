import type { Shard } from "../../cluster/placement/shard-map.ts";
import { ignoreTransient, Unavailable } from "../../replica/api.ts";
import { AT_ONCE } from "../../replica/chunks/fetch.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Context } from "../context.ts";
import { problemOf } from "../problems.ts";
import { type Router, retryIfMoved } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { GET_CHUNK, PIN_CHUNKS, PUT_CHUNK, RELEASE_CHUNKS } from "./chunk-ops.ts";
import type { ChunkAccess } from "./chunker.ts";
import { chunksAt } from "./local-bodies.ts";

const NAMES_AT_ONCE = 10_000;
/** The pauses after which a chunk is sent again to a holder that has no memory for it. */
const RETRY_MS = [50, 100, 200, 400, 800, 1_600, 3_200, 6_400];
const REPEATABLE = { mayRepeat: true };

/** The chunks in the shard of one record, under one lease. They pass through this node's memory, and only holders store them. */
export class RoutedChunks implements ChunkAccess {
  readonly #router: Router;
  readonly #context: Context;
  readonly #record: RowKey;
  /** The chunks that the record will refer to, each with the shard that has it. */
  readonly #needed = new Map<string, Shard>();
  /** The shards whose holders may know the lease, by number. */
  readonly #leasedAt = new Map<number, Shard>();
  #running = 0;
  #isReleased = false;

  /** @param context its request id names the lease */
  constructor(router: Router, context: Context, record: RowKey) {
    this.#router = router;
    this.#context = context;
    this.#record = record;
  }

  async put(bytes: Uint8Array): Promise<string> {
    for (const pauseMs of RETRY_MS) {
      try {
        return await this.#putOnce(bytes);
      } catch (error) {
        if (problemOf(error)?.problem.type !== "overloaded") throw error;
      }
      await sleep(this.#router.everywhere.env.timers, pauseMs);
    }
    return this.#putOnce(bytes);
  }

  #putOnce(bytes: Uint8Array): Promise<string> {
    return retryIfMoved(async () => {
      const shard = this.#router.shardOf(this.#record);
      const name = await this.#leasing(shard, PUT_CHUNK, { bytes, isClaimed: true });
      this.#needed.set(name, shard);
      return name;
    });
  }

  /** @param of the record that names the chunk */
  get(name: string, of: RowKey = this.#record): Promise<Uint8Array> {
    return retryIfMoved(() => this.#router.one(this.#router.shardOf(of), GET_CHUNK, this.#context, name));
  }

  async pin(names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += NAMES_AT_ONCE) {
      const some = names.slice(at, at + NAMES_AT_ONCE);
      await retryIfMoved(() => this.#leasing(this.#router.shardOf(this.#record), PIN_CHUNKS, some));
    }
  }

  /** Notes that the record will also refer to these chunks of another record. */
  share(names: readonly string[], of: RowKey): void {
    const shard = this.#router.shardOf(of);
    for (const name of names) this.#needed.set(name, shard);
  }

  /** Copies the needed chunks that are in another shard: they are shared, or the bucket has moved since they were written. */
  async gather(): Promise<void> {
    if (this.#needed.size === 0) return;
    const { number } = this.#router.shardOf(this.#record);
    const left = [...this.#needed].filter(([, shard]) => shard.number !== number).values();
    const { traffic } = chunksAt(this.#router.everywhere);
    const copy = async (): Promise<void> => {
      for (const [name, shard] of left)
        await traffic.relay(async () => this.put(await this.#router.one(shard, GET_CHUNK, this.#context, name)));
    };
    await Promise.all(Array.from({ length: AT_ONCE }, copy));
  }

  /** If a holder doesn't receive the release, the lease expires there. */
  release(): void {
    this.#isReleased = true;
    if (this.#running > 0) return;
    for (const shard of this.#leasedAt.values())
      void this.#router.one(shard, RELEASE_CHUNKS, this.#context, null).catch(ignoreTransient);
    this.#leasedAt.clear();
  }

  async #leasing<I, O>(shard: Shard, op: ShardOp<I, O>, input: I): Promise<O> {
    if (this.#isReleased) throw new Unavailable("stopping", "the request has ended");
    this.#leasedAt.set(shard.number, shard);
    this.#running += 1;
    try {
      return await this.#router.one(shard, op, this.#context, input, REPEATABLE);
    } finally {
      this.#running -= 1;
      if (this.#isReleased) this.release();
    }
  }
}
