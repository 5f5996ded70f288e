import type { Layout, Taken, VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import { type Receipt, readReceipt, receiptBuckets } from "../idempotency/receipts.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Finds the leaves that a snapshot must include although their rows are equal, because their idempotency receipts
// differ.

const PAGE = { limit: 2_000, maxBytes: 2 ** 20 };
/** How long the index is kept after the last snapshot. Longer: the next snapshot after a pause starts sooner; shorter:
 *  less memory is wasted. */
const KEPT_MS = 60_000;

interface Options {
  readonly store: Pick<Store, "scanKeys">;
  readonly pipeline: Pick<Pipeline, "onReceipt">;
  readonly layout: Layout;
  readonly env: Pick<Env, "clock">;
}

/** Indexes the leaves in which idempotent requests were applied, to find those that a peer hasn't seen. Such a leaf may
 *  have equal rows on both nodes, because what the request wrote may have been deleted. The index is built from the
 *  stored receipts when a snapshot is served, and then follows the receipts of each commit. The log would not do: it
 *  may be cut meanwhile, and has no entries for the receipts that a snapshot or a repair brings. */
export class IdempotentLeaves {
  readonly #options: Options;
  #index: Promise<ReceiptLeaves> | null = null;
  #keptUntilMs = 0;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Returns the up-to-date index. Call it again right before a snapshot begins: the second call is fast. */
  async refresh(): Promise<ReceiptLeaves> {
    // Building may take longer than KEPT_MS. The second call holds the writer, and must not build the index again.
    this.#keptUntilMs = Number.POSITIVE_INFINITY;
    this.#index ??= this.#build();
    try {
      return await this.#index;
    } catch (error) {
      this.#drop();
      throw error;
    } finally {
      this.#keptUntilMs = this.#options.env.clock.monotonicMs() + KEPT_MS;
    }
  }

  async #build(): Promise<ReceiptLeaves> {
    const { store, pipeline, env } = this.#options;
    const index = new ReceiptLeaves();
    const note = (slot: number, { duplicates }: Receipt): void => {
      for (const duplicate of duplicates) index.note(this.#leafOf(slot), duplicate);
    };
    // This comes before the scan, which may miss the receipts of concurrent commits.
    pipeline.onReceipt = ({ slot }, receipt) => {
      if (env.clock.monotonicMs() > this.#keptUntilMs) this.#drop();
      else note(slot, receipt);
    };
    for (const bucket of receiptBuckets)
      for (let after: string | undefined; ;) {
        const rows = await store.scanKeys({ bucket, prefix: "", ...PAGE, ...(after !== undefined && { after }) });
        const last = rows.at(-1);
        if (!last) break;
        for (const { slot, body } of rows) if (body) note(slot, readReceipt(body));
        after = last.key;
      }
    return index;
  }

  #drop(): void {
    this.#index = null;
    this.#options.pipeline.onReceipt = null;
  }

  /** The leaf's number, counted over all partitions. */
  #leafOf(slot: number): number {
    const { partitionBits, leafBits } = this.#options.layout;
    return slot >>> (32 - partitionBits - leafBits);
  }
}

export class ReceiptLeaves {
  readonly #last = new Map<number, Map<ActorId, number>>();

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
