import { present } from "../src/kernel/assert.ts";
import { compareText } from "../src/kernel/bytes.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../src/kernel/ids.ts";
import type { Content, CounterContent, ResetContent, RunSums } from "./content.ts";
import type { CrdtType, Plan, SeenCell, SlotView } from "./contract.ts";
import type { RangesContent, SeenSums, Sums } from "./count-ranges.ts";
import type { Dot, DotKey } from "./dot.ts";
import { foldAmong, foldIn, isBefore } from "./folds/fold.ts";

// A PN-counter with observed reset, whose state grows with the number of runs and not of increments.

/** The limit of one increment: its amount lies between -MAX_STEP and MAX_STEP. */
export const MAX_STEP: bigint = 2n ** 63n;

/** An increment. The fields after `apart` are for counters with bounds (escrow-counter.ts). */
export interface CountOp {
  readonly op: "increment";
  readonly by: bigint;
  /** Doesn't rewrite the sums of earlier runs, so that a concurrent delete still removes them. `begin` also skips this
   *  run's sums. */
  readonly apart?: "begin" | "continue";
  /** The increment was applied before, and a restore has lost it. It keeps its ranges, so that the removals of them
   *  still apply. */
  readonly repeats?: RangesContent;
  readonly runs?: Runs;
  readonly unheard?: Unheard;
  /** Applies the increment even beyond the bounds. The node's shares owe the missing amount until other shares transfer
   *  it. */
  readonly isOwed?: boolean;
  /** The write is refused if no bounds are known. */
  readonly needsBounds?: boolean;
  /** How much the writer's shares must still hold after the increment, on its side (escrow-plain-counts.ts). */
  readonly reserved?: bigint;
  /** An earlier write of the same atomic batch has created the counter, so this one changes its initial stock. */
  readonly isOfCreation?: boolean;
  /** For a hold: names a share of the counter. The held amount may be returned (`release`), so it frees no capacity
   *  below an upper bound. The write is refused if the counter with this share is gone, or if this is null because
   *  there was no counter. */
  readonly heldFrom?: Dot | null;
}

/** The runs in whose shares the writer may count. Only its own run by default, because writes that a disk lost may have
 *  used up what an earlier run held. */
export type Runs = readonly ActorId[];

/** The requests that gave rights to a share and that some owner may not have received. These rights can't be used yet.
 *  None by default. */
export type Unheard = readonly DotKey[];

export type CounterOp = CountOp | ResetOp;

interface ResetOp {
  readonly op: "reset";
  /** Writes a dot also if there is nothing to cancel, so that later writers can tell when the counter was reset. */
  readonly leavesDot?: true;
}

/** A counter that can be reset. Each run of a node keeps its sums in one dot. A reset names the sums that it saw, so
 *  exactly the increments that it had not seen stay. A run keeps the sums of its node's earlier runs in one more dot,
 *  still under the name of each run. So the result doesn't depend on who has seen what. It also stays correct if an
 *  earlier run turns out to have counted more than was known here (after a disk was rolled back). */
export const counter: CrdtType<CounterOp, bigint> = {
  name: "counter",
  plan: (op, slot) => (op.op === "increment" ? planIncrement(op, slot) : planReset(op, slot)),
  show: (cells) => {
    let value = 0n;
    for (const { plus, minus, cancelled } of runsOf(cells, null))
      value += plus - cancelled.plus - (minus - cancelled.minus);
    return value;
  },
};

const ZERO: Sums = { plus: 0n, minus: 0n };

/** Sums with the same base only grow, so the maximum of `plus` and of `minus` gives the later state. */
function join(a: Sums, b: Sums | undefined): Sums {
  if (!b) return a;
  return { plus: a.plus > b.plus ? a.plus : b.plus, minus: a.minus > b.minus ? a.minus : b.minus };
}

/** The cancelled part of these sums. A reset may arrive before the increments that it saw. Its excess cancels those
 *  increments when they arrive, and cancels nothing else until then. */
function cancelledOf(sums: RunSums, byResets: Sums | undefined): Sums {
  const { plus, minus } = join(sums.cancelled, byResets);
  return { plus: plus < sums.plus ? plus : sums.plus, minus: minus < sums.minus ? minus : sums.minus };
}

/** The map key of one run's sums since their base. */
export function sumsKey({ actor, base }: Pick<SeenSums, "actor" | "base">): string {
  return `${actor}:${base}`;
}

/** The seq of the dot that began these sums; Infinity for new sums that have no dot yet. A counter that was deleted
 *  begins at zero with its next increment: a concurrent reset that saw the old sums must not cancel the new ones. */
export function baseOf({ dot, content }: { dot: SeenCell["dot"]; content: CounterContent }): number {
  return content.base || (dot?.seq ?? Number.POSITIVE_INFINITY);
}

/** The sums that a cell holds, each under the name of the run that counted them. @param self the writer of cells that
 *  have no dot yet */
function sumsIn({ dot, content }: SeenCell, self: ActorId | null): readonly RunSums[] {
  if (content.kind === "past") return content.runs;
  if (content.kind !== "counter") return [];
  const { plus, minus, cancelled } = content;
  const actor = dot?.actor ?? present(self, "only a writer has drafts");
  return [{ actor, base: baseOf({ dot, content }), plus, minus, cancelled }];
}

/** The sums of each run in these cells, without duplicates. What is cancelled comes from the cells and from
 *  `resets`. */
export function runsOf(
  cells: readonly SeenCell[],
  self: ActorId | null,
  resets: readonly SeenCell[] = cells,
): RunSums[] {
  const runs = new Map<string, RunSums>();
  for (const cell of cells)
    for (const sums of sumsIn(cell, self)) {
      const known = runs.get(sumsKey(sums));
      runs.set(sumsKey(sums), { ...sums, ...join(sums, known), cancelled: join(sums.cancelled, known?.cancelled) });
    }
  const seen = cancelledSums(resets);
  return [...runs].map(([key, sums]) => ({ ...sums, cancelled: cancelledOf(sums, seen.get(key)) }));
}

function cancelledSums(cells: readonly SeenCell[]): Map<string, Sums> {
  const cancelled = new Map<string, Sums>();
  for (const { content } of cells)
    for (const seen of content.kind === "reset" ? content.seen : []) {
      const key = sumsKey(seen);
      cancelled.set(key, join(seen, cancelled.get(key)));
    }
  return cancelled;
}

/** An increment replaces its own run's dot, whatever the client's context, because the sums are this node's own. If
 *  repair has restored older sums of this run next to newer sums, the increment continues the newer sums. */
function planIncrement({ by, apart, repeats }: CountOp, slot: SlotView): Plan {
  if (repeats) return { adds: [repeats], removes: [] };
  const { live, actor } = slot;
  const own = live.filter(
    ({ dot, content }) => content.kind === "counter" && (dot === null || (dot.actor === actor && apart !== "begin")),
  );
  const [previous] = runsOf(own, actor, live).sort((a, b) => b.base - a.base);
  const content: CounterContent = {
    kind: "counter",
    base: previous && Number.isFinite(previous.base) ? previous.base : 0,
    plus: (previous?.plus ?? 0n) + (by > 0n ? by : 0n),
    minus: (previous?.minus ?? 0n) + (by < 0n ? -by : 0n),
    cancelled: previous?.cancelled ?? ZERO,
  };
  const replaced = own.filter((cell) => previous && sumsIn(cell, actor)[0]?.base === previous.base);
  if (apart) return { adds: [content], removes: replaced };
  const past = planPast(slot);
  return { adds: [...past.adds, content], removes: [...past.removes, ...replaced] };
}

/** Moves the sums of this node's earlier runs into one dot of this run. A fold keeps its own dot. */
function planPast({ live, actor }: SlotView): Plan {
  const earlier = live.filter(
    ({ dot, content }) =>
      dot &&
      (content.kind === "counter" || content.kind === "past") &&
      isEarlierRun(dot.actor, actor) &&
      !foldIn(content),
  );
  if (earlier.length === 0) return { adds: [], removes: [] };
  const own = live.filter(
    ({ dot, content }) => content.kind === "past" && (dot === null || dot.actor === actor) && !foldIn(content),
  );
  const runs = toKeep(runsOf([...earlier, ...own], actor, live));
  return { adds: runs.length > 0 ? [{ kind: "past", runs }] : [], removes: [...earlier, ...own] };
}

/** The contents that restore removed sums. The sums keep the names of their runs, so sums that are restored
 *  twice, or on two nodes at once, are counted only once. */
export function countedAgain(cells: readonly SeenCell[]): Content[] {
  const runs = toKeep(runsOf(cells, null));
  return [runs.length > 0 ? { kind: "past", runs } : { kind: "counter", base: 0, ...ZERO, cancelled: ZERO }];
}

function isEarlierRun(run: ActorId, of: ActorId): boolean {
  return run !== of && nodeOfActor(run) === nodeOfActor(of) && startOfActor(run) < startOfActor(of);
}

/** Is added to the base of sums that are split off a run (duplicate-rewrites.ts). No actor has so many dots. */
export const SPLIT_BASE: number = 2 ** 48;

/** Returns the sums that still count, in order. A run stays as long as a part that was split off it counts: its
 *  cancelled sums keep that part from counting twice if the whole run turns up again. */
export function toKeep(runs: readonly RunSums[]): RunSums[] {
  const hasPart = ({ actor, base }: RunSums): boolean =>
    runs.some((part) => part.base === base + SPLIT_BASE && part.actor === actor && isLeft(part));
  return runs.filter((run) => isLeft(run) || hasPart(run)).sort(inOrder);
}

/** True if some of these sums are not cancelled. Fully cancelled sums need not be kept. */
export function isLeft({ plus, minus, cancelled }: RunSums): boolean {
  return plus > cancelled.plus || minus > cancelled.minus;
}

export function inOrder(a: SeenSums, b: SeenSums): number {
  return compareText(a.actor, b.actor) || a.base - b.base;
}

function planReset(
  { leavesDot }: ResetOp,
  { seen, live, actor }: SlotView,
): { adds: ResetContent[]; removes: SeenCell[] } {
  const sums = new Map<string, SeenSums>();
  const note = ({ actor: run, base, plus, minus }: SeenSums): void => {
    const key = sumsKey({ actor: run, base });
    sums.set(key, { actor: run, base, ...join({ plus, minus }, sums.get(key)) });
  };
  const removes: SeenCell[] = [];
  for (const cell of seen) {
    if (cell.content.kind === "reset") {
      for (const earlier of cell.content.seen) note(earlier);
      removes.push(cell);
    }
    // Ranges are no prefix of their sums, so a tombstone cancels them (exact-removal.ts).
    if (cell.content.kind === "ranges" && cell.content.ranges.length > 0) removes.push(cell);
    for (const counted of sumsIn(cell, actor))
      if (Number.isFinite(counted.base)) note(counted);
      else removes.push(cell); // incremented and reset in one request
  }
  const fold = foldAmong(live);
  const sorted = [...sums.values()].filter((name) => !isBefore(name, fold)).sort(inOrder);
  if (sorted.length > 0 && live.some(holdsSums))
    return { adds: [{ kind: "reset", seen: sorted, needsSums: true }], removes };
  return {
    adds: sorted.length > 0 || leavesDot || seen.some(showsWithoutSums) ? [{ kind: "reset", seen: sorted }] : [],
    removes,
  };
}

const holdsSums = ({ dot, content }: SeenCell): boolean =>
  dot !== null && (content.kind === "counter" || content.kind === "past");

const showsWithoutSums = ({ content }: SeenCell): boolean => content.kind === "ranges" || content.kind === "reset";
