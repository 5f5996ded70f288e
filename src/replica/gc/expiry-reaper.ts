import { decodeRow, endsOf, type Row } from "../../../crdt/index.ts";
import { nodeOfActor } from "../../core/kernel/ids.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import type { Commit, RowKey, RowRead, Store } from "../../storage/store.ts";
import { commitOf, StoreFailedError } from "../../storage/store.ts";
import { holdsIn } from "../escrow/hold.ts";
import { LATE_MS } from "../expiry/expired-keys.ts";
import { type ExpiryFilter, OVER } from "../expiry/expiry-filter.ts";
import type { ExpiryHorizon } from "../expiry/expiry-horizon.ts";
import { dueBucket, dueMs, dueRow } from "../expiry/expiry-index.ts";
import { recordOfAuxRow } from "../rows/aux-rows.ts";
import type { WriteRequest } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { HoldExpiry, type HoldExpiryOptions } from "./hold-expiry.ts";

// The TTL reaper (active expiry), which frees the space of expired records.

/** How many records are looked at and removed together. More: fewer commits; fewer: writes wait less behind one. */
const STEP = { limit: 200, maxBytes: 2 ** 20 };
/** That a record is over is told at most LOOK_MS late. If the record can't be removed yet, it is looked at again after AGAIN_MS. */
const LOOK_MS = 1_000;
const AGAIN_MS = 5_000;
/** The longest time between two looks, as a clock may be set meanwhile. More: what it then hides or shows is told later; less: nodes
 *  without anything to do wake more often. */
const LONGEST_MS = 15_000;
/** A clock that is compared with others goes back by less than this. */
const SET_BACK_MS = 1_000;
/** To look through what must stay for now takes at most one part in REST of a node's time. */
const REST = 20;
/** The node that wrote the end removes the record. Each other node waits this much longer than the one before it, in case that one is
 *  gone. */
const TURN_MS = 60_000;

export interface ExpiryReaperOptions {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly owners: ReplicaSet;
  readonly expiryFilter: ExpiryFilter;
  readonly expiryHorizon: ExpiryHorizon;
  readonly clocks: Omit<HoldExpiryOptions, "pipeline">;
  /** Called when some of this record is shown to nobody any more. */
  readonly onOver: (key: RowKey, partition: number, row: Row) => void;
}

/** Removes expired records, by ordinary writes that name what they saw. A record is over without that, because reads judge by the clock.
 *  When it may be removed is decided in replica/expiry/expiry-horizon.ts. */
export class ExpiryReaper {
  readonly #o: ExpiryReaperOptions;
  readonly #holds: HoldExpiry;
  #timer: Timer | null = null;
  #stopped = false;
  /** All that was over by this time was told. */
  #toldMs: number;
  /** When that was told (monotonic ms). */
  #lookedAtMs: number;
  /** When to look next; Infinity while nothing here has an end. */
  #nextMs = 0;
  #isLooking = false;

  constructor(options: ExpiryReaperOptions) {
    this.#o = options;
    this.#holds = new HoldExpiry({ ...options.clocks, pipeline: options.pipeline });
    this.#toldMs = options.expiryFilter.nowMs();
    this.#lookedAtMs = options.env.clock.monotonicMs();
  }

  start(): void {
    const { expiryFilter, pipeline, expiryHorizon } = this.#o;
    expiryFilter.onDue = (atMs) => this.#expect(atMs);
    expiryFilter.horizonAt = (key, nowMs) => expiryHorizon.at(pipeline.place(key).partition, nowMs);
    this.#schedule();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #expect(atMs: number): void {
    if (atMs >= this.#nextMs) return;
    this.#nextMs = atMs;
    if (!this.#isLooking) this.#schedule();
  }

  #schedule(): void {
    this.#timer?.cancel();
    if (this.#stopped || this.#nextMs === Number.POSITIVE_INFINITY) return;
    const leftMs = this.#nextMs - this.#o.expiryFilter.nowMs();
    const afterMs = Math.min(LONGEST_MS, Math.max(LOOK_MS, leftMs));
    this.#timer = this.#o.env.timers.after(afterMs, () => {
      this.#isLooking = true;
      void this.#look().then(() => {
        this.#isLooking = false;
        this.#schedule();
      });
    });
  }

  /** Goes through all records that are due. */
  async #look(): Promise<void> {
    const { env, expiryFilter } = this.#o;
    const startedMs = env.clock.monotonicMs();
    const nowMs = expiryFilter.nowMs();
    this.#nextMs = Number.POSITIVE_INFINITY;
    // Set back since the last look, the clock shows records again that were told to be over: they end once more.
    const backMs = nowMs - (startedMs - this.#lookedAtMs);
    if (backMs < this.#toldMs - SET_BACK_MS) this.#toldMs = backMs;
    let stay = 0;
    try {
      for (let after: string | undefined; !this.#stopped; ) {
        const due = await this.#dueAfter(after, nowMs);
        const last = due.at(-1);
        if (!last) break;
        const stepMs = env.clock.monotonicMs();
        stay += await this.#step(due, nowMs);
        after = last.key;
        if (due.length < STEP.limit) break;
        // Half of the time is for others.
        await sleep(env.timers, Math.max(1, Math.ceil(env.clock.monotonicMs() - stepMs)));
      }
      this.#toldMs = nowMs;
      this.#lookedAtMs = startedMs;
    } catch (error) {
      // No room, or a store that closes under this: the next look goes on. What failed is told where it did.
      if (!(error instanceof Unavailable || error instanceof StoreFailedError || this.#stopped)) throw error;
      stay += 1;
    }
    const restMs = REST * (env.clock.monotonicMs() - startedMs);
    if (stay > 0) this.#nextMs = Math.min(this.#nextMs, nowMs + Math.max(AGAIN_MS, restMs));
  }

  async #dueAfter(after: string | undefined, nowMs: number): Promise<RowRead[]> {
    const range = { bucket: dueBucket, prefix: "", ...STEP };
    const rows = await this.#o.store.scanKeys(after === undefined ? range : { ...range, after });
    const early = rows.findIndex((row) => dueMs(row) > nowMs);
    const next = rows[early];
    if (!next) return rows;
    this.#nextMs = Math.min(this.#nextMs, dueMs(next));
    return rows.slice(0, early);
  }

  /** Returns how many records must stay for now. */
  async #step(due: readonly RowRead[], nowMs: number): Promise<number> {
    const { store, pipeline } = this.#o;
    const records = due.map((row) => ({ ...recordOfAuxRow(row).record, slot: row.slot }));
    const reads = await store.readRows(records);
    const moved: Commit["rows"][number][] = [];
    const over: WriteRequest[] = [];
    const held: (() => Promise<boolean>)[] = [];
    let stay = 0;
    for (const [i, record] of records.entries()) {
      const read = reads[i];
      if (read?.body === null) {
        stay += 1; // it is healed first
        continue;
      }
      const row = read?.body ? decodeRow(read.body) : null;
      const ends = row ? endsOf(row) : [];
      const [endMs = null] = ends;
      const at = dueMs(due[i] as RowRead);
      if (row === null || endMs === null || endMs > nowMs) {
        moved.push(dueRow(record, at, false));
        // Who looked for what ends later, by a clock that was set since, didn't find it here (replica/expiry/expired-keys.ts).
        if (row !== null && at < nowMs - LATE_MS) {
          const { partition } = pipeline.place(record);
          this.#o.onOver({ bucket: record.bucket, key: record.key }, partition, row);
        }
        if (endMs !== null) {
          moved.push(dueRow(record, endMs));
          this.#nextMs = Math.min(this.#nextMs, endMs);
        }
        continue;
      }
      const { partition } = pipeline.place(record);
      if (Math.max(at, endMs) > this.#toldMs)
        this.#o.onOver({ bucket: record.bucket, key: record.key }, partition, row);
      // Its first end has a row of its own.
      if (at !== endMs && ends.includes(at)) continue;
      if (holdsIn(row).length > 0) {
        const removableMs = this.#holds.removableMs(partition);
        if (this.#mayRemove(row, endMs, nowMs, removableMs)) held.push(() => this.#holds.end(record, row, removableMs));
        else stay += 1;
      } else if (this.#mayRemove(row, endMs, nowMs, this.#o.expiryHorizon.now(partition).removableMs))
        over.push({ bucket: record.bucket, key: record.key, ops: [], seen: "blind", ...OVER });
      else stay += 1;
      // What removes the record removes the one at its end alone.
      if (at !== endMs) moved.push(dueRow(record, at, false), dueRow(record, endMs));
    }
    if (moved.length > 0) await pipeline.housekeep(commitOf({ rows: moved }));
    const removed = over.length > 0 ? await pipeline.write(over) : [];
    const left = (await Promise.all(held.map((end) => end()))).filter((isDone) => !isDone).length;
    return stay + left + removed.filter((result) => result instanceof Error || result.entry === null).length;
  }

  #mayRemove(row: Row, endMs: number, nowMs: number, removableMs: number): boolean {
    return !this.#o.owners.isFollower && nowMs >= endMs + TURN_MS * this.#turn(row) && endMs <= removableMs;
  }

  /** This node's place in the order of removing: 0 for a node that wrote the end. */
  #turn(row: Row): number {
    const { owners } = this.#o;
    const writers = new Set<string>();
    for (const { content, dot } of row.cells.values())
      if (content.kind === "expiry") writers.add(nodeOfActor(dot.actor));
    const isMine = (id: string): boolean => !owners.others.some((other) => other.id === id);
    if ([...writers].some(isMine)) return 0;
    const others = owners.all.filter(({ id }) => !writers.has(id));
    return 1 + others.findIndex(({ id }) => isMine(id));
  }
}
