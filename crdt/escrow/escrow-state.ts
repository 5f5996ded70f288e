import type { ActorId } from "../../src/kernel/ids.ts";
import type { Plan, SeenCell } from "../contract.ts";
import type { Unheard } from "../counter.ts";
import { compareDots, type Dot, type DotKey, dotKey } from "../dot.ts";
import { idOfText } from "../value-id.ts";
import { awaitsOpening, type Ranked, ranked } from "./escrow-opening.ts";
import {
  type Amounts,
  type GivenSince,
  isMergedInto,
  type Move,
  netGiven,
  type Rights,
  type ShareContent,
  type Side,
  type Uncounted,
  type Waiting,
} from "./escrow-share.ts";

// The state of the shares of a counter with bounds, and the arithmetic of transfers between them.

export function isNamed(dot: Dot): (share: Pick<Share, "name">) => boolean {
  return ({ name }) => name !== null && compareDots(name, dot) === 0;
}

/** The run that counts in a share: its heir, or else the run that began it. */
export function runOf({ heir }: Pick<ShareContent, "heir">, name: Dot): ActorId {
  return heir ?? name.actor;
}

const NONE: Rights = { down: 0n, up: 0n };

/** The latest known state of a share. Its holder continues from these amounts, but checks bounds without the
 *  `uncounted` part. */
export interface Share extends Omit<ShareContent, "kind" | "moves" | "waiting">, Pick<Ranked, "outranked"> {
  readonly moves: ReadonlyMap<DotKey, Move>;
  readonly uncounted: Uncounted;
  readonly waiting: readonly (Waiting & GivenSince)[];
  /** The cells that store the share. There are several only if repair has restored an earlier state. */
  readonly cells: readonly SeenCell[];
}

/** A write reads all shares several times, but changes only one. While a member is down, a counter may have
 *  hundreds. */
const sharesByCell = new WeakMap<SeenCell, Share>();

/** Compares two cells of one share. Their versions are equal only after a rollback. Then the dots decide, and not the order of the
 *  cells, which differs between nodes. A cell without a dot belongs to the write that is being planned. */
export function isLaterState(a: Pick<SeenCell, "dot" | "content">, b: Pick<SeenCell, "dot" | "content">): boolean {
  const [first, second] = [a, b].map(({ content }) => (content.kind === "share" ? content.version : 0)) as [
    number,
    number,
  ];
  if (first !== second) return first > second;
  return a.dot !== null && b.dot !== null && compareDots(a.dot, b.dot) > 0;
}

/** @param cells of one path */
export function sharesIn(cells: readonly SeenCell[]): Share[] {
  const shares = new Map<DotKey | null, Share>();
  for (const cell of cells) {
    if (cell.content.kind !== "share") continue;
    const share = sharesByCell.get(cell) ?? { ...shareOf(cell.content, cell.dot), cells: [cell] };
    sharesByCell.set(cell, share);
    const key = share.name && dotKey(share.name);
    const known = shares.get(key);
    const latest = known?.cells.some((other) => isLaterState(other, cell)) ? known : share;
    shares.set(key, known ? { ...latest, cells: [...known.cells, cell] } : share);
  }
  return ranked([...shares.values()]);
}

/** Leaves out shares that were merged. Such a share is present only if repair has restored it, or if a lost disk has
 *  brought it. Its rights may be in the share that it was merged into, so nobody may use them.
 *  @param writer this run's shares stay: after a rollback of both disk and clock, a new share may have the name of a
 *  merged one */
export function withoutMerged(shares: readonly Share[], writer?: ActorId): readonly Share[] {
  const merging = shares.filter(({ merged }) => merged);
  if (merging.length === 0) return shares;
  return shares.filter(
    ({ id, name }) =>
      !name || name.actor === writer || !merging.some((into) => into.id === id && isMergedInto(name, into)),
  );
}

/** Stands for the last count of a client in this share, and in the shares that were merged into it. */
export function countsDigest({ name, counted, merged }: Pick<Share, "name" | "counted" | "merged">): number {
  return joinDigests(merged?.counts ?? 0, name && counted > 0 ? idOfText(`${dotKey(name)} ${counted}`) : 0);
}

/** The order of joins doesn't matter, and a second join of the same digest takes it out again. */
export function joinDigests(a: number, b: number): number {
  return Number(BigInt(a) ^ BigInt(b));
}

/** A counter exists only if a client wrote one of its shares. Shares that only nodes wrote were created concurrently
 *  with a delete of the counter, or arrived before the counter. */
export function isDeleted(shares: readonly Pick<ShareContent, "counted">[]): boolean {
  return shares.every(({ counted }) => counted === 0);
}

export const ALL_COUNTS: Uncounted = { value: 0n, down: 0n, up: 0n, versions: [], countedIn: [] };

function shareOf({ kind: _, moves, waiting = [], ...rest }: ShareContent, dot: Dot | null): Omit<Share, "cells"> {
  const { uncounted = ALL_COUNTS } = rest;
  const left = waiting.flatMap((rights) => {
    const since = rights.since ?? dot;
    return since === null || uncounted.versions.includes(rights.version) ? [] : [{ ...rights, since }];
  });
  const name = rest.name ?? dot;
  return { ...rest, name, uncounted, waiting: left, moves: new Map(moves.map((move) => [dotKey(move.with), move])) };
}

/** Keeps only the waiting rights of the listed requests. All owners have received the other requests. */
export function stillWaiting(share: Share, unheard: Unheard = []): Share {
  if (share.waiting.length === 0) return share;
  return { ...share, waiting: share.waiting.filter(({ since }) => unheard.includes(dotKey(since))) };
}

/** The share without the amounts that don't count: duplicates, and the initial stock of an outranked counter. */
export function counting<T extends Share>(share: T): T {
  const { uncounted, unopened, outranked } = share;
  const once = less(share, uncounted);
  if (!outranked) return once;
  const rest = unopened ? less(once, unopened) : once;
  // The share is bounded on the same sides as the first counter, and adds nothing to those bounds.
  const given = netGiven(share.moves.values(), share.settled);
  const down = outranked.hasMin ? (rest.down ?? rest.value) : null;
  const up = outranked.hasMax ? (rest.up ?? -(rest.value + given.down + given.up)) : null;
  return { ...rest, down, up };
}

function less<T extends Share>(share: T, amounts: Amounts): T {
  const { value, down, up } = share;
  return {
    ...share,
    value: value - amounts.value,
    down: down === null ? null : down - amounts.down,
    up: up === null ? null : up - amounts.up,
  };
}

/** The share with only the rights that its holder may use now. */
export function free(share: Share): Share {
  const { down, up, ...rest } = counting(share);
  const waits = (side: Side): bigint =>
    share.waiting.reduce((sum, rights) => sum + rights[side], awaitsOpening(share) ? share.unopened[side] : 0n);
  return { ...rest, down: down === null ? null : down - waits("down"), up: up === null ? null : up - waits("up") };
}

/** The rights that `from` gave to `share` and that `share` hasn't collected yet. Negative if the collection arrived
 *  before the transfer. */
export function inTransit(share: Share, from: Share): Rights {
  if (!share.name || !from.name) return NONE;
  const { gave } = from.moves.get(dotKey(share.name)) ?? { gave: NONE };
  const { got } = share.moves.get(dotKey(from.name)) ?? { got: NONE };
  return { down: gave.down - got.down, up: gave.up - got.up };
}

/** @param value the amount that is added to the share @param step how much closer the share gets to its upper bound */
export function moved<T extends Share>(share: T, value: bigint, step: bigint): T {
  const { down, up } = share;
  return {
    ...share,
    value: share.value + value,
    down: down === null ? null : down + value,
    up: up === null ? null : up - step,
  };
}

/** The share after it has collected all rights that other shares gave to it. */
export function collected<T extends Share>(share: T, shares: readonly Share[]): T {
  let all = share;
  const key = share.name && dotKey(share.name);
  for (const from of shares) {
    if (key === null || !from.moves.has(key)) continue;
    const coming = inTransit(share, from);
    const down = greater(coming.down, 0n);
    const up = greater(coming.up, 0n);
    if (!from.name || down + up === 0n) continue;
    all = { ...moved(all, down, -up), moves: withMove(all, from.name, "got", { down, up }) };
  }
  return all;
}

/** The share after it has given these rights to the share `to`. */
export function giving<T extends Share>(share: T, to: Dot, rights: Rights): T {
  return { ...moved(share, -rights.down, rights.up), moves: withMove(share, to, "gave", rights) };
}

function withMove({ moves }: Share, other: Dot, what: "gave" | "got", { down, up }: Rights): Share["moves"] {
  const previous = moves.get(dotKey(other)) ?? { with: other, gave: NONE, got: NONE };
  const sum = { down: previous[what].down + down, up: previous[what].up + up };
  return new Map([...moves, [dotKey(other), { ...previous, [what]: sum }]]);
}

export const compare = (a: bigint, b: bigint): number => (a < b ? -1 : a > b ? 1 : 0);
export const smaller = (a: bigint, b: bigint): bigint => (a < b ? a : b);
export const greater = (a: bigint, b: bigint): bigint => (a > b ? a : b);

/** The adds keep their `uncounted` amounts, which the request's next operation must not spend. `planWrite` drops them. */
export function planShares(shares: readonly Share[], how: "counted" | "moved"): Plan {
  return {
    adds: shares.map(({ cells: _, outranked: __, uncounted, waiting, moves, ...share }) => ({
      kind: "share",
      ...share,
      ...(uncounted.versions.length > 0 && { uncounted }),
      ...(waiting.length > 0 && { waiting }),
      version: share.version + 1,
      counted: how === "counted" ? share.version + 1 : share.counted,
      moves: [...moves.values()].sort((a, b) => compareDots(a.with, b.with)),
    })),
    removes: shares.flatMap(({ cells }) => cells),
  };
}
