import type { ActorId } from "../../src/kernel/ids.ts";
import { type Dot, distinctDots, dotKey, withoutDots } from "../dot.ts";
import type { Add } from "../entry.ts";
import { cellsAfter } from "../live-dots.ts";
import { tidyDotExpiries } from "../old-formats/dot-expiry-write.ts";
import { type Cell, EMPTY_ROW, filterRow, findCells, type Row } from "../row.ts";
import { idOfDot, type ValueId } from "../value-id.ts";
import { type BackOp, type Op, planWrite, type Seen } from "../write.ts";
import { classifyExpired, type Expired, NOTHING_EXPIRED, TooManyLives } from "./expired-values.ts";
import { isWholeValue, joinLifetimes, type Lifetime, lifetimeIdsOf, NEW_LIFETIME, writtenMsOf } from "./lifetime.ts";
import { NEVER, phaseAt } from "./phases.ts";
import { appliesTo, type Life, lifeOf, neededUntilMs } from "./ttl.ts";
import { replacesRecord, type TtlOptions } from "./ttl-options.ts";
import { endOfChange, type TtlChange, ValueExpiries } from "./value-expiries.ts";

// TTLs on the write path: the lifetimes of the values that a write adds, and its change of the TTL (ttl.ts, rules 1 and
// 3). An expired record counts as absent.

/** The most changes in a row that have ended, apply to no value, and wait for the operations of an unreachable owner.
 *  The oldest stay, because that owner can know only their lifetimes. */
const WAITING_CHANGES_MAX = 64;

type Planned = ReturnType<typeof planWrite>;

export interface RecordPlan extends Planned {
  /** For the stamp of the added values (`withLifetimes`). */
  readonly lifetimes?: readonly Lifetime[];
  /** For that stamp, too: a time that had certainly passed, if expired values stay in the row. */
  readonly sureMs?: number | undefined;
  /** The plan of a second entry right after the first. An edit of a document needs that entry, because the edit extends
   *  all dots that its own entry removes. */
  readonly apart?: Planned;
}

/** A write whose operations are planned. */
interface Draft {
  readonly ttl: TtlOptions;
  readonly seen: Seen;
  readonly plan: Planned;
  /** The values that readers see before the write. */
  readonly shown: Row;
  readonly expiries: ValueExpiries;
  readonly beginsLifetime: boolean;
}

/** What a write does to the TTL. */
interface Effect {
  /** The lifetimes of the values that the write adds. */
  readonly lifetimes: readonly Lifetime[];
  /** The lifetimes that get a new TTL. */
  readonly changed: readonly ValueId[];
  readonly change: Add | null;
}

const NO_EXPIRIES = new ValueExpiries(EMPTY_ROW, []);

/** Does the same as `planWrite` for a record that may expire. Throws TooManyLives. */
export function planRecord(
  row: Row,
  ops: readonly (Op | BackOp)[],
  given: Seen,
  actor: ActorId,
  ttl: TtlOptions,
): RecordPlan {
  const life = lifeOf(row);
  const shown = life ? phaseAt(life, ttl.nowMs).row : row;
  const seen = life && given !== "blind" ? withoutDots(given, dotsOf(findCells(row, "expiry"))) : given;
  const plan = planWrite(shown, ops, seen, actor);
  const beginsLifetime = shown.cells.size === 0 || (!ttl.continuesRecord && ops.some(replacesRecord));
  const hasTtl = life !== null || ttl.endMs !== undefined || ttl.firstEndMs !== undefined;
  // Most writes end here: a PUT without a TTL stores nothing about its lifetime.
  if (!hasTtl && beginsLifetime && plan.adds.every(isWholeValue)) return plan;

  const draft = { ttl, seen, plan, shown, expiries: life?.expiries ?? NO_EXPIRIES, beginsLifetime };
  const effect = effectOf(draft);
  const { lifetimes, change } = effect;
  const expired = life && shown !== life.values ? classifyExpired(life, shown, ttl) : NOTHING_EXPIRED;
  if (expired.isFull && plan.adds.length > 0) throw new TooManyLives();
  const more = life ? planOldCells(life, draft, effect, expired) : { adds: [], removes: [] };
  if (change) more.adds.unshift(change);
  const { adds, removes } = plan;
  const sureMs = expired.waiting.length > 0 && expired.sureMs > 0 ? Math.floor(expired.sureMs) : undefined;
  if (more.adds.length + more.removes.length === 0) return { adds, removes, lifetimes, sureMs };
  if (adds.some(({ content }) => content.kind === "document"))
    return { adds, removes, lifetimes, sureMs, apart: { adds: more.adds, removes: distinctDots(more.removes) } };
  return { adds: [...adds, ...more.adds], removes: distinctDots([...removes, ...more.removes]), lifetimes, sureMs };
}

function effectOf(draft: Draft): Effect {
  const { ttl, shown, expiries, beginsLifetime } = draft;
  const wished = ttl.endMs === undefined && beginsLifetime ? ttl.firstEndMs : ttl.endMs;
  const endMs = wished ?? NEVER;
  const own = [{ id: NEW_LIFETIME, endMs }];
  const withEnd = (lifetimes: readonly Lifetime[]): readonly Lifetime[] =>
    lifetimes.length === 0 ? own : lifetimes.map(({ id }) => ({ id, endMs }));
  const unchanged = (lifetimes: readonly Lifetime[]): Effect => ({ lifetimes, changed: [], change: null });
  if (ttl.repeats) {
    const lifetimes = joinLifetimes(ttl.repeats.flatMap((value) => expiries.lifetimesOf(value)));
    return unchanged(ttl.endMs === undefined && lifetimes.length > 0 ? lifetimes : withEnd(lifetimes));
  }
  // A delete gives no TTL to concurrent operations, not even the bucket's default.
  if (beginsLifetime && draft.plan.adds.length === 0) return unchanged(own);
  if (wished === undefined) return unchanged(beginsLifetime ? own : running(expiries.lifetimesIn(shown), ttl));
  const affected = affectedBy(draft, endMs);
  const before = running(expiries.lifetimesIn(affected), ttl);
  const lifetimes = beginsLifetime ? own : withEnd(before);
  if (before.every((lifetime) => endMs === NEVER && lifetime.endMs === NEVER)) return unchanged(lifetimes);
  const changed = before.map(({ id }) => id);
  return { lifetimes, changed, change: changeOf(changed, endMs, afterAllOf(affected, endMs)) };
}

/** A value that shows may also have lifetimes that have ended. */
function running(lifetimes: readonly Lifetime[], { nowMs }: TtlOptions): Lifetime[] {
  return lifetimes.filter(({ endMs }) => endMs > nowMs);
}

/** The values to whose lifetimes the write's TTL applies. A write that replaces the record gives its TTL to what it
 *  replaces, for the sake of concurrent writes that keep the expiry. For a single value, it needs that second cell only
 *  to shorten the TTL: a record lasts as long as its last value. */
function affectedBy({ ttl, seen, shown, expiries, beginsLifetime }: Draft, endMs: number): Row {
  const isSpared = (value: Cell): boolean => isWholeValue(value) && expiries.endOf(value) <= endMs;
  if (seen === "blind") return beginsLifetime ? filterRow(shown, (value) => !isSpared(value)) : shown;
  const known = new Set(seen.map(dotKey));
  // Operations replace dots, so a context may name none of a record that its writer saw.
  const { isOfSeenRecord = () => !beginsLifetime } = ttl;
  return filterRow(shown, (value) => {
    if (beginsLifetime && isSpared(value)) return false;
    if (known.has(dotKey(value.dot))) return true;
    if (!isWholeValue(value)) return isOfSeenRecord(value);
    // A register that stores no lifetimes has begun one. A merge patch, for example, stores those that it continues.
    const { lifetimes } = value.stamp;
    return lifetimes !== undefined && (isOfSeenRecord(value) || seen.some((dot) => lifetimes.includes(idOfDot(dot))));
  });
}

/** This time, or a time after the newest value. A change applies to the values that its writer saw, even if a clock
 *  that was ahead has dated them. */
function afterAllOf(values: Row, ms: number): number {
  if (ms === NEVER) return ms;
  let afterMs = ms;
  for (const value of cellsAfter(values, { ms: ms - 1, counter: 0 }))
    afterMs = Math.max(afterMs, writtenMsOf(value) + 1);
  return afterMs;
}

function changeOf(lifetimes: readonly ValueId[], endMs: number, writtenBeforeMs: number): Add {
  const atMs = endMs === NEVER ? null : endMs;
  return { path: [], content: { kind: "expiry", atMs, own: 0, seen: [], scope: { lifetimes, writtenBeforeMs } } };
}

/** What becomes of the row's expired values and of its expiry cells. */
function planOldCells(life: Life, draft: Draft, effect: Effect, expired: Expired): Planned {
  const { ttl, plan } = draft;
  // A client that names an expired value has read it at another node, whose clock may be right.
  const removed = new Set([...plan.removes, ...expired.gone].map(dotKey));
  const isChanged = (value: Cell): boolean => lifetimeIdsOf(value).some((id) => effect.changed.includes(id));
  const revived = cellsAt(life.values, expired.waiting).filter(isChanged);
  for (const { dot } of revived) removed.add(dotKey(dot));
  const stays = ({ dot }: Cell): boolean => !removed.has(dotKey(dot));

  const replaced = replacedChanges(life.changes, draft, effect);
  const others = life.changes.filter(({ dot }) => !replaced.removes.includes(dot));
  const idle = idleChanges(life, others, stays, ttl);
  const byDots = planDotExpiries(life, draft, expired, { stays, isChanged });
  return {
    adds: [...replaced.adds, ...byDots.adds],
    removes: [...expired.gone, ...dotsOf(revived), ...replaced.removes, ...dotsOf(idle), ...byDots.removes],
  };
}

/** The running changes go if the write gives their lifetimes a new TTL, or removes all values. A change is written again
 *  for those of its lifetimes that keep it. */
function replacedChanges(changes: readonly TtlChange[], draft: Draft, { changed }: Effect): Planned {
  const { ttl, plan, shown, expiries, beginsLifetime } = draft;
  const replaced = changes.filter((change) => endOfChange(change) > ttl.nowMs);
  if (replaced.length === 0 || shown.cells.size === 0) return { adds: [], removes: [] };
  const removesAll = cellsAt(shown, plan.removes).length === shown.cells.size;
  if (removesAll && (beginsLifetime || plan.adds.length === 0)) return { adds: [], removes: dotsOf(replaced) };
  if (changed.length === 0) return { adds: [], removes: [] };
  const unchanged = expiries.lifetimesIn(shown).filter(({ id }) => !changed.includes(id));
  const adds = replaced.flatMap((change) => {
    const { lifetimes, writtenBeforeMs } = change.content.scope;
    const rest = lifetimes.filter((id) => unchanged.some((lifetime) => lifetime.id === id));
    return rest.length > 0 ? changeOf(rest, endOfChange(change), writtenBeforeMs) : [];
  });
  return { adds, removes: dotsOf(replaced) };
}

/** The changes that apply to no value any more, and for which no operation can still arrive. */
function idleChanges(
  { values, expiries }: Life,
  changes: readonly TtlChange[],
  stays: (value: Cell) => boolean,
  { nowMs, sure }: TtlOptions,
): TtlChange[] {
  const past = changes.filter((change) => neededUntilMs(change) <= nowMs);
  if (past.length === 0) return [];
  const all = [...values.cells.values()];
  // A running change also applies to what this write adds in place of a value.
  const isRunning = (change: TtlChange): boolean => endOfChange(change) > nowMs;
  const idle = past
    .filter((change) => !all.some((value) => appliesTo(change, value, expiries) && (isRunning(change) || stays(value))))
    .sort((a, b) => neededUntilMs(a) - neededUntilMs(b));
  if (idle.length === 0) return [];
  const removableMs = sure?.().removableMs ?? nowMs;
  const waiting = idle.filter((change) => neededUntilMs(change) > removableMs).slice(0, WAITING_CHANGES_MAX);
  return idle.filter((change) => !waiting.includes(change));
}

/** The expiry cells that were stored below feature level 6 go once no value needs them. */
function planDotExpiries(
  { byDots, values }: Life,
  { shown, plan }: Draft,
  { waiting, sureMs }: Expired,
  { stays, isChanged }: Record<"stays" | "isChanged", (value: Cell) => boolean>,
): Planned {
  if (!byDots) return { adds: [], removes: [] };
  const left = [...shown.cells.values()].filter(stays);
  const after = {
    left: dotsOf(left),
    covers: dotsOf(left.filter(isChanged)),
    waiting: dotsOf(cellsAt(values, waiting).filter((value) => stays(value) && !value.stamp.expiries)),
  };
  return tidyDotExpiries(byDots, after, plan.adds.length > 0 ? sureMs : null);
}

function cellsAt({ cells }: Row, dots: readonly Dot[]): Cell[] {
  return dots.flatMap((dot) => cells.get(dotKey(dot)) ?? []);
}

function dotsOf(cells: readonly Cell[]): Dot[] {
  return cells.map(({ dot }) => dot);
}
