import type { Row } from "../../../crdt/index.ts";
import { lifeOf } from "../../../crdt/index.ts";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import type { RowKey } from "../../storage/store.ts";
import { ending, holdsIn } from "../escrow/hold.ts";
import { ExpiryHorizon, type ExpiryHorizonOptions } from "../expiry/expiry-horizon.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Expiry of holds, so that a client that vanishes doesn't keep its part of a counter for ever.

const OVER = { author: "starling", reason: "the time of its hold was over" };

export interface HoldExpiryOptions extends Omit<ExpiryHorizonOptions, "replication"> {
  readonly sha256: Sha256;
  readonly pipeline: Pick<Pipeline, "write">;
}

/** Gives back what holds took once their time is over. A hold that was kept in time must not be given back, at whatever node it was
 *  kept. So each owner is heard first, however long it is away. */
export class HoldExpiry {
  readonly #o: HoldExpiryOptions;
  readonly #heard: ExpiryHorizon;

  constructor(options: HoldExpiryOptions) {
    this.#o = options;
    this.#heard = new ExpiryHorizon({ ...options, replication: { historyMs: Number.POSITIVE_INFINITY } });
  }

  /** What was over by this time may be given back. */
  removableMs(partition: number): number {
    return this.#heard.now(partition).removableMs;
  }

  /** Gives back what the ended holds of a record took. Resolves with false if that must wait. */
  async end(record: RowKey, row: Row, removableMs: number): Promise<boolean> {
    const life = lifeOf(row);
    const over = holdsIn(row).filter(({ dots }) => dots.every((dot) => (life?.untilMs(dot) ?? NEVER) <= removableMs));
    if (over.length === 0) return false;
    const writes = ending(record, over, "given back", { ...OVER, sha256: this.#o.sha256 });
    const results = await this.#o.pipeline.write(writes, true);
    return !results.some((result) => result instanceof Error);
  }
}

const NEVER = Number.POSITIVE_INFINITY;
