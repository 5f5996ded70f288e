import { mayExpire, type Row } from "../../../crdt/index.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { ExpiryFilter } from "./expiry-filter.ts";
import { dueBucket } from "./expiry-index.ts";

// A startup barrier for TTLs, because expiry depends on the wall clock, which no peer has confirmed yet.

/** With fewer peers nobody can tell whose clock is wrong. */
const PEERS_MIN = 2;
/** This long after its start, a node continues with its own clock, even if peers may still respond. */
const PENDING_MAX_MS = 20_000;
/** How long a write waits. A node that is partitioned from its peers detects that sooner. */
const WAIT_MS = 4_000;
const POLL_MS = 20;

export interface ClockCheckOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: Pick<ReplicaSet, "notServing">;
  readonly timestamper: { readonly isCompared: boolean };
}

/** The first comparison of this node's clock with its peers after a start. Until then the clock may be off by any
 *  amount: the node would hide valid records, leave them out of removals, and give new records a wrong expiry time. So
 *  reads and writes that involve expiry wait for the comparison, but only while enough peers may still respond. */
export class ClockCheck {
  /** The number of other nodes that are linked, or that are not yet known to be unreachable. */
  reachablePeers: () => number = () => 0;
  readonly #options: ClockCheckOptions;
  readonly #startedMs: number;
  #isOver = false;

  constructor(options: ClockCheckOptions) {
    this.#options = options;
    this.#startedMs = options.env.clock.monotonicMs();
  }

  get isPending(): boolean {
    if (this.#isOver) return false;
    const { env, owners, timestamper } = this.#options;
    const isLate = env.clock.monotonicMs() - this.#startedMs > PENDING_MAX_MS;
    if (!isLate && !timestamper.isCompared && this.reachablePeers() >= PEERS_MIN) return true;
    // A node that doesn't serve yet may not know its peers.
    this.#isOver = isLate || owners.notServing === null;
    return false;
  }

  /** Resolves when these writes may be made. Throws Unavailable when that takes too long.
   *  @param stored returns the row with its expiry times; null if it is damaged */
  async admit(
    requests: readonly ClientWrite[],
    ttls: ReplicaSet["ttls"],
    stored: (request: ClientWrite) => Promise<Row | null>,
  ): Promise<void> {
    for (const request of requests) {
      if (!this.isPending) return;
      const { life, bucket } = request;
      const setsExpiry = typeof life === "object" ? life !== null : ttls.has(bucket);
      const row = setsExpiry ? null : await stored(request);
      if (setsExpiry || (row && mayExpire(row))) return this.waitForComparison();
    }
  }

  /** Throws Unavailable when the comparison takes too long. */
  async waitForComparison(): Promise<void> {
    const { clock, timers } = this.#options.env;
    const untilMs = clock.monotonicMs() + WAIT_MS;
    while (this.isPending) {
      if (clock.monotonicMs() >= untilMs)
        throw new Unavailable(
          "catching-up",
          "this node has just started and has not compared its clock yet, so it can't tell what has expired: retry, or use another node",
        );
      await sleep(timers, POLL_MS);
    }
  }
}

/** Returns a function that says whether a replica may have a record with a TTL. If it has none, its reads don't depend
 *  on the clock. */
export function watchEnds(
  store: Pick<Store, "scanKeys">,
  expiryFilter: Pick<ExpiryFilter, "hasNotedEnd">,
): () => boolean {
  let hadNone = false;
  const note = (due: readonly unknown[]): void => {
    hadNone = due.length === 0;
  };
  // If the store fails, the replica finds that out by itself.
  store.scanKeys({ bucket: dueBucket, prefix: "", limit: 1, maxBytes: 1 }).then(note, () => {});
  return () => !hadNone || expiryFilter.hasNotedEnd;
}
