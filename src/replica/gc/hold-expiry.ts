import type { Row } from "../../../crdt/index.ts";
import { lifeOf } from "../../../crdt/index.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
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

/** Gives back what expired holds took. A hold that was kept in time, at any node, must not be given back. So this waits
 *  for the writes of every owner, however long an owner is unreachable. */
export class HoldExpiry {
  readonly #options: HoldExpiryOptions;
  readonly #horizon: ExpiryHorizon;

  constructor(options: HoldExpiryOptions) {
    this.#options = options;
    this.#horizon = new ExpiryHorizon({ ...options, replication: { historyMs: Number.POSITIVE_INFINITY } });
  }

  /** Holds that expired by this time may be given back. */
  removableMs(partition: number): number {
    return this.#horizon.now(partition).removableMs;
  }

  /** Gives back what the expired holds of a record took. Resolves with false if that must wait. */
  async end(record: RowKey, row: Row, removableMs: number): Promise<boolean> {
    const lifetime = lifeOf(row);
    const expired = holdsIn(row).filter(({ dots }) =>
      dots.every((dot) => (lifetime?.untilMs(dot) ?? NEVER) <= removableMs),
    );
    if (expired.length === 0) return false;
    const writes = ending(record, expired, "given back", { ...OVER, sha256: this.#options.sha256 });
    const results = await this.#options.pipeline.write(writes, true);
    return !results.some((result) => result instanceof Error);
  }
}

const NEVER = Number.POSITIVE_INFINITY;
