import type { Dot, Life, LifeWish, Phase, Row, SureTimes } from "../../../crdt/index.ts";
import { compareDots, hasKind, lifeOf, onceOf, phaseAt, rowsBeforeCopies } from "../../../crdt/index.ts";
import type { Commit, RowKey } from "../../storage/store.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import type { WriteRequest } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { dueMs, dueRows } from "./expiry-index.ts";

// Enforces TTLs on reads (lazy expiry), so that an expired record is absent before anything has deleted it (I15).

/** A row as it is shown: without its end, and without what is over. */
export interface Shown {
  readonly row: Row;
  /** When all of it ends (wall ms). */
  readonly expiresMs?: number;
  /** Set if some of it ends before the rest: the present phase, and the later ones that show something. */
  readonly phases?: readonly Phase[];
  /** Set if all of it is over: since when (wall ms), and the last dot of what was there. */
  readonly ended?: { readonly atMs: number; readonly last: Dot };
}

/** Adds to an answer when its record ends. This doesn't use `{ ...shown, more }`, because V8 (11.3) makes a new hidden class for each
 *  such object. That took a tenth of a read's time, and more of the garbage collector's. */
export function withEnd<T extends object>(answer: T, { expiresMs, phases, ended }: Shown): T & Omit<Shown, "row"> {
  const told: T & { -readonly [Name in Exclude<keyof Shown, "row">]?: Shown[Name] } = answer;
  if (expiresMs !== undefined) told.expiresMs = expiresMs;
  if (phases !== undefined) told.phases = phases;
  if (ended !== undefined) told.ended = ended;
  return told;
}

/** Author and reason of the writes that remove records whose time is over. */
export const OVER = { author: "starling", reason: "its time to live was over" };

/** Judges by this node's clock which records have expired. This hides records, and removes nothing (expiry-horizon.ts). All that is read
 *  or told passes through here, so nobody outside of replication meets a row that has an end in it. */
export class ExpiryFilter {
  /** The present time (wall ms), as the cluster's clocks have it. */
  readonly nowMs: () => number;
  readonly #owners: Pick<ReplicaSet, "ttls">;
  /** Rows are read far more often than written, and facts are kept by row (src/db/values/record-view.ts). */
  readonly #known = new WeakMap<Row, Life | null>();

  /** True once a record got an end in this process. */
  hasNotedEnd = false;

  /** Called with the time at which a record has to be looked at. */
  onDue: (atMs: number) => void = () => {};

  /** What may be removed of a record, if a write at `nowMs` finds that it is over. */
  horizonAt: (key: RowKey, nowMs: number) => SureTimes = () => NOTHING_SURE;

  constructor(nowMs: () => number, owners: Pick<ReplicaSet, "ttls">) {
    this.nowMs = nowMs;
    this.#owners = owners;
  }

  show(stored: Row, nowMs?: number): Shown {
    const row = onceOf(stored);
    const life = this.#lifeOf(row);
    if (life === null) return { row };
    const { row: shown, untilMs } = phaseAt(life, nowMs ?? this.nowMs());
    const [last, beforeLast] = [life.phases.at(-1), life.phases.at(-2)];
    const isMortal = Number.isFinite(untilMs) && last?.row.cells.size === 0 && beforeLast !== undefined;
    if (Number.isFinite(untilMs) && phaseAt(life, untilMs).row.cells.size > 0) {
      const phases = life.phases.filter((phase) => phase.untilMs >= untilMs && phase.row.cells.size > 0);
      return isMortal ? { row: shown, phases, expiresMs: beforeLast.untilMs } : { row: shown, phases };
    }
    if (isMortal) return { row: shown, expiresMs: beforeLast.untilMs };
    if (shown.cells.size > 0 || !beforeLast) return { row: shown };
    return { row: shown, ended: { atMs: beforeLast.untilMs, last: lastDot([...stored.cells.values()]) } };
  }

  /** What a row may have shown before all copies of its repeated requests had arrived. */
  *showBeforeCopies(stored: Row, nowMs: number): Generator<Row, void> {
    for (const row of rowsBeforeCopies(stored)) yield this.show(row, nowMs).row;
  }

  /** Does this row show as it is stored? Most rows do. Whoever keeps a row may remember the answer. */
  showsAsItIs(row: Row): boolean {
    return row.copies === undefined && this.#lifeOf(row) === null;
  }

  #lifeOf(row: Row): Life | null {
    const known = this.#known.get(row);
    if (known !== undefined) return known;
    const life = lifeOf(row);
    if (life !== null || row.cells.size > FEW_CELLS) this.#known.set(row, life);
    return life;
  }

  /** Rows that say when to look at a record that is about to change. They belong to the same transaction. */
  dueRows(place: KeyLocation, before: Row, after: Row): Commit["rows"] {
    const rows = dueRows(place, before, after);
    this.hasNotedEnd ||= rows.length > 0;
    for (const row of rows) if (row.body) this.onDue(dueMs(row));
    return rows;
  }

  /** What a write says about the end of its record: what was asked for, or else what holds for the bucket. */
  wishOf(request: WriteRequest, nowMs: number): LifeWish {
    const { bucket, life, settles = false } = request;
    const sure = (): SureTimes => this.horizonAt(request, nowMs);
    const ttlMs = this.#owners.ttls.get(bucket);
    if (life === undefined || life === "kept") {
      const goesOn = settles || life === "kept";
      return ttlMs === undefined ? { nowMs, sure, goesOn } : { nowMs, sure, goesOn, firstEndMs: nowMs + ttlMs };
    }
    const endMs = life && ("ttlMs" in life ? nowMs + life.ttlMs : life.untilMs);
    return { nowMs, sure, endMs, hasOwnCounts: request.hasOwnCounts };
  }
}

export function expiryDotsOf(row: Row): ReadonlySet<string> | undefined {
  if (!hasKind(row, "expiry")) return undefined;
  return new Set([...row.cells].filter(([, { content }]) => content.kind === "expiry").map(([key]) => key));
}

function lastDot(cells: readonly { readonly dot: Dot }[]): Dot {
  return cells.map(({ dot }) => dot).reduce((a, b) => (compareDots(a, b) < 0 ? b : a));
}

const NOTHING_SURE: SureTimes = { nowMs: Number.NEGATIVE_INFINITY, removableMs: Number.NEGATIVE_INFINITY };

/** With so few cells, looking through them is faster than remembering that there was nothing to find. */
const FEW_CELLS = 8;
