import type { Row } from "../../../crdt/index.ts";
import { Signal } from "../../runtime/async/signal.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { sizeOfRead } from "../../security/auth/covered-keys.ts";
import { mayContinue } from "../consistency/readiness.ts";
import { type LocalShard, onRelease } from "../local-shard.ts";
import { onLeaving } from "../router/bucket-home.ts";
import { ignoreTransient, Rows } from "../rows/rows.ts";
import type { Mirrored } from "./source.ts";

// Streams the rows under a prefix in one shard: first all rows, then each changed row. A barrier tells the reader when it has caught up.

/** If the reader falls further behind than this many keys, the feed ends and the reader starts over. */
const CHANGED_MAX = 100_000;
/** Changed rows that are read and sent together, if there is room for as many rows of the largest size. */
const BATCH_ROWS = 16;
const PAGE = { limit: 500, maxBytes: 2 ** 20 };

export interface RowBatch {
  /** The row of a deleted record is empty. */
  readonly rows: readonly { readonly key: string; readonly row: Row }[];
  /** The reader now has all changes from before this barrier. Barrier 0 is the beginning of the feed. */
  readonly passed?: number | undefined;
}

export interface RowFeed {
  /** The holder that sends the rows. */
  readonly node: string;
  /** Resolves with null once the feed has ended, for whatever reason. Rejects with Unavailable if a batch can't be decoded. */
  next(): Promise<RowBatch | null>;
  /** @param barrier higher than all earlier barriers */
  raise(barrier: number): void;
  end(): void;
}

/** The feed of a shard that this node holds. It ends when the node gives the shard away, when the bucket leaves it, or when the
 *  replica stays behind. A mirror gets one row at a time, so it is promised no atomic batches. */
export class LocalRowFeed implements RowFeed {
  readonly node: string;
  readonly #local: LocalShard;
  /** Counts the batch that the reader has. */
  readonly #claim: MemoryClaim;
  readonly #batches: AsyncGenerator<RowBatch, undefined>;
  readonly #changed = new Set<string>();
  readonly #stops: (() => void)[] = [];
  #barrier = 0;
  #isEnded = false;
  readonly #wakeup = new Signal();

  constructor(local: LocalShard, { bucket, prefix }: Mirrored) {
    const rows = new Rows(local);
    const end = (): void => this.end();
    this.node = local.replica.node;
    this.#local = local;
    this.#claim = local.env.account.claim("background");
    this.#batches = this.#read(rows, bucket, prefix);
    const unfollow = rows.follow((changed) => {
      if (changed.bucket !== bucket || !changed.key.startsWith(prefix)) return;
      if (this.#changed.add(changed.key).size > CHANGED_MAX) end();
      this.#wakeup.notify();
    });
    this.#stops.push(unfollow, onRelease(local, end), onLeaving(local, bucket, local.shard, end));
  }

  async next(): Promise<RowBatch | null> {
    this.#claim.release();
    const read = this.#isEnded ? undefined : await this.#batches.next().catch(ignoreTransient);
    this.#claim.resize(read?.value?.rows.reduce((sum, row) => sum + sizeOfRead(row), 0) ?? 0);
    // Drop rows that were read after the feed ended: they may reflect the old home deleting its replica.
    if (read?.value && (await mayContinue(this.#local, false)) && !this.#isEnded) return read.value;
    this.end();
    return null;
  }

  raise(barrier: number): void {
    this.#barrier = barrier;
    this.#wakeup.notify();
  }

  end(): void {
    this.#isEnded = true;
    this.#claim.release();
    for (const stop of this.#stops.splice(0)) stop();
    this.#wakeup.notify();
  }

  async *#read(rows: Rows, bucket: string, prefix: string): AsyncGenerator<RowBatch, undefined> {
    const { env, config } = this.#local;
    const stepBytes = (wanted: number): number => env.account.stepBytes("background", wanted);
    let after: string | undefined;
    do {
      const page = await rows.page(bucket, prefix, after, PAGE.limit, stepBytes(PAGE.maxBytes));
      yield { rows: page.rows };
      after = page.next?.key;
    } while (after !== undefined);
    for (let passed = -1; !this.#isEnded;) {
      const [barrier, keys] = [this.#barrier, [...this.#changed]];
      this.#changed.clear();
      for (let at = 0; at < keys.length;) {
        const { rowBytes } = config.limits;
        const some = keys.slice(at, at + Math.max(1, Math.floor(stepBytes(BATCH_ROWS * rowBytes) / rowBytes)));
        at += some.length;
        yield { rows: await Promise.all(some.map(async (key) => ({ key, row: await rows.read({ bucket, key }) }))) };
      }
      if (barrier !== passed) yield { rows: [], passed: barrier };
      else if (keys.length === 0) await this.#wakeup.wait();
      passed = barrier;
    }
  }
}
