import type { Dot, Life, Phase, Row, SureTimes, TtlOptions } from "../../../crdt/index.ts";
import {
  compareDots,
  deletesOver,
  dotKey,
  EMPTY_ROW,
  findCells,
  hasKind,
  lifeOf,
  mayHide,
  onceOf,
  phaseAt,
  rowsBeforeDuplicates,
} from "../../../crdt/index.ts";
import { isKnownConflictFree, noteConflictFree } from "../../core/conflicts/conflict-free-cache.ts";
import { withDeletes } from "../../core/conflicts/deleted-records.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { dueMs, dueRows } from "./expiry-index.ts";

// Enforces TTLs on reads (lazy expiry), so that an expired record is absent before anything has deleted it (I15).

/** A row as readers see it: without its expiry cells, and without expired values. */
export interface Shown {
  readonly row: Row;
  /** When the whole row expires (wall ms). */
  readonly expiresMs?: number;
  /** Set if some values expire before the rest: the current phase, and the later phases that are not empty. */
  readonly phases?: readonly Phase[];
  /** Set if the whole row has expired: when it did (wall ms), and its last dot. */
  readonly ended?: { readonly atMs: number; readonly last: Dot };
  /** Set if the record is absent, and a delete is in conflict with an edit: the row of that conflict. */
  readonly remainder?: Row;
}

/** Adds a record's expiry to a result. This doesn't use `{ ...shown, more }`, because V8 (11.3) makes a new hidden
 *  class for each such object. That took a tenth of a read's time, and more of the garbage collector's. */
export function withEnd<T extends object>(
  result: T,
  { expiresMs, phases, ended, remainder }: Shown,
): T & Omit<Shown, "row"> {
  const extended: T & { -readonly [Name in Exclude<keyof Shown, "row">]?: Shown[Name] } = result;
  if (expiresMs !== undefined) extended.expiresMs = expiresMs;
  if (phases !== undefined) extended.phases = phases;
  if (ended !== undefined) extended.ended = ended;
  if (remainder !== undefined) extended.remainder = remainder;
  return extended;
}

/** Author and reason of the writes that remove expired records. */
export const OVER = { author: "starling", reason: "its time to live was over" };

/** Decides by this node's clock which records have expired. It hides records, and removes nothing (expiry-horizon.ts).
 *  All reads and events pass through here, so only replication sees rows with expiry cells. */
export class ExpiryFilter {
  /** The present time (wall ms), as the cluster's clocks have it. */
  readonly nowMs: () => number;
  readonly #owners: Pick<ReplicaSet, "ttls">;
  /** Rows are read far more often than written, and derived data is cached by row (src/db/values/record-view.ts). */
  readonly #lifetimes = new WeakMap<Row, Life | null>();

  /** True once a record got an expiry time in this process. */
  hasNotedEnd = false;

  /** Called with the time at which the reaper must check a record. */
  onDue: (atMs: number) => void = () => {};

  /** What may be removed of a record, if a write at `nowMs` finds that it has expired. */
  horizonAt: (key: RowKey, nowMs: number) => SureTimes = () => NOTHING_SURE;

  constructor(nowMs: () => number, owners: Pick<ReplicaSet, "ttls">) {
    this.nowMs = nowMs;
    this.#owners = owners;
  }

  show(stored: Row, nowMs?: number): Shown {
    const shown = this.#unexpired(stored, nowMs);
    const deletes = deletesOver(stored);
    if (deletes.length === 0 || shown.row.cells.size === 0) return shown;
    return { row: EMPTY_ROW, remainder: withDeletes(shown.row, deletes) };
  }

  #unexpired(stored: Row, nowMs: number | undefined): Shown {
    const row = onceOf(stored);
    const lifetime = this.#lifetimeOf(row);
    if (lifetime === null) return { row };
    const { row: shown, untilMs } = phaseAt(lifetime, nowMs ?? this.nowMs());
    const last = lifetime.phases.at(-1);
    const beforeLast = lifetime.phases.at(-2);
    const expires = Number.isFinite(untilMs) && last?.row.cells.size === 0 && beforeLast !== undefined;
    if (Number.isFinite(untilMs) && phaseAt(lifetime, untilMs).row.cells.size > 0) {
      const phases = lifetime.phases.filter((phase) => phase.untilMs >= untilMs && phase.row.cells.size > 0);
      return expires ? { row: shown, phases, expiresMs: beforeLast.untilMs } : { row: shown, phases };
    }
    if (expires) return { row: shown, expiresMs: beforeLast.untilMs };
    if (shown.cells.size > 0 || !beforeLast) return { row: shown };
    return { row: shown, ended: { atMs: beforeLast.untilMs, last: lastDot([...stored.cells.values()]) } };
  }

  /** The values that a row may have had before all duplicates of its retried requests had arrived. */
  *showBeforeDuplicates(stored: Row, nowMs: number): Generator<Row, void> {
    for (const row of rowsBeforeDuplicates(stored)) yield this.show(row, nowMs).row;
  }

  /** Do readers see this row exactly as it is stored? That is true of most rows. A caller that keeps a row may cache
   *  the result. */
  showsAsItIs(row: Row): boolean {
    return !mayHide(row) && this.#lifetimeOf(row) === null;
  }

  #lifetimeOf(row: Row): Life | null {
    const cached = this.#lifetimes.get(row);
    if (cached !== undefined) return cached;
    const lifetime = lifeOf(row);
    if (lifetime && isKnownConflictFree(row)) noteConflictFree(lifetime.values);
    if (lifetime !== null || row.cells.size > FEW_CELLS) this.#lifetimes.set(row, lifetime);
    return lifetime;
  }

  /** The changes to the expiry index for a record that is about to change. They belong to the same transaction. */
  dueRows(place: KeyLocation, before: Row, after: Row): Commit["rows"] {
    const rows = dueRows(place, before, after);
    this.hasNotedEnd ||= rows.length > 0;
    for (const row of rows) if (row.body) this.onDue(dueMs(row));
    return rows;
  }

  /** The expiry that a write proposes for its record: the requested one, or else the bucket's default. */
  proposalOf(request: ClientWrite, nowMs: number): TtlOptions {
    const { bucket, life, repeats, settles = false } = request;
    const sure = (): SureTimes => this.horizonAt(request, nowMs);
    const ttlMs = this.#owners.ttls.get(bucket);
    if (life === undefined || life === "kept") {
      const continuesRecord = settles || life === "kept" || request.continuesRecord === true;
      const ttlOptions = { nowMs, sure, continuesRecord, repeats };
      return ttlMs === undefined ? ttlOptions : { nowMs, sure, continuesRecord, repeats, firstEndMs: nowMs + ttlMs };
    }
    const endMs = life && ("ttlMs" in life ? nowMs + life.ttlMs : life.untilMs);
    const { continuesRecord = false, isOfSeenRecord } = request;
    return { nowMs, sure, endMs, continuesRecord, repeats, isOfSeenRecord };
  }
}

export function expiryDotsOf(row: Row): ReadonlySet<string> | undefined {
  if (!hasKind(row, "expiry")) return undefined;
  return new Set(findCells(row, "expiry").map(({ dot }) => dotKey(dot)));
}

function lastDot(cells: readonly { readonly dot: Dot }[]): Dot {
  return cells.map(({ dot }) => dot).reduce((a, b) => (compareDots(a, b) < 0 ? b : a));
}

const NOTHING_SURE: SureTimes = { nowMs: Number.NEGATIVE_INFINITY, removableMs: Number.NEGATIVE_INFINITY };

/** With so few cells, scanning them is faster than caching that the row has no expiry. */
const FEW_CELLS = 8;
