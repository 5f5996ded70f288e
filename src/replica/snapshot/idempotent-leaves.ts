import { decodeEntry, type Layout, lastSeq, type Taken, type VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import { readReceipt, receiptBuckets } from "../idempotency/receipts.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Finds the leaves that a snapshot must include although their rows are equal, because their idempotency receipts differ.

const PAGE = { limit: 2_000, maxBytes: 2 ** 20 };
const LOG_RECORDS = 2_000;
/** For how long this is kept after the last copy. More: the next copy after a pause begins sooner; less: less memory is taken for
 *  nothing. */
const KEPT_MS = 60_000;

interface Options {
  readonly store: Pick<Store, "scanKeys" | "readLog">;
  readonly pipeline: Pick<Pipeline, "place" | "tail">;
  readonly layout: Layout;
  readonly env: Pick<Env, "clock">;
}

/** Knows in which leaves requests were taken that a peer doesn't know yet. The rows of such a leaf may be the same on both nodes,
 *  because what a request wrote may be gone again. This is worked out from the receipts when copies are served, and then kept up to date
 *  from the log. */
export class IdempotentLeaves {
  readonly #o: Options;
  #known: Promise<ReceiptLeaves> | null = null;
  #usedMs = 0;

  constructor(options: Options) {
    this.#o = options;
  }

  /** What is known as of now. To be asked again right before a copy begins, which is quick then. */
  async refresh(): Promise<ReceiptLeaves> {
    const nowMs = this.#o.env.clock.monotonicMs();
    if (nowMs - this.#usedMs > KEPT_MS) this.#known = null;
    this.#usedMs = nowMs;
    this.#known ??= this.#read();
    const known = await this.#known;
    await this.#follow(known);
    return known;
  }

  async #read(): Promise<ReceiptLeaves> {
    const { store, pipeline } = this.#o;
    const known = new ReceiptLeaves(pipeline.tail.lastPos);
    for (const bucket of receiptBuckets)
      for (let after: string | undefined; ; ) {
        const rows = await store.scanKeys({ bucket, prefix: "", ...PAGE, ...(after !== undefined && { after }) });
        const last = rows.at(-1);
        if (!last) break;
        for (const { slot, body } of rows)
          if (body) for (const copy of readReceipt(body).copies) known.note(this.#leafOf(slot), copy);
        after = last.key;
      }
    return known;
  }

  async #follow(known: ReceiptLeaves): Promise<void> {
    const { store, pipeline } = this.#o;
    while (known.upToPos < pipeline.tail.lastPos) {
      const records = await store.readLog(known.upToPos, LOG_RECORDS, PAGE.maxBytes);
      const last = records.at(-1);
      if (!last) break;
      for (const { slot, body } of records) {
        const entry = decodeEntry(body);
        if (entry.request) known.note(this.#leafOf(slot), { ...entry, last: lastSeq(entry) });
      }
      known.upToPos = last.pos;
    }
  }

  /** The leaf's number, counted over all partitions. */
  #leafOf(slot: number): number {
    const { partitionBits, leafBits } = this.#o.layout;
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

  /** Was a request taken in this leaf that a node at this vector doesn't know? */
  hasAbove(leaf: number, vector: VersionVector): boolean {
    for (const [actor, last] of this.#last.get(leaf) ?? []) if (vector.seq(actor) < last) return true;
    return false;
  }
}
