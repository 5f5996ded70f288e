import { type Dot, distinctDots, dotKey, withoutDots } from "../../crdt/dot.ts";
import type { Add } from "../../crdt/entry.ts";
import {
  type DotLife,
  type End,
  type ExpiredSet,
  endCell,
  expiredSetCells,
  lifeByDots,
} from "../../crdt/old-formats/dot-expiry.ts";
import type { Row } from "../../crdt/row.ts";
import { classifyExpired, NOTHING_EXPIRED, TooManyLives } from "../../crdt/ttl/expired-values.ts";
import { NEVER, phaseAt } from "../../crdt/ttl/phases.ts";
import { replacesRecord, type TtlOptions } from "../../crdt/ttl/ttl-options.ts";
import type { RecordPlan } from "../../crdt/ttl/ttl-write.ts";
import { type BackOp, type Op, planWrite, type Seen } from "../../crdt/write.ts";
import type { ActorId } from "../../src/kernel/ids.ts";

// The writer of TTLs at feature levels 2 to 5. Tests use it to make the stored rows that crdt/old-formats/dot-expiry.ts
// must read. Don't change what it writes.
//
// An expired record counts as absent. An operation that doesn't change the expiry writes it again. Otherwise its value
// would outlive the record on nodes that removed the record before the operation arrived.

/** Does the same as `planRecord`. */
export function planByDots(
  row: Row,
  ops: readonly (Op | BackOp)[],
  seen: Seen,
  actor: ActorId,
  ttl: TtlOptions,
): RecordPlan {
  const lifetime = lifeByDots(row);
  if (!lifetime && ttl.endMs === undefined && ttl.firstEndMs === undefined) return planWrite(row, ops, seen, actor);
  const values = lifetime ? phaseAt(lifetime, ttl.nowMs).row : row;
  const expired = lifetime ? classifyExpired(lifetime, values, ttl) : NOTHING_EXPIRED;
  const known = seen === "blind" || !lifetime ? seen : withoutDots(seen, endDots(lifetime));
  const { adds, removes } = planWrite(values, ops, known, actor);
  if (expired.isFull && adds.length > 0) throw new TooManyLives();
  const removed = new Set(removes.map(dotKey));
  // A client that names an expired value has read it at another node, whose clock may be right.
  const waiting = expired.waiting.filter((dot) => !removed.has(dotKey(dot)));
  const left = [...values.cells.values()].map(({ dot }) => dot).filter((dot) => !removed.has(dotKey(dot)));
  const begins = values.cells.size === 0 || (!ttl.continuesRecord && ops.some(replacesRecord));
  const end = nextEnd({ life: lifetime, nowMs: ttl.nowMs, left, adds, seen: known, begins }, ttl);
  const added: Add[] = end ? [endCell(end.atMs, end.covers, adds.length)] : [];
  const isInExpiredSet = lifetime === null || areInExpiredSets(lifetime, waiting);
  const addsExpiredSet = waiting.length > 0 && adds.length + added.length > 0 && (end !== null || !isInExpiredSet);
  if (addsExpiredSet) added.push(...expiredSetCells(waiting, left, expired.sureMs));
  const gone = [...expired.gone];
  if (lifetime) gone.push(...endsToRemove(lifetime, { left, covers: end?.covers ?? [], waiting, addsExpiredSet }));
  if (added.length + gone.length === 0) return { adds, removes };
  const isEdit = adds.some(({ content }) => content.kind === "document");
  if (isEdit) return { adds, removes, apart: { adds: added, removes: distinctDots(gone) } };
  return { adds: [...adds, ...added], removes: distinctDots([...removes, ...gone]) };
}

function areInExpiredSets({ marks: expiredSets }: DotLife, dots: readonly Dot[]): boolean {
  return dots.every((dot) => expiredSets.some(({ has }) => has(dot)));
}

function endDots({ ends, marks: expiredSets }: DotLife): Dot[] {
  return [...ends.map(({ dot }) => dot), ...expiredSets.flatMap(({ dots }) => dots)];
}

interface After {
  /** The visible values that this write keeps. */
  readonly left: readonly Dot[];
  /** The values for which this write sets an expiry. */
  readonly covers: readonly Dot[];
  readonly waiting: readonly Dot[];
  readonly addsExpiredSet: boolean;
}

/** The expiries that no longer apply to any value, with their expired sets. */
function endsToRemove({ ends, marks: expiredSets }: DotLife, { left, covers, waiting, addsExpiredSet }: After): Dot[] {
  const covered = new Set(covers);
  const others = left.filter((dot) => !covered.has(dot));
  const isNeeded = ({ atMs, covers: holdsFor }: End): boolean =>
    waiting.some(holdsFor) || others.some(atMs === Number.POSITIVE_INFINITY ? () => true : holdsFor);
  const needed = new Set<ExpiredSet | undefined>(ends.filter(isNeeded).map(({ mark: expiredSet }) => expiredSet));
  const isOld = (expiredSet: ExpiredSet): boolean =>
    !waiting.some(expiredSet.has) || (addsExpiredSet && !needed.has(expiredSet));
  return [
    ...ends.filter((end) => !isNeeded(end)).map(({ dot }) => dot),
    ...expiredSets.filter(isOld).flatMap(({ dots }) => dots),
  ];
}

interface NextEnd {
  readonly atMs: number | null;
  /** The existing values that the expiry covers. */
  readonly covers: readonly Dot[];
}

interface Change {
  readonly life: DotLife | null;
  readonly nowMs: number;
  readonly left: readonly Dot[];
  readonly adds: readonly Add[];
  readonly seen: Seen;
  readonly begins: boolean;
}

/** The expiry that a write adds, or null if it adds none. */
function nextEnd(
  { life: lifetime, nowMs, left, adds, seen, begins }: Change,
  { endMs, firstEndMs, repeats }: TtlOptions,
): NextEnd | null {
  if (repeats?.length && endMs === undefined) {
    const lastMs = repeats.reduce((last, { dot }) => Math.max(last, lifetime?.untilMs(dot) ?? NEVER), 0);
    return lastMs === NEVER || adds.length === 0 ? null : { atMs: lastMs, covers: [] };
  }
  const atMs = endMs === undefined && begins ? firstEndMs : endMs;
  if (atMs === undefined) {
    const keptMs = begins || adds.length === 0 ? null : endOfAll(lifetime, nowMs);
    return keptMs === null ? null : { atMs: keptMs, covers: left };
  }
  const known = seen === "blind" ? null : new Set(seen.map(dotKey));
  const covers = known ? left.filter((dot) => known.has(dotKey(dot))) : left;
  // An explicit "never expires" is needed only if a concurrent write may be repeating the old expiry.
  const hadEnd = lifetime?.ends.some((end) => end.atMs > nowMs) ?? false;
  const setsExpiry = atMs === null ? covers.length > 0 && hadEnd : covers.length + adds.length > 0;
  return setsExpiry ? { atMs, covers } : null;
}

/** When the last visible value expires. Null if some value never expires: an operation on such a record gets no
 *  expiry. */
function endOfAll(lifetime: DotLife | null, nowMs: number): number | null {
  if (!lifetime) return null;
  const { row, untilMs } = phaseAt(lifetime, nowMs);
  if (lifetime.marks.length === 0 && lifetime.ends.length === 1)
    return Number.isFinite(untilMs) && lifetime.lasting.cells.size === 0 ? untilMs : null;
  const { cells } = row;
  let lastMs = Number.NEGATIVE_INFINITY;
  for (const { dot } of cells.values()) lastMs = Math.max(lastMs, lifetime.untilMs(dot));
  return Number.isFinite(lastMs) ? lastMs : null;
}
