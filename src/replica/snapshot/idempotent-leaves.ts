import { decodeEntry, type Layout, lastSeq, type Taken, type VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import { readReceipt, receiptBuckets } from "../idempotency/receipts.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Finds the leaves that a snapshot must include although their rows are equal, because their idempotency receipts differ.

const PAGE = { limit: 2_000, maxBytes: 2 ** 20 };
const LOG_RECORDS = 2_000;
/** How long the index is kept after the last snapshot. Longer: the next snapshot after a pause starts sooner; shorter: less memory is
 *  wasted. */
const KEPT_MS = 60_000;

interface Options {
  readonly store: Pick<Store, "scanKeys" | "readLog">;
  readonly pipeline: Pick<Pipeline, "place" | "tail">;
  readonly layout: Layout;
  readonly env: Pick<Env, "clock">;
}

/** Indexes the leaves in which idempotent requests were applied, to find those that a peer hasn't seen. Such a leaf may have equal rows on
 *  both nodes, because what the request wrote may have been deleted. The index is built from the receipts when a snapshot is served, and
 *  then updated from the log. */
export class IdempotentLeaves {
  readonly #options: Options;
  #index: Promise<ReceiptLeaves> | null = null;
  #usedMs = 0;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Returns the up-to-date index. Call it again right before a snapshot begins: the second call is fast. */
  async refresh(): Promise<ReceiptLeaves> {
    const nowMs = this.#options.env.clock.monotonicMs();
    if (nowMs - this.#usedMs > KEPT_MS) this.#index = null;
    this.#usedMs = nowMs;
    this.#index ??= this.#build();
    const index = await this.#index;
    await this.#follow(index);
    // Building may take longer than KEPT_MS. The second call holds the writer, and must not build the index again.
    this.#usedMs = this.#options.env.clock.monotonicMs();
    return index;
  }

  async #build(): Promise<ReceiptLeaves> {
    const { store, pipeline } = this.#options;
    const index = new ReceiptLeaves(pipeline.tail.lastPos);
    for (const bucket of receiptBuckets)
      for (let after: string | undefined; ; ) {
        const rows = await store.scanKeys({ bucket, prefix: "", ...PAGE, ...(after !== undefined && { after }) });
        const last = rows.at(-1);
        if (!last) break;
        for (const { slot, body } of rows)
          if (body) for (const duplicate of readReceipt(body).duplicates) index.note(this.#leafOf(slot), duplicate);
        after = last.key;
      }
    return index;
  }

  async #follow(index: ReceiptLeaves): Promise<void> {
    const { store, pipeline } = this.#options;
    while (index.upToPos < pipeline.tail.lastPos) {
      const records = await store.readLog(index.upToPos, LOG_RECORDS, PAGE.maxBytes);
      const last = records.at(-1);
      if (!last) break;
      for (const { slot, body } of records) {
        const entry = decodeEntry(body);
        if (entry.request) index.note(this.#leafOf(slot), { ...entry, last: lastSeq(entry) });
      }
      index.upToPos = last.pos;
    }
  }

  /** The leaf's number, counted over all partitions. */
  #leafOf(slot: number): number {
    const { partitionBits, leafBits } = this.#options.layout;
    return slot >>> (32 - partitionBits - leafBits);
  }
}

export class ReceiptLeaves {
  upToPos: number;
  readonly #last = new Map<number, Map<ActorId, number>>();

  constructor(upToPos: number) {
    this.upToPos = upToPos;
  }

  note(leaf: number, { actor, last }: Taken): void {
    const actors = this.#last.get(leaf) ?? new Map<ActorId, number>();
    this.#last.set(leaf, actors);
    if ((actors.get(actor) ?? 0) < last) actors.set(actor, last);
  }

  /** True if this leaf has an applied request that `vector` doesn't cover. */
  hasAbove(leaf: number, vector: VersionVector): boolean {
    for (const [actor, last] of this.#last.get(leaf) ?? []) if (vector.seq(actor) < last) return true;
    return false;
  }
}
