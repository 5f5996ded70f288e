import { type BoundedAt, boundedIn } from "../../../crdt/index.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey, StoreState } from "../../storage/store.ts";
import { rowId } from "../rows/row-ids.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import { type LostSharesOptions, lostAmong, recordsWithStock } from "./lost-shares.ts";

// Keeps a short list of the bounded counters that need an operator, for the health check `stock`.
//
// Each commit updates the list. But a share also becomes lost without a change of its record: when this node's runs are
// fenced, or when an owner leaves. Only then are all records read. While the list is empty, these two facts are saved,
// so that a restart needs no scan. The list itself is never saved, because settings are not encrypted.

const SETTING = "counters.watched";
/** The most records in the list. */
const LISTED_MAX = 32;
/** The delay of a scan, in which a node that leaves hands over most of its shares. */
const DELAY_MS = 1_000;
const RETRY_MS = 5_000;
const IDLE_MS = 3_600_000;

export interface StockProblem extends RowKey {
  /** The record has shares that no node may spend. */
  readonly hasLostShares: boolean;
  /** The record has a counter in which the initial stocks of concurrent creations add up. */
  readonly isCreatedTwice: boolean;
  /** The record has a counter that plain counts have taken beyond a bound. */
  readonly isOverdrawn: boolean;
}

export interface StockWatchOptions extends LostSharesOptions {
  readonly env: Env;
  readonly saved: Pick<StoreState, "settings">;
}

/** What the last scan has assumed. */
interface Scanned {
  readonly fencedBeforeMs: number;
  readonly owners: readonly string[];
}

export class StockWatch {
  readonly #options: StockWatchOptions;
  readonly #hasAny: () => boolean;
  readonly #task: PeriodicTask;
  readonly #listed = new Map<string, StockProblem>();
  /** Null if a scan is due. */
  #scanned: Scanned | null;
  #hasMore = false;
  #saved: string | undefined;

  /** @param hasAny false if this replica has never had a bounded counter */
  constructor(options: StockWatchOptions, hasAny: () => boolean) {
    this.#options = options;
    this.#hasAny = hasAny;
    this.#task = new PeriodicTask(options.env, () => this.#step().catch((error) => ignoreTransient(error) ?? RETRY_MS));
    this.#saved = options.saved.settings.get(SETTING);
    this.#scanned = JSON.parse(this.#saved ?? "null") as Scanned | null;
    options.owners.onChange(() => this.check());
  }

  /** `hasMore`: the list is incomplete. */
  problems(): { readonly records: readonly StockProblem[]; readonly hasMore: boolean } {
    return { records: [...this.#listed.values()], hasMore: this.#hasMore };
  }

  /** Scans soon, if that is due. */
  check(): void {
    if (this.#hasAny() || this.#options.pipeline.runs.fencedBeforeMs > 0) this.#task.within(DELAY_MS);
  }

  stop(): void {
    this.#task.stop();
  }

  /** To be called for each record of a commit. */
  committed(record: RowKey, counters: readonly BoundedAt[]): void {
    if ((counters.length > 0 || this.#listed.size > 0) && this.#note(record, counters)) this.check();
    else if (this.#options.pipeline.runs.fencedBeforeMs !== this.#scanned?.fencedBeforeMs) this.check();
  }

  /** Returns true if the record has entered or left the list. */
  #note({ bucket, key }: RowKey, counters: readonly BoundedAt[]): boolean {
    const hasLostShares = counters.some(({ held }) => lostAmong(held, this.#options).length > 0);
    const isCreatedTwice = counters.some(({ openCreations }) => openCreations > 1);
    const isOverdrawn = counters.some(({ excess }) => excess > 0n);
    if (!hasLostShares && !isCreatedTwice && !isOverdrawn)
      return this.#listed.size > 0 && this.#listed.delete(rowId({ bucket, key }));
    const id = rowId({ bucket, key });
    const isNew = !this.#listed.has(id);
    if (isNew && this.#listed.size >= LISTED_MAX) this.#hasMore = true;
    else this.#listed.set(id, { bucket, key, hasLostShares, isCreatedTwice, isOverdrawn });
    return isNew;
  }

  /** Resolves with the time until the next step. */
  async #step(): Promise<number> {
    const { owners, pipeline } = this.#options;
    if (owners.notServing !== null) return RETRY_MS;
    const now = { fencedBeforeMs: pipeline.runs.fencedBeforeMs, owners: owners.all.map(({ id }) => id) };
    if (this.#needsScan(now)) await this.#scan();
    this.#scanned = now;
    const text = JSON.stringify(this.#listed.size === 0 && !this.#hasMore ? now : null);
    if (text !== this.#saved && (await pipeline.remember([{ name: SETTING, value: text }]))) this.#saved = text;
    return IDLE_MS;
  }

  #needsScan(now: Scanned): boolean {
    const last = this.#scanned;
    if (last?.fencedBeforeMs !== now.fencedBeforeMs || (this.#hasMore && this.#listed.size === 0)) return true;
    const hasJoined = now.owners.some((id) => !last.owners.includes(id));
    // A new owner may take over the shares of former owners from this node, or may have been one of them.
    return last.owners.some((id) => !now.owners.includes(id)) || (hasJoined && this.#listed.size > 0);
  }

  async #scan(): Promise<void> {
    this.#scanned = null;
    this.#hasMore = false;
    this.#listed.clear();
    for await (const records of recordsWithStock(this.#options)) {
      if (this.#task.isStopped || this.#hasMore) return;
      for (const record of records) this.#note(record, boundedIn(record.row));
    }
  }
}
