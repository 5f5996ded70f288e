import { InputError } from "../../src/kernel/assert.ts";
import { nodeOfActor } from "../../src/kernel/ids.ts";
import type { CrdtType, Plan, SeenCell, SlotView } from "../contract.ts";
import { type CountOp, MAX_STEP, type Runs, type Unheard } from "../counter.ts";
import { compareDots, type Dot, dotKey } from "../dot.ts";
import { withoutHidden } from "../hidden-cells.ts";
import { samePath } from "../path.ts";
import { type Cell, hasKind, type Row } from "../row.ts";
import { afterPayingDebts } from "./escrow-debts.ts";
import { planMerge } from "./escrow-merge.ts";
import { awaitsOpening, opened, openIdsOf, type Witnesses } from "./escrow-opening.ts";
import { plainSumAt, plainSumIn } from "./escrow-plain-counts.ts";
import {
  type Amounts,
  type Bounded,
  type Held,
  isMergedInto,
  netGiven,
  type Rights,
  type Side,
} from "./escrow-share.ts";
import {
  ALL_COUNTS,
  collected,
  compare,
  counting,
  countsDigest,
  free,
  giving,
  greater,
  isDeleted,
  isNamed,
  joinDigests,
  moved,
  planShares,
  runOf,
  type Share,
  sharesIn,
  smaller,
  stillWaiting,
  withoutMerged,
} from "./escrow-state.ts";

// An escrow counter, which stays within its bounds even if nodes that can't reach each other update it (Balegas et al.
// 2015). Its value is divided into shares, one for each node. Each share keeps its own bounds, so the sum keeps them
// too. A node counts only in its own share, and other nodes transfer rights to it when it runs short. A delete removes
// the whole counter, also the shares that it didn't see (exact-removal.ts). Of counters that were created concurrently,
// only one keeps its initial stock (escrow-opening.ts).

export type BoundedOp =
  /** Creates a counter. A null bound means no bound on that side. */
  | {
      readonly op: "bound";
      readonly value: bigint;
      readonly min: bigint | null;
      readonly max: bigint | null;
      readonly id?: number;
      /** If set, the counter is unopened (escrow-opening.ts). Otherwise it is open at once. */
      readonly opening?: { readonly needsMajority: boolean };
    }
  | CountOp
  /** Opens the counter that began with this share, if these witnesses suffice (escrow-opening.ts). */
  | {
      readonly op: "open";
      readonly share: Dot;
      readonly witnesses: Witnesses;
      readonly runs?: Runs;
      readonly unheard?: Unheard;
    }
  /** Makes the writer's run the heir of these shares, unless they have left the runs `from` meanwhile. */
  | { readonly op: "inherit"; readonly shares: readonly Dot[]; readonly from: Runs; readonly unheard?: Unheard }
  /** Reverts the bounds with which a share was created, whatever was counted in it since. */
  | { readonly op: "unbound"; readonly share: Dot; readonly runs?: Runs }
  /** Removes a share, unless a client has counted in it after the version `counted`. */
  | { readonly op: "end"; readonly share: Dot; readonly counted: number }
  /** Ends a hold: the held amount is returned, or taken permanently (`isKept`). Does nothing if the counter was
   *  deleted, even if a new counter has replaced it. */
  | {
      readonly op: "release";
      readonly by: bigint;
      readonly heldFrom: Dot;
      readonly isKept: boolean;
      readonly runs?: Runs;
    }
  /** Creates a share for the writer's node if it has none, so that others can give to it. */
  | { readonly op: "hold"; readonly runs?: Runs }
  /** Takes the next step in merging the shares of the writer's node (escrow-merge.ts).
   *  `stable`: the counter's cells at a time of which all owners have everything. */
  | { readonly op: "merge"; readonly stable: readonly SeenCell[]; readonly runs?: Runs; readonly unheard?: Unheard }
  /** Gives another share `least` or more: up to half of what is free here, but not more than `wished`. If less than
   *  `least` is free, gives all of it. A closed share gets nothing. Rights that are on their way to that share count
   *  towards `wished`, because a node that is behind doesn't see them, and asks again. */
  | {
      readonly op: "give";
      readonly to: Dot;
      readonly side: Side;
      readonly least: bigint;
      readonly wished: bigint;
      /** True if the giver's node leaves. If it has nothing free, the receiver takes over its shares in which rights
       *  still wait. */
      readonly isLast?: boolean;
      readonly runs?: Runs;
      readonly unheard?: Unheard;
    };

export const bounded: CrdtType<BoundedOp, Bounded> = {
  name: "bounded",
  plan: (op, slot) => {
    const unheard = "unheard" in op ? op.unheard : undefined;
    const runs = "runs" in op && op.runs ? op.runs : [slot.actor];
    const isOwn = (share: Share): boolean => share.name === null || runs.includes(runOf(share, share.name));
    const stored = sharesIn(slot.live);
    const payers: Share[] = [];
    const all = stored.map((share) => {
      const mayWrite = op.op === "inherit" ? isInherited(share, op) : isOwn(share);
      const payer = unheard && mayWrite ? afterPayingDebts(share, stored, unheard) : null;
      if (payer) payers.push(payer);
      return payer ?? stillWaiting(share, unheard);
    });
    return withPayments(planOp(op, slot, all, isOwn), payers);
  },
  show: (cells) => totalOf(sharesIn(cells), plainSumIn(cells) ?? 0n),
};

function planOp(op: BoundedOp, slot: SlotView, all: readonly Share[], isOwn: (share: Share) => boolean): Plan {
  const shares = withoutMerged(all, slot.actor);
  const own = shares.filter(isOwn);
  switch (op.op) {
    case "bound":
      return begin(op, all);
    case "increment":
      return count(op, slot.path, shares, own);
    case "release":
      return release(op, shares, own);
    case "hold":
      return planShares(missingShares(shares, own), "moved");
    case "give":
      return give(op, shares, own);
    case "merge":
      return planMerge(shares, own, sharesIn(op.stable));
    case "open":
      return planShares(
        own.filter(isNamed(op.share)).flatMap((share) => opened(share, shares, op.witnesses) ?? []),
        "moved",
      );
    case "inherit":
      return inherit(op, shares, slot);
    case "unbound":
      return planShares(own.filter(isNamed(op.share)).map(unbound), "moved");
    case "end":
      return {
        adds: [],
        removes: all.filter(isNamed(op.share)).flatMap((share) => (share.counted > op.counted ? [] : share.cells)),
      };
  }
}

/** Also writes the shares that have paid a debt and that the plan leaves out, because it may rely on their payments. */
function withPayments(plan: Plan, payers: readonly Share[]): Plan {
  if (payers.length === 0) return plan;
  const unwritten = payers.filter(({ cells }) => !cells.some((cell) => plan.removes.includes(cell)));
  const { adds, removes } = planShares(unwritten, "moved");
  return { adds: [...plan.adds, ...adds], removes: [...plan.removes, ...removes] };
}

const NOTHING: Plan = { adds: [], removes: [] };

function totalOf(all: readonly Share[], plainSum = 0n): Bounded {
  const { value, min, max } = unclampedTotalOf(all, plainSum);
  // One node's increment may arrive before the transfer from another node that allowed it. Plain counts may
  // exceed the stock.
  if (min !== null && value < min) return { value: min, min, max };
  return { value: max !== null && value > max ? max : value, min, max };
}

function unclampedTotalOf(all: readonly Share[], plainSum: bigint): Bounded {
  const shares = all.map(counting);
  let value = plainSum;
  let room = 0n;
  const names = new Set(shares.map(({ name }) => name && dotKey(name)));
  for (const share of shares) {
    // Over all shares, these amounts add up to the rights that are in transit.
    const { down, up } = netGiven([...share.moves].flatMap(([other, move]) => (names.has(other) ? move : [])));
    value += share.value + down;
    room += down + up;
  }
  const lowest = shares.map(lowestOf);
  const highest = shares.map(highestOf);
  const min = lowest.includes(null) ? null : lowest.reduce<bigint>((sum, bound) => sum + (bound ?? 0n), 0n);
  const max = highest.includes(null) ? null : highest.reduce<bigint>((sum, bound) => sum + (bound ?? 0n), room);
  return { value, min, max };
}

const lowestOf = ({ value, down }: Share): bigint | null => (down === null ? null : value - down);
const highestOf = ({ value, up }: Share): bigint | null => (up === null ? null : value + up);

function heldIn(shares: readonly Share[]): Held[] {
  return shares.flatMap((share): Held[] => {
    if (!share.name) return [];
    const { name, waiting } = share;
    const { down, up } = counting(collected(share, shares));
    const run = runOf(share, name);
    const held = {
      name,
      id: share.id,
      run,
      node: nodeOfActor(run),
      isClosed: share.isClosed ?? false,
      down,
      up,
      waiting,
    };
    if (share.outranked) return [{ ...held, isOutranked: true, hasTransfers: share.moves.size > 0 }];
    if (!awaitsOpening(share)) return [held];
    const latest = share.cells.find(({ content }) => content.kind === "share" && content.version === share.version);
    return [{ ...held, unopened: { down: share.unopened.down, up: share.unopened.up, dot: latest?.dot ?? name } }];
  });
}

/** The counter with bounds at one path of a record. */
export interface BoundedAt {
  readonly path: readonly string[];
  readonly held: readonly Held[];
  /** How many initial stocks add up in its value. More than one only if concurrent creations were all opened. */
  readonly openCreations: number;
  /** How far plain counts have taken it beyond a bound (escrow-plain-counts.ts). Readers see that bound instead. */
  readonly excess: bigint;
}

/** The counters with bounds in a record, and how far each node may go in each of them, as far as this node knows. */
export function boundedIn(row: Row): readonly BoundedAt[] {
  if (!hasKind(row, "share")) return NO_COUNTERS;
  const counters = new Map<string, { readonly path: readonly string[]; readonly cells: Cell[] }>();
  const shown = withoutHidden(row);
  for (const cell of shown.cells.values()) {
    if (cell.content.kind !== "share") continue;
    const at = JSON.stringify(cell.path);
    const counter = counters.get(at);
    if (counter) counter.cells.push(cell);
    else counters.set(at, { path: cell.path, cells: [cell] });
  }
  return [...counters.values()].map(({ path, cells }) => {
    const shares = withoutMerged(sharesIn(cells));
    // The duplicates of one creation have one id, and each may have been opened alone.
    const openCreations = Math.max(openIdsOf(shares).size, shares.filter(({ wasOpened }) => wasOpened).length);
    return { path, held: heldIn(shares), openCreations, excess: excessOf(sharesIn(cells), plainSumAt(shown, path)) };
  });
}

function excessOf(shares: readonly Share[], plainSum: bigint): bigint {
  if (plainSum === 0n) return 0n;
  const { value, min, max } = unclampedTotalOf(shares, plainSum);
  if (min !== null && value < min) return min - value;
  return max !== null && value > max ? value - max : 0n;
}

const NO_COUNTERS: ReturnType<typeof boundedIn> = [];

function begin({ value, min, max, id, opening }: BoundedOp & { op: "bound" }, shares: readonly Share[]): Plan {
  if (!isDeleted(shares)) throw new HasBounds(totalOf(shares));
  if (min === null && max === null)
    throw new InputError("bad-bounds", "a counter with bounds needs a min, a max, or both");
  if ((min !== null && value < min) || (max !== null && value > max))
    throw new InputError("bad-bounds", `a counter must start within its bounds, but ${value} is outside them`);
  if ([value, min ?? 0n, max ?? 0n].some((amount) => amount > MAX_STEP || amount < -MAX_STEP))
    throw new InputError("bad-bounds", "a counter's initial value and bounds must be between -2^63 and 2^63");
  const down = min === null ? null : value - min;
  const up = max === null ? null : max - value;
  const unopened = opening && { unopened: { value, down: down ?? 0n, up: up ?? 0n, ...opening } };
  // Remove the shares that outlived the previous counter.
  return {
    ...planShares([{ ...EMPTY, ...(id !== undefined && { id }), value, down, up, ...unopened }], "counted"),
    removes: shares.flatMap(({ cells }) => cells),
  };
}

const EMPTY: Share = {
  name: null,
  version: 0,
  counted: 0,
  value: 0n,
  down: null,
  up: null,
  moves: new Map(),
  cells: [],
  uncounted: ALL_COUNTS,
  waiting: [],
};

/** An empty share that is bounded on the same sides as the other shares.
 *  @param of a share of the counter to which the new share belongs */
function emptyShare(shares: readonly Share[], of = shares.find(isOfFirstCounter) ?? shares[0]): Share {
  const id = of?.id;
  const alike = shares.some(({ outranked }) => outranked) ? shares.filter((share) => share.id === id) : shares;
  const isFree = (side: Side): boolean => alike.every((share) => share[side] === null);
  return { ...EMPTY, ...(id !== undefined && { id }), down: isFree("down") ? null : 0n, up: isFree("up") ? null : 0n };
}

function isOfFirstCounter({ counted, outranked }: Share): boolean {
  return counted > 0 && !outranked;
}

/** An empty share for each counter at this path of which the writer has no open share. */
function missingShares(shares: readonly Share[], own: readonly Share[]): Share[] {
  const counters = new Map(shares.filter(({ counted }) => counted > 0).map((share) => [share.id, share]));
  for (const { id, isClosed } of own) if (!isClosed) counters.delete(id);
  return [...counters.values()].map((share) => emptyShare(shares, share));
}

function count(
  { by, isOwed = false, needsBounds = false, heldFrom, isOfCreation = false, reserved = 0n }: CountOp,
  path: readonly string[],
  shares: readonly Share[],
  own: readonly Share[],
): Plan {
  const isHeld = heldFrom !== undefined;
  if (needsBounds && isDeleted(shares)) throw new NoBounds(path);
  if (isHeld && (heldFrom === null || !shares.some(includes(heldFrom)))) throw new NoBounds(path);
  const changed: Share[] = [];
  if (reserved > 0n && !isOwed) mustLeaveReserve(by, reserved, path, shares, own);
  let remaining = by;
  for (const stored of own.length > 0 ? own : [emptyShare(shares)]) {
    if (remaining === 0n) break;
    const share = collected(stored, shares);
    // What the creating request counts only changes the initial stock, so it need not wait for the opening.
    const initial = awaitsOpening(share) && (share.name === null || isOfCreation) ? initialOf(share) : null;
    const step = stepOf(initial ?? free(share), remaining);
    remaining -= step;
    if (step === 0n) continue;
    const counted = (part: Share): Share => moved(part, step, isHeld ? 0n : step);
    changed.push(initial ? withInitial(counted(share), counted(initial)) : counted(share));
  }
  if (remaining === 0n) return planShares(changed, isOwed ? "moved" : "counted");
  if (isOwed) return planShares(owing(changed, own[0] ?? emptyShare(shares), remaining), "moved");
  const [side, lacking] = remaining < 0n ? (["down", -remaining] as const) : (["up", remaining] as const);
  throw new OutOfBounds({ path, side, lacking, reserved, counter: totalOf(shares), held: heldIn(shares) });
}

/** Throws OutOfBounds unless the writer's shares hold both the increment and the reserved amount. */
function mustLeaveReserve(
  by: bigint,
  reserved: bigint,
  path: readonly string[],
  shares: readonly Share[],
  own: readonly Share[],
): void {
  const [side, plainSum] = by < 0n ? (["down", -reserved] as const) : (["up", reserved] as const);
  const left = own.reduce((rest, share) => rest - stepOf(free(collected(share, shares)), rest), by + plainSum);
  if (left === 0n) return;
  const lacking = left < 0n ? -left : left;
  throw new OutOfBounds({ path, side, lacking, reserved, counter: totalOf(shares, plainSum), held: heldIn(shares) });
}

/** The share with only its initial stock. */
function initialOf(share: Share & { readonly unopened: Amounts }): Share {
  const { value, down, up } = share.unopened;
  return { ...share, value, down: share.down === null ? null : down, up: share.up === null ? null : up };
}

function withInitial(share: Share, { value, down, up }: Share): Share {
  const { unopened } = share;
  return unopened ? { ...share, unopened: { ...unopened, value, down: down ?? 0n, up: up ?? 0n } } : share;
}

function isInherited(share: Share, { shares, from }: BoundedOp & { op: "inherit" }): boolean {
  return shares.some((name) => isNamed(name)(share) && from.includes(runOf(share, name)));
}

function inherit(op: BoundedOp & { op: "inherit" }, shares: readonly Share[], { actor }: SlotView): Plan {
  const lost = shares.filter((share) => isInherited(share, op));
  return planShares(
    lost.map((share) => ({ ...share, heir: actor })),
    "moved",
  );
}

/** Writes a share even if nothing changes, because the writes of several nodes for one hold are compared
 *  (duplicate-shares.ts). */
function release(
  { by, heldFrom, isKept }: BoundedOp & { op: "release" },
  shares: readonly Share[],
  owned: readonly Share[],
): Plan {
  if (!isCounterOf(heldFrom, shares)) return NOTHING;
  const origin = shares.find(includes(heldFrom));
  const own = owned.find(({ id }) => id === origin?.id) ?? emptyShare(shares, origin);
  return planShares([isKept ? moved(own, 0n, -by) : moved(own, by, 0n)], "moved");
}

function isCounterOf(share: Dot, shares: readonly Share[]): boolean {
  return !isDeleted(shares) && shares.some(includes(share));
}

/** Matches the share with this name, or the share that it was merged into. */
function includes(name: Dot): (share: Share) => boolean {
  return (share) => isNamed(name)(share) || isMergedInto(name, share);
}

/** True if the counter at this path is still the one that has this share. False if it was deleted or created again. */
export function hasCounterOf(row: Row, path: readonly string[], share: Dot): boolean {
  const cells = [...withoutHidden(row).cells.values()];
  return isCounterOf(
    share,
    sharesIn(cells.filter((cell) => cell.content.kind === "share" && samePath(cell.path, path))),
  );
}

/** As much of `by` as the share's bounds allow. */
function stepOf({ down, up }: Share, by: bigint): bigint {
  if (by < 0n) return down !== null && -by > down ? -greater(down, 0n) : by;
  return up !== null && by > up ? greater(up, 0n) : by;
}

/** Charges the remainder to the first share, although that share doesn't have the rights for it. */
function owing([first, ...rest]: readonly Share[], other: Share, remaining: bigint): Share[] {
  return [moved(first ?? other, remaining, remaining), ...rest];
}

/** Returns the share so that it no longer contributes to the counter's bounds. */
function unbound(share: Share): Share {
  const lowest = lowestOf(share);
  const highest = highestOf(share);
  const given = sumOf(netGiven(share.moves.values(), share.settled));
  return {
    ...share,
    down: share.down === null || lowest === null ? null : share.down + lowest,
    up: share.up === null || highest === null ? null : share.up - highest - given,
  };
}

const sumOf = ({ down, up }: Rights): bigint => down + up;

function give(op: BoundedOp & { op: "give" }, shares: readonly Share[], own: readonly Share[]): Plan {
  const { to, side, least, wished } = op;
  const receiver = shares.find(isNamed(to));
  if (!receiver) throw new InputError("unknown-share", "this node doesn't know that share");
  if (receiver.isClosed) return NOTHING;
  // Rights stay in their counter. Otherwise they would outlast its delete.
  const givers = own.filter((share) => share.name && share !== receiver && share.id === receiver.id);
  const all = givers.map((share) => collected(share, shares));
  const freeIn = (share: Share | undefined): bigint => (share ? (free(share)[side] ?? 0n) : 0n);
  const [richest] = all.sort((a, b) => compare(freeIn(b), freeIn(a)));
  const available = freeIn(richest);
  const onTheirWay = (collected(receiver, shares)[side] ?? 0n) - (receiver[side] ?? 0n);
  const amount = smaller(available, greater(least, smaller(wished - onTheirWay, available / 2n)));
  if (!richest || amount <= 0n) return op.isLast ? handOver(shares, own, to) : NOTHING;
  const rights = side === "down" ? { down: amount, up: 0n } : { down: 0n, up: amount };
  return planShares([giving(richest, to, rights)], "moved");
}

function handOver(shares: readonly Share[], own: readonly Share[], to: Dot): Plan {
  const next = shares.find(isNamed(to));
  const left = own.filter((share) => (share.waiting.length > 0 || awaitsOpening(share)) && !isNamed(to)(share));
  return next
    ? planShares(
        left.map((share) => ({ ...share, heir: runOf(next, to) })),
        "moved",
      )
    : NOTHING;
}

/** What clients did in a counter with bounds. */
export interface ClientsPart extends Bounded {
  /** Identifies the last count of a client in each share. */
  readonly counts: string;
}

/** The result stays the same while nodes pass amounts between shares or merge shares, in whatever order these writes
 *  arrive: each share counts as if it had given and got nothing. */
export function clientsPartOf(cells: readonly SeenCell[]): ClientsPart {
  const shares = sharesIn(cells).map(counting);
  let value = 0n;
  let min: bigint | null = 0n;
  let max: bigint | null = 0n;
  for (const share of shares) {
    const { down, up } = netGiven(share.moves.values(), share.settled);
    value += share.value + down;
    min = min === null || share.down === null ? null : min + share.value - share.down;
    max = max === null || share.up === null ? null : max + share.value + share.up + down + up;
  }
  return { value, min, max, counts: countsOf(shares) };
}

/** What clients have counted in the state of a share that this cell stores. An outranked creation counts without its
 *  initial stock.
 *  @param cells the cells of the share's counter */
export function clientsValueIn(cell: SeenCell, cells: readonly SeenCell[]): bigint {
  const { value } = clientsPartOf([cell]);
  if (cell.content.kind !== "share" || !cell.content.unopened) return value;
  const isOutranked = sharesIn(cells).some((share) => share.outranked && share.cells.includes(cell));
  return isOutranked ? value - cell.content.unopened.value : value;
}

/** A counter that was created below feature level 5 keeps the list of its shares' versions until its first merge, so
 *  that its revision stays the same. */
function countsOf(shares: readonly Share[]): string {
  if (shares.some(({ id, merged }) => id !== undefined || merged))
    return String(shares.map(countsDigest).reduce(joinDigests));
  const versions = shares.flatMap(({ name, counted }) => (name && counted > 0 ? [[name, counted] as const] : []));
  return String(versions.sort(([a], [b]) => compareDots(a, b)).map(([name, version]) => `${dotKey(name)} ${version}`));
}

// The errors of counters with bounds. They are classes of their own, so that a caller can fetch escrow or wait, and try
// again.

/** The write is valid, but the shares that it may use don't hold enough rights. */
export class OutOfBounds extends InputError {
  override name = "OutOfBounds";
  readonly path: readonly string[];
  readonly side: Side;
  /** The amount that is missing from these shares. */
  readonly lacking: bigint;
  /** The part of the shares that plain counts have used up (escrow-plain-counts.ts). */
  readonly reserved: bigint;
  readonly counter: Bounded;
  readonly held: readonly Held[];
  /** True if a part of the counter can't be used until other nodes have received it. */
  readonly waitsForReplication: boolean;
  constructor(
    { path, side, lacking, reserved, counter, held }: Omit<OutOfBounds, keyof InputError | "waitsForReplication">,
    where = "",
    waitsForReplication = false,
  ) {
    const bound = side === "down" ? `below ${counter.min}` : `above ${counter.max}`;
    const used = reserved > 0n ? ` (nodes that didn't have its bounds yet have used up ${reserved} of the shares)` : "";
    super("out-of-bounds", `the counter is at ${counter.value}, and must not go ${bound}${used}${where}`);
    this.path = path;
    this.side = side;
    this.lacking = lacking;
    this.reserved = reserved;
    this.counter = counter;
    this.held = held;
    this.waitsForReplication = waitsForReplication;
  }
}

/** A write that expects bounds must not create a counter without bounds. The bounds may not have arrived on this node
 *  yet. */
export class NoBounds extends InputError {
  override name = "NoBounds";
  constructor(path: readonly string[]) {
    const which = path.length === 0 ? "this counter" : `the counter in field ${JSON.stringify(path.join("/"))}`;
    super(
      "no-bounds",
      `this node knows no bounds of ${which}: either it was not created with \`bound\`, or that write hasn't arrived here yet. Nothing was changed`,
    );
  }
}

/** The write creates a counter with bounds where one exists. The error has the slug of a type clash, because released
 *  clients expect that. */
export class HasBounds extends InputError {
  override name = "HasBounds";
  readonly counter: Bounded;
  constructor(counter: Bounded) {
    super("wrong-type", "the counter has bounds already: increment or decrement it, or delete it first");
    this.counter = counter;
  }
}
