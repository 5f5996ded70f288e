import { decodeRow, endsOf, type Row } from "../../../crdt/index.ts";
import { nodeOfActor } from "../../kernel/ids.ts";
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
import { type RowStep, rowSteps } from "../rows/row-steps.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { HoldExpiry, type HoldExpiryOptions } from "./hold-expiry.ts";

// The TTL reaper (active expiry), which frees the space of expired records.

/** The most records that are checked and removed together. More: fewer commits; fewer: writes wait less behind a commit. */
const STEP = { limit: 200, maxBytes: 2 ** 20 };
/** An expiry is reported at most SWEEP_MS late. A record that can't be removed yet is checked again after RETRY_MS. */
const SWEEP_MS = 1_000;
const RETRY_MS = 5_000;
/** The longest time between two sweeps, because the clock may jump. Higher: records that the jump hides or reveals are
 *  reported later; lower: idle nodes wake more often. */
const LONGEST_MS = 15_000;
/** A clock that is compared with others goes back by less than this. */
const SET_BACK_MS = 1_000;
/** Rechecking records that can't be removed yet takes at most 1/REST of a node's time. */
const REST = 20;
/** The node that wrote the expiry removes the record. Each other node waits this much longer than its predecessor,
 *  which may be down. */
const TURN_MS = 60_000;

export interface ExpiryReaperOptions {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly owners: ReplicaSet;
  readonly expiryFilter: ExpiryFilter;
  readonly expiryHorizon: ExpiryHorizon;
  readonly clocks: Omit<HoldExpiryOptions, "pipeline">;
  /** Called when some or all of this record has expired. */
  readonly onOver: (key: RowKey, partition: number, row: Row) => void;
}

/** A record, and the time of its row in the expiry index. */
type DueRecord = RowKey & { readonly slot: number; readonly dueMs: number };

/** Removes expired records, by ordinary writes that list the dots they saw. Reads hide an expired record even before
 *  its removal, because they check the clock. replica/expiry/expiry-horizon.ts decides when a record may be removed. */
export class ExpiryReaper {
  readonly #options: ExpiryReaperOptions;
  readonly #holds: HoldExpiry;
  #timer: Timer | null = null;
  #stopped = false;
  /** All expiries up to this time were reported. */
  #reportedMs: number;
  /** When they were reported (monotonic ms). */
  #sweptAtMs: number;
  /** When to sweep next; Infinity while no record here has an expiry. */
  #nextMs = 0;
  #isSweeping = false;

  constructor(options: ExpiryReaperOptions) {
    this.#options = options;
    this.#holds = new HoldExpiry({ ...options.clocks, pipeline: options.pipeline });
    this.#reportedMs = options.expiryFilter.nowMs();
    this.#sweptAtMs = options.env.clock.monotonicMs();
  }

  start(): void {
    const { expiryFilter, pipeline, expiryHorizon } = this.#options;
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
    if (!this.#isSweeping) this.#schedule();
  }

  #schedule(): void {
    this.#timer?.cancel();
    if (this.#stopped || this.#nextMs === Number.POSITIVE_INFINITY) return;
    const leftMs = this.#nextMs - this.#options.expiryFilter.nowMs();
    const afterMs = Math.min(LONGEST_MS, Math.max(SWEEP_MS, leftMs));
    this.#timer = this.#options.env.timers.after(afterMs, () => {
      this.#isSweeping = true;
      void this.#sweep().then(() => {
        this.#isSweeping = false;
        this.#schedule();
      });
    });
  }

  /** Goes through all records that are due. */
  async #sweep(): Promise<void> {
    const { env, expiryFilter } = this.#options;
    const startedMs = env.clock.monotonicMs();
    const nowMs = expiryFilter.nowMs();
    this.#nextMs = Number.POSITIVE_INFINITY;
    // If the clock was set back since the last sweep, records that were reported as expired are visible again, and will
    // expire again.
    const backMs = nowMs - (startedMs - this.#sweptAtMs);
    if (backMs < this.#reportedMs - SET_BACK_MS) this.#reportedMs = backMs;
    let remaining = 0;
    try {
      for (let after: string | undefined; !this.#stopped;) {
        const due = await this.#dueAfter(after, nowMs);
        const last = due.at(-1);
        if (!last) break;
        const stepMs = env.clock.monotonicMs();
        const records = due.map((row) => ({ ...recordOfAuxRow(row).record, slot: row.slot, dueMs: dueMs(row) }));
        for await (const step of rowSteps(this.#options, "background", records))
          remaining += await this.#step(step, nowMs);
        after = last.key;
        if (due.length < STEP.limit) break;
        // Leave half of the time to other work.
        await sleep(env.timers, Math.max(1, Math.ceil(env.clock.monotonicMs() - stepMs)));
      }
      this.#reportedMs = nowMs;
      this.#sweptAtMs = startedMs;
    } catch (error) {
      // The disk is full, or the store is closing: the next sweep continues. A failure is reported where it happened.
      if (!(error instanceof Unavailable || error instanceof StoreFailedError || this.#stopped)) throw error;
      remaining += 1;
    }
    const restMs = REST * (env.clock.monotonicMs() - startedMs);
    if (remaining > 0) this.#nextMs = Math.min(this.#nextMs, nowMs + Math.max(RETRY_MS, restMs));
  }

  async #dueAfter(after: string | undefined, nowMs: number): Promise<RowRead[]> {
    const range = { bucket: dueBucket, prefix: "", ...STEP };
    const rows = await this.#options.store.scanKeys(after === undefined ? range : { ...range, after });
    const early = rows.findIndex((row) => dueMs(row) > nowMs);
    const next = rows[early];
    if (!next) return rows;
    this.#nextMs = Math.min(this.#nextMs, dueMs(next));
    return rows.slice(0, early);
  }

  /** Returns how many records must stay for now. */
  async #step({ keys, reads }: RowStep<DueRecord>, nowMs: number): Promise<number> {
    const { pipeline } = this.#options;
    const moved: Commit["rows"][number][] = [];
    const removals: ClientWrite[] = [];
    const held: (() => Promise<boolean>)[] = [];
    let remaining = 0;
    for (const [i, { dueMs: at, ...record }] of keys.entries()) {
      const read = reads[i];
      if (read?.body === null) {
        remaining += 1; // the damaged row must be repaired first
        continue;
      }
      const row = read?.body ? decodeRow(read.body) : null;
      const ends = row ? endsOf(row) : [];
      const [endMs = null] = ends;
      if (row === null || endMs === null || endMs > nowMs) {
        moved.push(dueRow(record, at, false));
        // A reader that searched for later expiries, before the clock jumped, missed this record
        // (replica/expiry/expired-keys.ts).
        if (row !== null && at < nowMs - LATE_MS) {
          const { partition } = pipeline.place(record);
          this.#options.onOver({ bucket: record.bucket, key: record.key }, partition, row);
        }
        if (endMs !== null) {
          moved.push(dueRow(record, endMs));
          this.#nextMs = Math.min(this.#nextMs, endMs);
        }
        continue;
      }
      const { partition } = pipeline.place(record);
      if (Math.max(at, endMs) > this.#reportedMs)
        this.#options.onOver({ bucket: record.bucket, key: record.key }, partition, row);
      // The record's first expiry time has its own index row.
      if (at !== endMs && ends.includes(at)) continue;
      if (holdsIn(row).length > 0) {
        const removableMs = this.#holds.removableMs(partition);
        if (this.#mayRemove(row, endMs, nowMs, removableMs)) held.push(() => this.#holds.end(record, row, removableMs));
        else remaining += 1;
      } else if (this.#mayRemove(row, endMs, nowMs, this.#options.expiryHorizon.now(partition).removableMs))
        removals.push({ bucket: record.bucket, key: record.key, ops: [], seen: "blind", ...OVER });
      else remaining += 1;
      // Removing the record deletes only the index row at its expiry time.
      if (at !== endMs) moved.push(dueRow(record, at, false), dueRow(record, endMs));
    }
    if (moved.length > 0) await pipeline.housekeep(commitOf({ rows: moved }));
    // A refused removal must not end the sweep: later records would not be reported as expired.
    for (const step of pipeline.stepsOf(removals)) {
      const results = await pipeline.writeInBackground(step).catch(ignoreTransient);
      remaining += results?.filter((result) => result instanceof Error || result.entry === null).length ?? step.length;
    }
    const ended = await Promise.all(held.map((end) => end().catch(ignoreTransient)));
    return remaining + ended.filter((isDone) => !isDone).length;
  }

  #mayRemove(row: Row, endMs: number, nowMs: number, removableMs: number): boolean {
    return !this.#options.owners.isFollower && nowMs >= endMs + TURN_MS * this.#turn(row) && endMs <= removableMs;
  }

  /** This node's position in the order of removal: 0 for a node that wrote the expiry. */
  #turn(row: Row): number {
    const { owners } = this.#options;
    const writers = new Set<string>();
    for (const { content, dot, stamp } of row.cells.values())
      if (content.kind === "expiry" || stamp.expiries) writers.add(nodeOfActor(dot.actor));
    const isLocal = (id: string): boolean => !owners.others.some((other) => other.id === id);
    if ([...writers].some(isLocal)) return 0;
    const others = owners.all.filter(({ id }) => !writers.has(id));
    return 1 + others.findIndex(({ id }) => isLocal(id));
  }
}
