import { LruMap } from "../../core/kernel/lru-map.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import type { PartitionSeen, WriteRequest } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { VectorWaiters } from "../types/waiters.ts";

// Keeps writes causally after the reads that this node forwarded while it was catching up.

/** How long a write waits for what was shown. Longer: fewer writes are refused while this node catches up; shorter: clients hear sooner
 *  that they have to ask again. */
const LATE_MS = 4_000;
/** How long a shown record is remembered. Somebody who writes later than this after a read means the record as it is by then. So even if
 *  the data never come, nobody is refused for longer. */
const REMEMBERED_MS = 10_000;
const RECORDS_MAX = 10_000;

/** Records that another node showed to clients of this node, because this node had old data. A client who then writes to such a record
 *  means to replace, remove or reset what was shown. So the write waits until the data are here: without them it would leave them
 *  standing. */
export class ForwardedReads {
  readonly #waiting: Pick<VectorWaiters, "wait">;
  readonly #clock: Env["clock"];
  readonly #shown = new LruMap<string, { readonly seen: PartitionSeen; readonly untilMs: number }>(RECORDS_MAX);
  /** When the last of these records is forgotten (monotonic ms). */
  #untilMs = 0;

  constructor(waiting: Pick<VectorWaiters, "wait">, clock: Env["clock"]) {
    this.#waiting = waiting;
    this.#clock = clock;
  }

  /** Is any shown record still remembered? On most nodes there is none, and nothing more to check. */
  hasAny(): boolean {
    if (this.#shown.size > 0 && this.#clock.monotonicMs() > this.#untilMs) this.#shown.clear();
    return this.#shown.size > 0;
  }

  note(key: RowKey, seen: PartitionSeen): void {
    this.#untilMs = this.#clock.monotonicMs() + REMEMBERED_MS;
    this.#shown.set(rowId(key), { seen, untilMs: this.#untilMs }, 1);
  }

  /** Resolves when this node has what was shown of these records. Throws Unavailable when that takes too long. */
  async arrived(requests: readonly WriteRequest[]): Promise<void> {
    // A write that names what its author saw needs nothing here to replace just that.
    const ids = requests.filter(({ seen }) => seen === "blind").map(rowId);
    const wanted = ids.flatMap((id) => {
      const shown = this.#shown.get(id);
      return shown && shown.untilMs > this.#clock.monotonicMs() ? [shown.seen] : [];
    });
    if (wanted.length > 0 && (await this.#waiting.wait(wanted, LATE_MS)).length > 0)
      throw new Unavailable(
        "catching-up",
        "this node has old data, and has not got yet what another node showed of this record: ask again, or ask another node",
      );
    for (const id of ids) this.#shown.delete(id);
  }
}
