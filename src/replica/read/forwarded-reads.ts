import { LruMap } from "../../kernel/lru-map.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import type { ClientWrite, PartitionSeen } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { VectorWaiters } from "../types/waiters.ts";

// Keeps writes causally after the reads that this node forwarded while it was catching up.

/** How long a write waits for the data of a forwarded read. Longer: fewer writes are refused while this node catches
 *  up; shorter: clients learn sooner that they must retry. */
const LATE_MS = 4_000;
/** How long a forwarded read is remembered. A later write applies to the record as it is by then. So even if the data
 *  never arrive, no write is refused for longer than this. */
const REMEMBERED_MS = 10_000;
const RECORDS_MAX = 10_000;

/** Records that another node served to clients of this node, because this node had stale data. A client that then
 *  writes to such a record means to replace, remove or reset the values that it read. So the write waits until those
 *  values are here, or they would survive it. */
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

  /** Is any forwarded read still remembered? On most nodes there is none, and nothing more to check. */
  hasAny(): boolean {
    if (this.#shown.size > 0 && this.#clock.monotonicMs() > this.#untilMs) this.#shown.clear();
    return this.#shown.size > 0;
  }

  has(key: RowKey): boolean {
    return this.#shown.has(rowId(key));
  }

  note(key: RowKey, seen: PartitionSeen): void {
    this.#untilMs = this.#clock.monotonicMs() + REMEMBERED_MS;
    this.#shown.set(rowId(key), { seen, untilMs: this.#untilMs }, 1);
  }

  /** Resolves when this node has what forwarded reads returned for these records. Throws Unavailable when that takes
   *  too long. */
  async arrived(requests: readonly Pick<ClientWrite, "bucket" | "key" | "seen">[]): Promise<void> {
    // A write with a causal context replaces exactly what its author saw, even if those values haven't arrived.
    const ids = requests.filter(({ seen }) => seen === "blind").map(rowId);
    const wanted = ids.flatMap((id) => {
      const shown = this.#shown.get(id);
      return shown && shown.untilMs > this.#clock.monotonicMs() ? [shown.seen] : [];
    });
    if (wanted.length > 0 && (await this.#waiting.wait(wanted, LATE_MS)).length > 0)
      throw new Unavailable(
        "catching-up",
        "this node has old data, and has not yet received the version of this record that another node returned: retry, or use another node",
      );
    for (const id of ids) this.#shown.delete(id);
  }
}
