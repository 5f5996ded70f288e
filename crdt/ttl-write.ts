import type { ActorId } from "../src/core/kernel/ids.ts";
import type { Dot } from "./dot.ts";
import { compareDots, dotKey } from "./dot.ts";
import type { Add } from "./entry.ts";
import type { Cell, Row } from "./row.ts";
import { type End, type ExpiredSet, endCell, expiredSetCells, type Life, lifeOf, phaseAt } from "./ttl.ts";
import type { BackOp, Op, Seen } from "./write.ts";
import { planWrite } from "./write.ts";

// TTLs on the write path: how a write changes the expiry ("end") of its record. An expired record counts as absent. The
// write removes the old values only if no node can have extended their TTL. Otherwise they stay as they are (ttl.ts).
// An operation that doesn't change the expiry writes it again. Otherwise its value would outlive the record on nodes
// that removed the record before the operation arrived.

/** A record starts a new lifetime each time it is written after it expired. This many expired lifetimes may wait for
 *  removal, with this many bytes besides the first. Higher: a row grows larger while a node is unreachable. Lower: a
 *  TTL extension at a node that received only a later lifetime is lost sooner. A node behind a network partition knows
 *  only the first lifetime. */
const WAITING_LIFETIMES_MAX = 16;
const WAITING_BYTES_MAX = 2 ** 18;
/** This many more lifetimes wait, with as many bytes, if an owner may have received them before it went silent, and so
 *  extended them. */
const RECEIVED_LIFETIMES_MAX = 48;

/** A record can't be created again: no more expired lifetimes fit in its row, and an owner may still extend each of
 *  them. */
export class TooManyLives extends Error {
  override name = "TooManyLives";
}

/** The TTL options of a write. */
export interface LifeWish {
  /** The time that decides which values have expired for this write. */
  readonly nowMs: number;
  /** Returns the times that are certain. Called only if a value has expired. If absent, `nowMs` is certain, and no node
   *  can have extended an expired value. */
  readonly sure?: () => SureTimes;
  /** The new expiry in ms of wall-clock time; null for none. If absent, an existing record keeps its expiry. */
  readonly endMs?: number | null;
  /** The expiry of a record that this write creates, if `endMs` is absent. */
  readonly firstEndMs?: number;
  /** True if the write repeats existing values, so it continues the record instead of creating it. */
  readonly goesOn?: boolean;
  /** True for a sum that has the writer's own increments besides unseen ones. A later expiry covers the sum, so that
   *  they aren't lost. */
  readonly hasOwnCounts?: ((cell: Cell) => boolean) | undefined;
}

/** Milliseconds of wall-clock time; -Infinity if nothing is known. */
export interface SureTimes {
  /** The time is certainly this or later. */
  readonly nowMs: number;
  /** Values that had expired at this time may be removed: every node that could have extended them has reported
   *  since. */
  readonly removableMs: number;
  /** The other owners. If absent, nothing is known of them. */
  readonly owners?: readonly OwnerTimes[];
}

/** What is known of another owner, in ms of wall-clock time. */
export interface OwnerTimes {
  /** Everything that it wrote up to this time is here. */
  readonly heardMs: number;
  /** It has probably received nothing that was written after this time. */
  readonly reachedMs: number;
  /** True if this node has received nothing from the owner for a while, although other nodes reach it. */
  readonly isReachedByOthers: boolean;
}

type Planned = ReturnType<typeof planWrite>;

/** Does the same as `planWrite` for a record that may expire. `apart` is the plan of a second entry right after the
 *  first. An edit of a document needs that entry, because the edit extends all dots that its own entry removes. */
export function planRecord(
  row: Row,
  ops: readonly (Op | BackOp)[],
  seen: Seen,
  actor: ActorId,
  featureLevel: number,
  ttl: LifeWish,
): Planned & { readonly apart?: Planned } {
  const lifetime = lifeOf(row);
  if (!lifetime && ttl.endMs === undefined && ttl.firstEndMs === undefined)
    return planWrite(row, ops, seen, actor, featureLevel);
  const values = lifetime ? phaseAt(lifetime, ttl.nowMs).row : row;
  const expired = lifetime ? classifyExpired(lifetime, values, ttl) : NOTHING_EXPIRED;
  const known = seen === "blind" || !lifetime ? seen : without(seen, endDots(lifetime));
  const { adds, removes } = planWrite(values, ops, known, actor, featureLevel);
  if (expired.isFull && adds.length > 0) throw new TooManyLives();
  const removed = new Set(removes.map(dotKey));
  // A client that names an expired value has read it at another node, whose clock may be right.
  const waiting = expired.waiting.filter((dot) => !removed.has(dotKey(dot)));
  const left = [...values.cells.values()].map(({ dot }) => dot).filter((dot) => !removed.has(dotKey(dot)));
  const begins = values.cells.size === 0 || (!ttl.goesOn && ops.some(replacesRecord));
  const covering = known === "blind" || !lifetime ? known : [...known, ...sumsToExtend(lifetime, values, ttl)];
  const end = nextEnd({ life: lifetime, nowMs: ttl.nowMs, left, adds, seen: covering, begins }, ttl);
  const added: Add[] = end ? [endCell(end.atMs, end.covers, adds.length)] : [];
  const expiredSets = lifetime?.marks ?? [];
  const isInExpiredSet = waiting.every((dot) => expiredSets.some(({ has }) => has(dot)));
  const addsExpiredSet = waiting.length > 0 && adds.length + added.length > 0 && (end !== null || !isInExpiredSet);
  if (addsExpiredSet) added.push(...expiredSetCells(waiting, left, expired.sureMs));
  const gone = [...expired.gone];
  if (lifetime) gone.push(...endsToRemove(lifetime, { left, covers: end?.covers ?? [], waiting, addsExpiredSet }));
  if (added.length + gone.length === 0) return { adds, removes };
  const isEdit = adds.some(({ content }) => content.kind === "document");
  if (isEdit) return { adds, removes, apart: { adds: added, removes: distinct(gone) } };
  return { adds: [...adds, ...added], removes: distinct([...removes, ...gone]) };
}

/** The sums with the writer's own increments that would expire before the expiry that the write sets. */
function sumsToExtend({ untilMs }: Life, { cells }: Row, { endMs, hasOwnCounts }: LifeWish): Dot[] {
  if (!hasOwnCounts || endMs === undefined) return [];
  const endsSooner = ({ dot }: Cell): boolean => untilMs(dot) < (endMs ?? Number.POSITIVE_INFINITY);
  return [...cells.values()].filter((cell) => hasOwnCounts(cell) && endsSooner(cell)).map(({ dot }) => dot);
}

interface Expired {
  /** Expired values that this write removes. */
  readonly gone: readonly Dot[];
  /** Expired values that stay in the row, hidden. */
  readonly waiting: readonly Dot[];
  readonly sureMs: number;
  /** True if more lifetimes must stay than the limits allow. */
  readonly isFull: boolean;
}

const NOTHING_EXPIRED: Expired = { gone: [], waiting: [], sureMs: 0, isFull: false };

/** Decides which expired values this write removes, and which must stay. */
function classifyExpired({ values, untilMs }: Life, visible: Row, { nowMs, sure }: LifeWish): Expired {
  if (visible === values) return NOTHING_EXPIRED;
  const expired = [...values.cells].filter(([key]) => !visible.cells.has(key)).map(([, cell]) => cell);
  if (expired.length === 0) return NOTHING_EXPIRED;
  const { nowMs: sureMs, removableMs, owners = [] }: SureTimes = sure?.() ?? { nowMs, removableMs: nowMs };
  const gone: Dot[] = [];
  const waiting: Dot[] = [];
  const ends = [...new Set(expired.map(({ dot }) => untilMs(dot)))]
    .filter((ms) => ms > removableMs)
    .sort((a, b) => a - b);
  const received = new Budget(RECEIVED_LIFETIMES_MAX);
  const others = new Budget(WAITING_LIFETIMES_MAX - 1);
  let isFull = false;
  let lastEndMs = Number.NEGATIVE_INFINITY;
  for (const endMs of ends) {
    const cells = expired.filter(({ dot }) => untilMs(dot) === endMs);
    const size = cells.reduce((sum, cell) => sum + roughSize(cell), 0);
    // Operations replace cells, so a lifetime may be older than its stamps. It may have begun as soon as the previous
    // lifetime expired.
    const beganMs = cells.reduce((first, { stamp }) => Math.min(first, stamp.hlc.ms), lastEndMs);
    lastEndMs = endMs;
    const mayHave = owners.filter(({ heardMs, reachedMs }) => heardMs < endMs && beganMs <= reachedMs);
    const fits = waiting.length === 0 || (mayHave.length > 0 && received.take(size)) || others.take(size);
    // An owner that no node reaches may stay down for a day, and keys such as locks must be created again meanwhile.
    const mustStay = !fits && mayHave.some(({ isReachedByOthers }) => isReachedByOthers);
    isFull ||= mustStay;
    for (const { dot } of cells) (fits || mustStay ? waiting : gone).push(dot);
  }
  for (const { dot } of expired) if (untilMs(dot) <= removableMs) gone.push(dot);
  return { gone, waiting, sureMs, isFull };
}

/** The budget for the expired lifetimes that wait after the first one. */
class Budget {
  readonly #lifetimesMax: number;
  #lifetimes = 0;
  #bytes = 0;

  constructor(lifetimesMax: number) {
    this.#lifetimesMax = lifetimesMax;
  }

  take(bytes: number): boolean {
    if (this.#lifetimes >= this.#lifetimesMax || this.#bytes + bytes > WAITING_BYTES_MAX) return false;
    this.#lifetimes += 1;
    this.#bytes += bytes;
    return true;
  }
}

function roughSize({ content }: Cell): number {
  if (content.kind === "register") return 64 + content.bytes.length;
  return content.kind === "element" ? 64 + content.element.length : 128;
}

function endDots({ ends, marks: expiredSets }: Life): Dot[] {
  return [...ends.map(({ dot }) => dot), ...expiredSets.flatMap(({ dots }) => dots)];
}

function without(dots: readonly Dot[], hidden: readonly Dot[]): readonly Dot[] {
  if (hidden.length === 0) return dots;
  const keys = new Set(hidden.map(dotKey));
  return dots.filter((dot) => !keys.has(dotKey(dot)));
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
function endsToRemove({ ends, marks: expiredSets }: Life, { left, covers, waiting, addsExpiredSet }: After): Dot[] {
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

function distinct(dots: readonly Dot[]): Dot[] {
  return [...new Map(dots.map((dot) => [dotKey(dot), dot])).values()].sort(compareDots);
}

function replacesRecord(op: Op | BackOp): boolean {
  return op.path.length === 0 && ("removeAll" in op || ("slot" in op && op.slot.op === "assign"));
}

interface NextEnd {
  readonly atMs: number | null;
  /** The existing values that the expiry covers. */
  readonly covers: readonly Dot[];
}

interface Change {
  readonly life: Life | null;
  readonly nowMs: number;
  readonly left: readonly Dot[];
  readonly adds: readonly Add[];
  readonly seen: Seen;
  readonly begins: boolean;
}

/** The expiry that a write adds, or null if it adds none. */
function nextEnd(
  { life: lifetime, nowMs, left, adds, seen, begins }: Change,
  { endMs, firstEndMs }: LifeWish,
): NextEnd | null {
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
function endOfAll(lifetime: Life | null, nowMs: number): number | null {
  if (!lifetime) return null;
  const { row, untilMs } = phaseAt(lifetime, nowMs);
  if (lifetime.marks.length === 0 && lifetime.ends.length === 1)
    return Number.isFinite(untilMs) && lifetime.lasting.cells.size === 0 ? untilMs : null;
  const { cells } = row;
  let lastMs = Number.NEGATIVE_INFINITY;
  for (const { dot } of cells.values()) lastMs = Math.max(lastMs, lifetime.untilMs(dot));
  return Number.isFinite(lastMs) ? lastMs : null;
}
