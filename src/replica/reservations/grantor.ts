import { VersionVector } from "../../../crdt/index.ts";
import { toHex } from "../../kernel/bytes.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RequestOf, ResponseOf } from "../../runtime/transport/rpc.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Peers } from "../peers/peers.ts";
import type { RowReader } from "../read/reader.ts";
import type { RELEASE_KEY, RESERVE_KEY } from "../sync/messages.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { ReservationTable, type Ticket, type Verdict } from "./reservation-table.ts";

// An owner's side of key reservations. key-reservations.ts explains the protocol.

/** How long an owner keeps a reservation that isn't released. All owners must use the same time. */
export const LEASE_MS = 10_000;
export const RESERVATIONS_MAX = 10_000;
/** How long an older contender's request waits for a younger contender to give way. */
const GIVE_WAY_MS = 1_000;

export interface GrantorOptions {
  readonly env: Pick<Env, "clock" | "timers">;
  readonly owners: ReplicaSet;
  readonly pipeline: Pick<Pipeline, "place">;
  readonly reader: Pick<RowReader, "read">;
  readonly waiting: VectorWaiters;
  readonly peers: Pick<Peers, "countsIn">;
}

export class Grantor {
  readonly #options: GrantorOptions;
  readonly #table = new ReservationTable(LEASE_MS, RESERVATIONS_MAX);
  /** When this replica was opened, or its owners last changed (monotonic ms). */
  #changedAtMs: number;

  constructor(options: GrantorOptions) {
    const { env, owners } = options;
    this.#options = options;
    this.#changedAtMs = env.clock.monotonicMs();
    owners.onChange(() => {
      this.#changedAtMs = env.clock.monotonicMs();
    });
  }

  take(key: RowKey, ticket: Ticket): Verdict {
    return this.#table.take(this.#idOf(key), ticket, this.#options.env.clock.monotonicMs());
  }

  /** False while a lease may last that this node has forgotten in a restart, or that a majority of other owners has
   *  granted. Also false while this replica may be missing writes that it once had (peers/quorum-fence.ts). */
  countsFor(key: RowKey): boolean {
    const { env, peers, pipeline } = this.#options;
    return env.clock.monotonicMs() >= this.#changedAtMs + LEASE_MS && peers.countsIn([pipeline.place(key).partition]);
  }

  async reserve({ key, ticket }: RequestOf<typeof RESERVE_KEY>): Promise<ResponseOf<typeof RESERVE_KEY>> {
    let verdict = "busy" as Verdict;
    const isDecided = (): boolean => {
      verdict = this.take(key, ticket);
      return verdict !== "busy";
    };
    await pollUntil(this.#options.env, isDecided, GIVE_WAY_MS);
    if (verdict !== "granted") return { verdict };
    const counts = this.countsFor(key);
    const { row } = await this.#options.reader.read(key);
    const values = new VersionVector();
    for (const { dot } of row.cells.values()) if (!values.covers(dot)) values.rise(dot.actor, dot.seq);
    return { verdict, counts, values: values.encode() };
  }

  /** If the holder has written, the key stays reserved until that write is here. Otherwise the next contender would
   *  find the key both free and absent. */
  release({ key, id, wrote }: RequestOf<typeof RELEASE_KEY>): null {
    const { pipeline, waiting } = this.#options;
    const release = (): void => this.#table.release(this.#idOf(key), id);
    if (!wrote) release();
    else if (this.#table.isHeldBy(this.#idOf(key), id)) {
      const seen = [{ partition: pipeline.place(key).partition, vector: VersionVector.decode(wrote) }];
      void waiting.wait(seen, LEASE_MS).then((missing) => missing.length === 0 && release(), ignoreTransient);
    }
    return null;
  }

  #idOf(key: RowKey): string {
    return toHex(this.#options.pipeline.place(key).keyHash);
  }
}
