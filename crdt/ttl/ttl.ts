import type { Summarizer } from "../blocks.ts";
import { type Dot, dotKey } from "../dot.ts";
import { type DotLife, endsByDots, lifeByDots, valuesByDots } from "../old-formats/dot-expiry.ts";
import { type Cell, EMPTY_ROW, filterRow, findCells, hasKind, largeCells, type Row, withoutCells } from "../row.ts";
import { storedLifetimesOf, writtenMsOf } from "./lifetime.ts";
import { NEVER, type Phase } from "./phases.ts";
import { isTtlChange, lastEndOf, lateEndOf, type TtlChange, ValueExpiries } from "./value-expiries.ts";

// TTLs: when the values of a record expire.
//
// One node may set a TTL while another node increments the counter. In either order, one server would let the whole
// record expire. So a TTL can't name the values that its writer saw. It names the record's *lifetime*:
//
// 1. A write to an absent record begins a lifetime, and so does a write of the whole record, such as a PUT. An operation
//    joins the lifetimes of the values that it finds. There are several only if the record was created concurrently.
//    Each value stores its lifetimes, each with the expiry that the value's writer gave or saw.
// 2. A *change* of the TTL is a cell that names lifetimes. It applies to all their values, whether its writer saw them
//    or not. A value that was written before the change's end expires at that end. A value that was written later gets
//    the whole TTL, counted from its own write, unless its stored expiry is earlier. Of concurrent changes, the one that
//    ends last applies. A value without a change has its stored expiry. A value with several lifetimes expires when the
//    last of them ends.
// 3. A change replaces the changes that are still running. It removes the expired values of its lifetimes, which it
//    would otherwise bring back.
// 4. Resolutions, moves and undos keep a value's lifetimes and its expiry.
//
// For example, A and B have a counter of 5 without a TTL, in lifetime L, and can't reach each other:
//
//   at A                                at B                              after the sync
//   at 0 s, a TTL of 60 s names L       at 10 s, +1 joins L               6 until 60 s, then absent
//   at 0 s, a TTL of 60 s names L       at 0 s, a TTL of 90 s names L     5 until 90 s, then absent
//   at 0 s, a TTL of 60 s names L       at 10 s, a PUT begins M           the PUT's value stays
//   at 0 s, a TTL of 60 s names L       at 70 s, +1 joins L               B's sum until 130 s, then absent
//
// In the last row, B has confirmed the increment after the end, and no confirmed write expires before it was made.
// But B's client saw a 6, and so doesn't set a TTL. Without rule 2's second case, a rate limiter's key would stay.
//
// Invariants: a TTL applies to concurrent operations as it does in either serial order (I16). Only a reader's clock
// hides a value: this file reads no clock, and removes nothing (I15).
//
// lifetime.ts stores rule 1, value-expiries.ts applies rule 2, and ttl-write.ts plans rules 1 and 3. Feature levels
// below 6 stored expiry cells that cover dots (old-formats/dot-expiry.ts). Such a cell counts as its values' stored
// expiry. It may also be an extension of the TTL, so rule 2's second case doesn't shorten it.

/** What is known of the expiry of a row's values. */
export interface Life extends DotLife {
  readonly expiries: ValueExpiries;
  readonly changes: readonly TtlChange[];
  /** What the expiry cells of feature levels below 6 say; null if the row has none. */
  readonly byDots: DotLife | null;
}

const isTimed = (cell: Cell): boolean => cell.stamp.expiries !== undefined || isTtlChange(cell);
const hasTimed: Summarizer<Cell, boolean> = (cells) => cells.some(isTimed);

/** True if the row has an expiry in the current form: in a stamp, or as a change of the TTL. */
export function expiresByLifetime(row: Pick<Row, "cells">): boolean {
  const large = largeCells(row);
  if (large) return large.each(hasTimed).includes(true);
  for (const cell of row.cells.values()) if (isTimed(cell)) return true;
  return false;
}

/** False if nothing in the row depends on the time. That is true of most rows. */
export function mayExpire(row: Pick<Row, "cells">): boolean {
  if (largeCells(row)) return expiresByLifetime(row) || hasKind(row, "expiry");
  for (const { stamp, content } of row.cells.values()) if (stamp.expiries || content.kind === "expiry") return true;
  return false;
}

/** Returns null if nothing in the row depends on the time. */
export function lifeOf(row: Row): Life | null {
  if (!mayExpire(row)) return null;
  const changes = findCells(row, "expiry").filter(isTtlChange);
  const others = withoutCells(row, changes);
  const byDots = lifeByDots(others);
  const expiries = new ValueExpiries(row, changes, byDots?.untilMs);
  if (byDots && !expiresByLifetime(row)) return { ...byDots, expiries, changes, byDots };
  const values = byDots?.values ?? withoutCells(others, findCells(others, "tombstone"));
  const phases = phasesOf(values, expiries);
  const lasting = phases.at(-1)?.row ?? values;
  const untilMs = (dot: Dot): number => {
    const value = values.cells.get(dotKey(dot));
    return value ? expiries.endOf(value) : NEVER;
  };
  const endMs = phases.at(-2)?.untilMs ?? null;
  const { ends = [], marks = [] } = byDots ?? {};
  return { values, phases, untilMs, endMs, lasting, ends, marks, expiries, changes, byDots };
}

function phasesOf(values: Row, expiries: ValueExpiries): Phase[] {
  const times = inOrder(expiries.lifetimesOfAll(values).map(lastEndOf));
  const phases = times.map((untilMs, at) => ({
    untilMs,
    row: at === 0 ? values : filterRow(values, (value) => expiries.endOf(value) >= untilMs),
  }));
  return times.at(-1) === NEVER ? phases : [...phases, { untilMs: NEVER, row: EMPTY_ROW }];
}

function inOrder(times: readonly number[]): number[] {
  return [...new Set(times)].sort((a, b) => (a < b ? -1 : 1));
}

/** True if the change applies to this value in one of the value's lifetimes. */
export function appliesTo(change: TtlChange, value: Cell, expiries: ValueExpiries): boolean {
  const { lifetimes, writtenBeforeMs } = change.content.scope;
  const writtenMs = writtenMsOf(value);
  if (writtenMs >= writtenBeforeMs && expiries.endByDots(value) !== undefined) return false;
  return storedLifetimesOf(value).some(
    ({ id, endMs }) => lifetimes.includes(id) && (writtenMs < writtenBeforeMs || lateEndOf(change, writtenMs) < endMs),
  );
}

/** A change that applies to no value waits for concurrent operations. It can go once this node has all that any owner
 *  wrote up to this time (wall ms). */
export function neededUntilMs(change: TtlChange): number {
  return change.content.atMs ?? change.stamp.hlc.ms;
}

/** The times at which something in the row expires, earliest first. These include cells that no longer apply to any
 *  value, which concurrent writes leave behind. */
export function endsOf(row: Row): readonly number[] {
  const life = expiresByLifetime(row) ? lifeOf(row) : null;
  if (!life) return endsByDots(row);
  const values = life.changes.length > 0 ? [...life.values.cells.values()] : [];
  const idle = life.changes.filter((change) => !values.some((value) => appliesTo(change, value, life.expiries)));
  return inOrder([...life.phases.map(({ untilMs }) => untilMs), ...idle.map(neededUntilMs)]).filter(Number.isFinite);
}

/** The next time at which something in the row expires, or null if nothing does. */
export function firstEndOf(row: Row): number | null {
  return endsOf(row)[0] ?? null;
}

/** The row without its expiry cells, and without values that had certainly expired when others were written. */
export function valuesOf(row: Row): Row {
  if (!hasKind(row, "expiry")) return row;
  return valuesByDots(withoutCells(row, findCells(row, "expiry").filter(isTtlChange)));
}

/** The values that can be in conflict. A value that had certainly expired when another was written is not among
 *  them. No clock is read, so the result is the same on all nodes. */
export function coexistingValuesOf(row: Row): Row {
  const values = valuesOf(row);
  const life = expiresByLifetime(row) ? lifeOf(row) : null;
  if (!life || life.phases.filter((phase) => phase.row.cells.size > 0).length < 2) return values;
  let sureMs = 0;
  for (const { stamp } of values.cells.values()) sureMs = Math.max(sureMs, stamp.sureMs ?? 0);
  return sureMs === 0 ? values : filterRow(values, (value) => life.expiries.endOf(value) > sureMs);
}
