import type { Writer } from "../../../db/api.ts";
import { s3Error } from "../wire/errors.ts";
import { Claims } from "./claims.ts";
import type { ObjectChange, Outcome } from "./object-changes.ts";
import { checkKey, type Objects } from "./objects.ts";
import type { Quorum } from "./quorum.ts";
import type { ShardStorage } from "./shard-storage.ts";

/** Clients use conditional writes as locks. So of two writes on one condition only one succeeds, and each of them orders the other
 *  objects as well: a majority has what this node had before the write, and this node has what a majority has after it. */
export class ConditionalWrites {
  readonly #storage: ShardStorage;
  readonly #objects: Objects;
  readonly #majority: Quorum;
  readonly #claims: Claims;

  constructor(storage: ShardStorage, objects: Objects, majority: Quorum) {
    this.#storage = storage;
    this.#objects = objects;
    this.#majority = majority;
    this.#claims = new Claims(storage, majority);
  }

  /** Carries out an order that has conditions. */
  async change(writer: Writer, order: ObjectChange): Promise<Outcome> {
    checkKey(order.key, this.#storage.parts.config.limits.keyBytes);
    // A node that is far behind refuses now. After the write, a refusal would leave a lock that nobody holds.
    await this.#majority.mustGather(order.bucket);
    const mustHold = (): Promise<void> => this.#objects.mustAllow(order);
    await mustHold();
    // Fetching a large object would outlast a claim.
    const outcome = await this.#storage.bodies.holding(order.put?.body, () =>
      this.#claims.holding(order, mustHold, () => this.#decide(writer, order)),
    );
    // The client's next request may go to another node behind the same balancer.
    await this.#storage.shareInRegion();
    return outcome;
  }

  /** Reads from a majority, writes to one, and reads again. Of two nodes that write at once, at least one then sees a write that it had
   *  not seen at its check, and doesn't tell its client that it has won. It asks the log, because a delete leaves no trace in a record. */
  async #decide(writer: Writer, order: ObjectChange): Promise<Outcome> {
    await this.#majority.mustJoin([order]);
    const countWrites = await this.#storage.records.countingWrites(order);
    const outcome = await this.#objects.change(writer, order);
    await this.#majority.mustJoin(null);
    if ((await countWrites()) > 1)
      throw s3Error(
        "ConditionalRequestConflict",
        "another write of this key came at the same time, and both were made: read the object again",
      );
    return outcome;
  }
}
