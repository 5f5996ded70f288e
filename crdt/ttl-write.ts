import type { ActorId } from "../src/core/kernel/ids.ts";
import type { Dot } from "./dot.ts";
import { compareDots, dotKey } from "./dot.ts";
import type { Add } from "./entry.ts";
import type { Cell, Row } from "./row.ts";
import { type End, endCell, type Life, lifeOf, type Mark, markCells, phaseAt } from "./ttl.ts";
import type { BackOp, Op, Seen } from "./write.ts";
import { planWrite } from "./write.ts";

// TTLs on the write path: how a write changes the end of its record. A record that is over counts as absent. The write removes its old
// values only if nobody can have prolonged them. Otherwise they stay as they are (ttl.ts). An operation that doesn't change the end
// writes it again. Otherwise its value would outlive the record on nodes where the record was removed before the operation arrived.

/** From this feature level on, all members can read the ends of records. */
export const EXPIRY_LEVEL = 2;

/** So many lives of a record, one begun after the other had ended, wait for their removal; and so many bytes, but for the first.
 *  More: a row grows further while a node is away; fewer: what was prolonged at a node that heard only of a later life is lost
 *  sooner. Who is cut off knows the first of them alone. */
const WAITING_LIVES_MAX = 16;
const WAITING_BYTES_MAX = 2 ** 18;
/** So many more lives wait, with as many bytes, if an owner may have received them before it went silent: it can have prolonged them. */
const RECEIVED_LIVES_MAX = 48;

/** A record can't begin anew: it has no room for one more life, and an owner may still prolong each of them. */
export class TooManyLives extends Error {
  override name = "TooManyLives";
}

/** What a write says about its record's end. */
export interface LifeWish {
  /** The time that decides which values are over for this write. */
  readonly nowMs: number;
  /** Returns the times that are certain. Called only if something is over. If absent, `nowMs` is certain, and nobody can have prolonged
   *  what is over. */
  readonly sure?: () => SureTimes;
  /** The new end in ms of wall-clock time; null for no end. If absent, a record that goes on keeps its end. */
  readonly endMs?: number | null;
  /** The end of a record that begins with this write, if `endMs` is absent. */
  readonly firstEndMs?: number;
  /** True if the write repeats values that were there, so the record goes on. */
  readonly goesOn?: boolean;
  /** True for a sum in which the writer has counted beside unseen others. A later end holds for it, so that these counts aren't lost. */
  readonly hasOwnCounts?: ((cell: Cell) => boolean) | undefined;
}

/** Milliseconds of wall-clock time; -Infinity if nothing is known. */
export interface SureTimes {
  /** The time is certainly this or later. */
  readonly nowMs: number;
  /** Values that were over at this time may be removed: every node that could have prolonged them has been heard since. */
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
  /** True if it has been silent here for a while, although other nodes reach it. */
  readonly isReachedByOthers: boolean;
}

type Planned = ReturnType<typeof planWrite>;

/** Does the same as `planWrite` for a record that may have an end. `apart` is for a second entry right after this one. An edit of a
 *  document needs it, because the edit extends all that its entry removes. */
export function planRecord(
  row: Row,
  ops: readonly (Op | BackOp)[],
  seen: Seen,
  actor: ActorId,
  featureLevel: number,
  wish: LifeWish,
): Planned & { readonly apart?: Planned } {
  const life = lifeOf(row);
  if (!life && wish.endMs === undefined && wish.firstEndMs === undefined)
    return planWrite(row, ops, seen, actor, featureLevel);
  const values = life ? phaseAt(life, wish.nowMs).row : row;
  const over = life ? sortOver(life, values, wish) : NOTHING_OVER;
  const known = seen === "blind" || !life ? seen : without(seen, endDots(life));
  const { adds, removes } = planWrite(values, ops, known, actor, featureLevel);
  if (over.isFull && adds.length > 0) throw new TooManyLives();
  const removed = new Set(removes.map(dotKey));
  // Whoever names an ended value has read it at another node: its clock may be right.
  const waiting = over.waiting.filter((dot) => !removed.has(dotKey(dot)));
  const left = [...values.cells.values()].map(({ dot }) => dot).filter((dot) => !removed.has(dotKey(dot)));
  const begins = values.cells.size === 0 || (!wish.goesOn && ops.some(replacesRecord));
  const covering = known === "blind" || !life ? known : [...known, ...prolonged(life, values, wish)];
  const end = nextEnd({ life, nowMs: wish.nowMs, left, adds, seen: covering, begins }, wish);
  const added: Add[] = end ? [endCell(end.atMs, end.covers, adds.length)] : [];
  const marks = life?.marks ?? [];
  const isMarked = waiting.every((dot) => marks.some(({ has }) => has(dot)));
  const marksAnew = waiting.length > 0 && adds.length + added.length > 0 && (end !== null || !isMarked);
  if (marksAnew) added.push(...markCells(waiting, left, over.sureMs));
  const gone = [...over.gone];
  if (life) gone.push(...endsToRemove(life, { left, covers: end?.covers ?? [], waiting, marksAnew }));
  if (added.length + gone.length === 0) return { adds, removes };
  const isEdit = adds.some(({ content }) => content.kind === "document");
  if (isEdit) return { adds, removes, apart: { adds: added, removes: distinct(gone) } };
  return { adds: [...adds, ...added], removes: distinct([...removes, ...gone]) };
}

/** The sums with the writer's own counts that would end before the end that it says. */
function prolonged({ untilMs }: Life, { cells }: Row, { endMs, hasOwnCounts }: LifeWish): Dot[] {
  if (!hasOwnCounts || endMs === undefined) return [];
  const endsSooner = ({ dot }: Cell): boolean => untilMs(dot) < (endMs ?? Number.POSITIVE_INFINITY);
  return [...cells.values()].filter((cell) => hasOwnCounts(cell) && endsSooner(cell)).map(({ dot }) => dot);
}

interface Over {
  /** Values that go with this write. */
  readonly gone: readonly Dot[];
  /** Those that stay, hidden. */
  readonly waiting: readonly Dot[];
  readonly sureMs: number;
  /** True if more lives must stay than there is room for. */
  readonly isFull: boolean;
}

const NOTHING_OVER: Over = { gone: [], waiting: [], sureMs: 0, isFull: false };

/** What is over: does it go with this write? */
function sortOver({ values, untilMs }: Life, shown: Row, { nowMs, sure }: LifeWish): Over {
  if (shown === values) return NOTHING_OVER;
  const over = [...values.cells].filter(([key]) => !shown.cells.has(key)).map(([, cell]) => cell);
  if (over.length === 0) return NOTHING_OVER;
  const { nowMs: sureMs, removableMs, owners = [] }: SureTimes = sure?.() ?? { nowMs, removableMs: nowMs };
  const [gone, waiting]: [Dot[], Dot[]] = [[], []];
  const ends = [...new Set(over.map(({ dot }) => untilMs(dot)))].filter((ms) => ms > removableMs).sort((a, b) => a - b);
  const [received, others] = [new Room(RECEIVED_LIVES_MAX), new Room(WAITING_LIVES_MAX - 1)];
  let [isFull, lastEndMs] = [false, Number.NEGATIVE_INFINITY];
  for (const endMs of ends) {
    const cells = over.filter(({ dot }) => untilMs(dot) === endMs);
    const size = cells.reduce((sum, cell) => sum + roughSize(cell), 0);
    // Operations replace cells, so a life may be older than its stamps. It may have begun as soon as the life before it had ended.
    const beganMs = cells.reduce((first, { stamp }) => Math.min(first, stamp.hlc.ms), lastEndMs);
    lastEndMs = endMs;
    const mayHave = owners.filter(({ heardMs, reachedMs }) => heardMs < endMs && beganMs <= reachedMs);
    const hasRoom = waiting.length === 0 || (mayHave.length > 0 && received.take(size)) || others.take(size);
    // An owner that nobody reaches may stay away for a day, and keys such as locks must begin anew meanwhile.
    const mustStay = !hasRoom && mayHave.some(({ isReachedByOthers }) => isReachedByOthers);
    isFull ||= mustStay;
    for (const { dot } of cells) (hasRoom || mustStay ? waiting : gone).push(dot);
  }
  for (const { dot } of over) if (untilMs(dot) <= removableMs) gone.push(dot);
  return { gone, waiting, sureMs, isFull };
}

/** Room for the lives that wait after the first one. */
class Room {
  readonly #livesMax: number;
  #lives = 0;
  #bytes = 0;

  constructor(livesMax: number) {
    this.#livesMax = livesMax;
  }

  take(bytes: number): boolean {
    if (this.#lives >= this.#livesMax || this.#bytes + bytes > WAITING_BYTES_MAX) return false;
    this.#lives += 1;
    this.#bytes += bytes;
    return true;
  }
}

function roughSize({ content }: Cell): number {
  if (content.kind === "register") return 64 + content.bytes.length;
  return content.kind === "element" ? 64 + content.element.length : 128;
}

function endDots({ ends, marks }: Life): Dot[] {
  return [...ends.map(({ dot }) => dot), ...marks.flatMap(({ dots }) => dots)];
}

function without(dots: readonly Dot[], hidden: readonly Dot[]): readonly Dot[] {
  if (hidden.length === 0) return dots;
  const keys = new Set(hidden.map(dotKey));
  return dots.filter((dot) => !keys.has(dotKey(dot)));
}

interface After {
  /** Of the values that showed, those that this write leaves. */
  readonly left: readonly Dot[];
  /** Those for which it says an end. */
  readonly covers: readonly Dot[];
  readonly waiting: readonly Dot[];
  readonly marksAnew: boolean;
}

/** Ends that hold for nothing any more, with their marks. */
function endsToRemove({ ends, marks }: Life, { left, covers, waiting, marksAnew }: After): Dot[] {
  const covered = new Set(covers);
  const others = left.filter((dot) => !covered.has(dot));
  const isNeeded = ({ atMs, covers: holdsFor }: End): boolean =>
    waiting.some(holdsFor) || others.some(atMs === Number.POSITIVE_INFINITY ? () => true : holdsFor);
  const needed = new Set<Mark | undefined>(ends.filter(isNeeded).map(({ mark }) => mark));
  const isOld = (mark: Mark): boolean => !waiting.some(mark.has) || (marksAnew && !needed.has(mark));
  return [
    ...ends.filter((end) => !isNeeded(end)).map(({ dot }) => dot),
    ...marks.filter(isOld).flatMap(({ dots }) => dots),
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
  /** Of the values that were there. */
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

/** The end that a write adds; null where it says none. */
function nextEnd({ life, nowMs, left, adds, seen, begins }: Change, { endMs, firstEndMs }: LifeWish): NextEnd | null {
  const atMs = endMs === undefined && begins ? firstEndMs : endMs;
  if (atMs === undefined) {
    const keptMs = begins || adds.length === 0 ? null : endOfAll(life, nowMs);
    return keptMs === null ? null : { atMs: keptMs, covers: left };
  }
  const known = seen === "blind" ? null : new Set(seen.map(dotKey));
  const covers = known ? left.filter((dot) => known.has(dotKey(dot))) : left;
  // "Never" need be said only where somebody may be saying the end again just now.
  const hadEnd = life?.ends.some((end) => end.atMs > nowMs) ?? false;
  const says = atMs === null ? covers.length > 0 && hadEnd : covers.length + adds.length > 0;
  return says ? { atMs, covers } : null;
}

/** When the last of what shows ends. Null: some of it has no end, and an operation on a record that has none as a whole gets none. */
function endOfAll(life: Life | null, nowMs: number): number | null {
  if (!life) return null;
  const { row, untilMs } = phaseAt(life, nowMs);
  if (life.marks.length === 0 && life.ends.length === 1)
    return Number.isFinite(untilMs) && life.lasting.cells.size === 0 ? untilMs : null;
  const { cells } = row;
  let lastMs = Number.NEGATIVE_INFINITY;
  for (const { dot } of cells.values()) lastMs = Math.max(lastMs, life.untilMs(dot));
  return Number.isFinite(lastMs) ? lastMs : null;
}
