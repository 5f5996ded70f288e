import type { Declaration } from "../../core/metadata/tables.ts";
import { KeyIndex } from "../../kernel/key-index.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import type { Timer, Timers } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";

// One subscription and one timer for all tables of a replica, so that a write costs nothing for the tables that don't have its key.

/** How often idle tables check whether they have work that no commit announces. */
const TICK_MS = 5_000;

export interface CommitListener {
  /** Called when one of the table's records was committed or has expired. */
  onCommit(key: RowKey): void;
  /** Called every TICK_MS. It must be cheap. */
  onTick(isReplicaWhole: boolean): void;
}

type Source = Pick<ReplicaApi, "subscribe" | "readiness">;

const routers = new WeakMap<Source, CommitRouter>();

/** Passes each commit of a replica to the tables that have its key. Without tables it costs nothing. */
export class CommitRouter {
  readonly #replica: Source;
  readonly #timers: Timers;
  readonly #byBucket = new Map<string, KeyIndex<CommitListener>>();
  readonly #listeners = new Set<CommitListener>();
  #unsubscribe: (() => void) | null = null;
  #timer: Timer | null = null;
  /** The records that were committed in any bucket, while there were listeners. */
  commits = 0;

  private constructor(replica: Source, timers: Timers) {
    this.#replica = replica;
    this.#timers = timers;
  }

  static of(replica: Source, timers: Timers): CommitRouter {
    return routers.getOrInsertComputed(replica, () => new CommitRouter(replica, timers));
  }

  /** Returns the function that removes the listener. */
  add({ bucket, prefix = "" }: Declaration, listener: CommitListener): () => void {
    if (this.#listeners.size === 0) this.#start();
    this.#listeners.add(listener);
    const index = this.#byBucket.getOrInsertComputed(bucket, () => new KeyIndex());
    const remove = index.add([{ prefix, isExact: false }], listener);
    return () => {
      if (!this.#listeners.delete(listener)) return;
      remove();
      if (index.isEmpty) this.#byBucket.delete(bucket);
      if (this.#listeners.size > 0) return;
      this.#unsubscribe?.();
      this.#timer?.cancel();
    };
  }

  #start(): void {
    this.#unsubscribe = this.#replica.subscribe((event) => {
      if (event.kind !== "committed") return;
      const { key } = event;
      this.commits += 1;
      for (const listener of this.#byBucket.get(key.bucket)?.find(key.key) ?? []) listener.onCommit(key);
    });
    this.#scheduleTick();
  }

  #scheduleTick(): void {
    this.#timer = this.#timers.after(TICK_MS, () => {
      this.#scheduleTick();
      const isWhole = this.#replica.readiness.check(true).ready;
      for (const listener of this.#listeners) listener.onTick(isWhole);
    });
  }
}
