import type { HeldShard } from "../../../cluster/placement/shards/held-shard.ts";
import { InputError } from "../../../kernel/assert.ts";
import { Unavailable } from "../../../replica/api.ts";
import { Mutex } from "../../../storage/mutex.ts";
import type { KeptTable, StoredVectors, TableSink, Watermark } from "../backend.ts";
import { Materializer } from "../materializer.ts";
import type { TableRow } from "../rows.ts";
import { type MaterializerParts, stateOf, type TableMaterializer } from "../table-state.ts";
import { seenOf, watermarkFrom, watermarkText } from "../watermarks.ts";
import { type Barrier, type FeedMessage, type Resume, refusalOf } from "./feed-messages.ts";

// Change data capture at a shard, for a table that is materialized at another node or at this one.

/** How long a holder waits for the changes up to a watermark that another holder made. If they don't arrive, it sends
 *  all rows again. */
const WATERMARK_WAIT_MS = 2_000;

export interface FeedParts extends Required<Pick<MaterializerParts, "policies" | "env" | "mayHaveMoved">> {
  readonly plane: { onChange(listener: () => void): () => void };
}

/** Builds the rows of one table from one shard of this node, and sends them to a table replica, which may be this node. A `Materializer`
 *  does the work, so the rows are the same as in a table without a home. */
export class Feed implements TableSink {
  readonly watermark: Watermark | null;
  /** Empty, because the table replica lists the rows that are ahead of the watermark in `doubted`. */
  readonly bound: StoredVectors = [];
  readonly doubted: readonly string[];
  /** Resolves with the reason when the feed has ended and reads no more. Never rejects. */
  readonly ended: Promise<string>;
  readonly #held: HeldShard;
  readonly #deliver: (message: FeedMessage) => Promise<void>;
  readonly #sendLock = new Mutex();
  #end: (reason: string) => void = () => {};
  #isEnded = false;
  #seen: Watermark["seen"] | undefined;
  /** The last watermark that was sent, and how often. A table replica relies on a watermark only when the next arrives,
   *  so each is sent twice. */
  #lastSent = { text: "", times: 0 };
  #state = "";
  #materializer: Materializer | null = null;
  readonly #begun: Promise<void>;
  #begin: () => void = () => {};

  /** @param deliver sends a message to the table replica. If it rejects, the feed ends */
  constructor(
    parts: FeedParts,
    held: HeldShard,
    request: Resume & { table: KeptTable },
    deliver: (message: FeedMessage) => Promise<void>,
  ) {
    this.watermark = watermarkFrom(request.mark ?? undefined);
    this.doubted = request.doubted;
    this.#seen = this.watermark?.seen;
    this.#held = held;
    this.#deliver = deliver;
    const endRequested = new Promise<string>((resolve) => {
      this.#end = resolve;
    });
    this.#begun = new Promise((resolve) => {
      this.#begin = resolve;
    });
    this.ended = this.#run(parts, request.table, endRequested);
  }

  end(reason: string): void {
    this.#isEnded = true;
    this.#end(reason);
  }

  /** Responds after the rows that the barrier requires have been sent. There is no response only if the feed has ended. */
  async barrier(barrier: Barrier): Promise<void> {
    await this.#begun;
    const { id } = barrier;
    const materializer = this.#materializer;
    if (!materializer) return;
    try {
      if ("session" in barrier) await materializer.reachSession(barrier.session);
      const late = "bound" in barrier ? await materializer.reach(barrier.bound) : [];
      await this.#send({ kind: "reached", id, late, refusal: null });
    } catch (error) {
      if (!(error instanceof InputError || error instanceof Unavailable)) throw error;
      await this.#send({ kind: "reached", id, late: [], refusal: refusalOf(error) });
    }
  }

  async #run({ plane, ...parts }: FeedParts, table: KeptTable, endRequested: Promise<string>): Promise<string> {
    const { replica } = this.#held;
    const stops = [this.#held.onEnd(() => this.end(`${replica.node} no longer serves the shard`))];
    const seen = this.watermark && seenOf(this.watermark);
    // If the wait fails, the materializer finds out by itself what is missing.
    if (seen) await Promise.race([replica.waitFor(seen, WATERMARK_WAIT_MS).catch(() => {}), endRequested]);
    // Disables the bulk copy: it reads the node's data file, which contains no shards.
    const files = { copiesFrom: Number.POSITIVE_INFINITY, open: async () => this, remove: async () => {} };
    const onChange = (changed: TableMaterializer): void => this.#changed(changed);
    const materializer = this.#isEnded ? null : new Materializer({ ...parts, replica, files, onChange }, table);
    this.#materializer = materializer;
    this.#begin();
    stops.push(plane.onChange(() => materializer?.wake()));
    const reason = await endRequested;
    for (const stop of stops) stop();
    await materializer?.stop();
    return reason;
  }

  #changed(materializer: TableMaterializer): void {
    const { done, total, behind, problem } = stateOf(materializer);
    const message = { kind: "state", isReady: materializer.isReady, done, total, behind, problem } as const;
    const text = JSON.stringify(message);
    if (text !== this.#state) void this.#send(message);
    this.#state = text;
  }

  /** Never rejects. */
  async #send(message: FeedMessage | null): Promise<void> {
    if (!this.#held.isWhole) this.end(`${this.#held.replica.node} is catching up`);
    if (message === null) return;
    await this.#sendLock.run(async () => {
      if (!this.#isEnded) await this.#deliver(message).catch((error: unknown) => this.end(reasonOf(error)));
    });
  }

  async copy(): Promise<null> {
    return null;
  }

  endCopy(): void {}

  /** The table replica has already deleted the shard's rows, when it received the message `anew`. */
  fill(_after: string | null, _upTo: string | null, rows: readonly TableRow[]): Promise<void> {
    return this.write(rows, [], null);
  }

  async write(rows: readonly TableRow[], gone: readonly string[], watermark: Watermark | null): Promise<void> {
    if (rows.length + gone.length > 0) {
      this.#lastSent.times = 0;
      await this.#send({ kind: "rows", rows, gone });
    }
    if (watermark?.seen.length === 0) {
      this.#lastSent.times = 0;
      this.#state = "";
      return this.#send({ kind: "anew" });
    }
    // Skips the previous watermark with only a later expiry time: on resuming, the table replica has the rows since its
    // watermark read again.
    if (watermark === null || watermark.seen === this.#seen) return;
    this.#seen = watermark.seen;
    const text = watermarkText(watermark);
    this.#lastSent = { text, times: text === this.#lastSent.text ? this.#lastSent.times + 1 : 1 };
    await this.#send(this.#lastSent.times > 2 ? null : { kind: "mark", mark: text });
  }

  tear(): void {
    this.#state = "";
    void this.#send({ kind: "torn" });
  }

  async close(): Promise<void> {}
}

export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
