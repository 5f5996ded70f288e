import { InputError } from "../../src/kernel/assert.ts";
import type { Reader, Writer } from "../../src/kernel/bytes.ts";
import type { NodeId } from "../../src/kernel/ids.ts";
import { type ActorId, parseActorId } from "../../src/kernel/ids.ts";
import type { Dot } from "../dot.ts";
import { compareDots } from "../dot.ts";

// One node's escrow share of a counter with bounds, and its encoding.

/** What one node holds of a counter with bounds (escrow-counter.ts): a part of its value, and how far that part may go
 *  without other nodes. Only the holder writes a share, and always as a whole. */
export interface ShareContent {
  readonly kind: "share";
  /** The id of the counter, which is the same in all its shares. Absent if the counter was created below feature level
   *  5. */
  readonly id?: number;
  /** The dot that began the share; null means this dot itself. Others give to the share under this name, and so never
   *  to a share that began later. */
  readonly name: Dot | null;
  /** How often the share was written. Of two states of a share, the one with the higher version counts. */
  readonly version: number;
  /** The last version that a client wrote; 0 if only nodes wrote the share. Transfers between nodes must not outlive a
   *  delete. */
  readonly counted: number;
  readonly value: bigint;
  /** How far the value may go down and up; null means without bound. A negative amount is owed. */
  readonly down: bigint | null;
  readonly up: bigint | null;
  /** Sorted by the names of the other shares. */
  readonly moves: readonly Move[];
  /** Rights from requests that another node may have accepted, too. The holder may use them once all owners have
   *  received the request. In the order of the requests; never empty. */
  readonly waiting?: readonly Waiting[];
  /** The run that took over the share after the node that began it left. */
  readonly heir?: ActorId;
  /** No other share may give to this one, because its node is about to merge it (escrow-merge.ts). */
  readonly isClosed?: true;
  /** What the share gave minus what it got, in moves that it no longer lists. Never zero on both sides. */
  readonly settled?: Rights;
  readonly merged?: Merged;
  /** The part of the amounts with which the share's counter was created, until it is opened (escrow-opening.ts). */
  readonly unopened?: Unopened;
  /** The share had the initial stock of its counter, and was opened. */
  readonly wasOpened?: true;
  /** The amounts that are excluded as duplicates. Set only where a row is read or checked (duplicate-shares.ts), and
   *  never stored. */
  readonly uncounted?: Uncounted;
}

export interface Unopened extends Amounts {
  /** False if the creator may open the counter alone. */
  readonly needsMajority: boolean;
}

/** The shares that were merged into a share: all of its counter whose names come after its own, up to `last`. */
export interface Merged {
  readonly last: Dot;
  /** The digest of their last counts, which keeps the record's revision unchanged (`countsDigest`). */
  readonly counts: number;
}

/** True if the share with this name was merged into the share `into`. */
export function isMergedInto(name: Dot, into: { readonly name: Dot | null; readonly merged?: Merged }): boolean {
  if (!into.name || !into.merged) return false;
  return compareDots(into.name, name) < 0 && compareDots(name, into.merged.last) <= 0;
}

/** What a share has given to other shares, minus what it has got from them. */
export function netGiven(moves: Iterable<Move>, settled: Rights = { down: 0n, up: 0n }): Rights {
  let { down, up } = settled;
  for (const { gave, got } of moves) [down, up] = [down + gave.down - got.down, up + gave.up - got.up];
  return { down, up };
}

/** The total that this share has given to another share, and the total that it has collected from that share. */
export interface Move {
  readonly with: Dot;
  readonly gave: Rights;
  readonly got: Rights;
}

/** How far a counter may go down and up. Whoever gives rights to go down also gives the same amount of the value. */
export interface Rights {
  readonly down: bigint;
  readonly up: bigint;
}

export interface Waiting extends Rights {
  /** The dot of the request, or of the last one of several requests; null means this dot itself. */
  readonly since: Dot | null;
  /** The version of the share that the request left; 0 if several requests gave these rights. */
  readonly version: number;
}

/** What a request adds to a share, or takes from it. */
export interface Amounts extends Rights {
  readonly value: bigint;
}

/** What requests added to a share, although it counts in another share. */
export interface Uncounted extends Amounts {
  /** The versions of the share that these requests left. */
  readonly versions: readonly number[];
  /** The names of the shares in which these requests count (escrow-debts.ts). */
  readonly countedIn: readonly Dot[];
}

/** The most waiting rights that one share tracks separately. Higher: more rights become free in the order of their
 *  requests. Lower: a smaller row. */
const WAITING_MAX = 8;

/** Returns the share with waiting rights. The request that writes this state of the share gives them. */
export function waitingFor(share: ShareContent, { down, up }: Rights): ShareContent {
  const rights = { down: down > 0n ? down : 0n, up: up > 0n ? up : 0n };
  if (rights.down + rights.up === 0n) return share;
  const waiting = share.waiting ?? [];
  if (waiting.length < WAITING_MAX)
    return { ...share, waiting: [...waiting, { since: null, version: share.version, ...rights }] };
  const last = waiting[WAITING_MAX - 1] ?? rights;
  const sum = { down: last.down + rights.down, up: last.up + rights.up };
  return { ...share, waiting: [...waiting.slice(0, WAITING_MAX - 1), { since: null, version: 0, ...sum }] };
}

/** Does the share need the stored form with `waiting` and `heir`? */
export function hasMore({ waiting, heir }: ShareContent): boolean {
  return waiting !== undefined || heir !== undefined;
}

/** Does the share need the stored form with the fields of merges? */
export function hasMergeFields({ isClosed, settled, merged }: ShareContent): boolean {
  return isClosed !== undefined || settled !== undefined || merged !== undefined;
}

const OPENED = 0;
const OPENS_ALONE = 1;
const NEEDS_MAJORITY = 2;

type OpeningFields = Pick<ShareContent, "unopened" | "wasOpened">;

/** Does the share need the stored form with the fields of its opening? */
export function hasOpeningFields({ unopened, wasOpened }: ShareContent): boolean {
  return unopened !== undefined || wasOpened !== undefined;
}

export function writeOpeningFields(out: Writer, { unopened }: OpeningFields): void {
  out.u8(unopened ? (unopened.needsMajority ? NEEDS_MAJORITY : OPENS_ALONE) : OPENED);
  if (unopened) writeAmounts(out, unopened);
}

export function readOpeningFields(input: Reader): OpeningFields {
  const state = input.u8();
  if (state > NEEDS_MAJORITY) throw new InputError("bad-encoding", "malformed share");
  if (state === OPENED) return { wasOpened: true };
  return { unopened: { ...readAmounts(input), needsMajority: state === NEEDS_MAJORITY } };
}

const MORE = 1;
const CLOSED = 2;
const SETTLED = 4;
const MERGED = 8;

/** Writes the fields of merges, and then the rest of the share. */
export function writeMergingShare(out: Writer, share: ShareContent): void {
  const { isClosed, settled, merged } = share;
  out.u8((hasMore(share) ? MORE : 0) | (isClosed ? CLOSED : 0) | (settled ? SETTLED : 0) | (merged ? MERGED : 0));
  if (settled) for (const amount of [settled.down, settled.up]) writeAmount(out, amount);
  if (merged) out.text(merged.last.actor).uint(merged.last.seq).uint(merged.counts);
  writeShare(out, share);
}

export function readMergingShare(input: Reader): ShareContent {
  const flags = input.u8();
  if (flags <= MORE || flags > MORE + CLOSED + SETTLED + MERGED)
    throw new InputError("bad-encoding", "malformed share");
  return {
    ...(flags & CLOSED && { isClosed: true }),
    ...(flags & SETTLED && { settled: readSettled(input) }),
    ...(flags & MERGED && { merged: readMerged(input) }),
    ...readShare(input, (flags & MORE) !== 0),
  };
}

function readSettled(input: Reader): Rights {
  const down = readAmount(input);
  const up = readAmount(input);
  if (down === null || up === null || (down === 0n && up === 0n))
    throw new InputError("bad-encoding", "malformed amount");
  return { down, up };
}

function readMerged(input: Reader): Merged {
  const last = { actor: parseActorId(input.text()), seq: input.uint() };
  if (last.seq < 1) throw new InputError("bad-encoding", "malformed share");
  return { last, counts: input.uint() };
}

export function writeShare(out: Writer, share: ShareContent): void {
  const { name, version, counted, value, down, up, moves } = share;
  out.uint(name?.seq ?? 0);
  if (name) out.text(name.actor);
  out.uint(version).uint(counted);
  for (const amount of [value, down, up]) writeAmount(out, amount);
  out.uint(moves.length);
  for (const { with: other, gave, got } of moves) {
    out.text(other.actor).uint(other.seq);
    out.bigUint(gave.down).bigUint(gave.up).bigUint(got.down).bigUint(got.up);
  }
  if (hasMore(share)) writeExtension(out, share);
}

function writeExtension(out: Writer, { waiting = [], heir }: ShareContent): void {
  out.text(heir ?? "").uint(waiting.length);
  for (const { since, version: at, ...rights } of waiting) {
    out.uint(since?.seq ?? 0);
    if (since) out.text(since.actor);
    out.uint(at).bigUint(rights.down).bigUint(rights.up);
  }
}

/** @param hasExtension true if the fields of `hasMore` follow. The content's tag says so. */
export function readShare(input: Reader, hasExtension: boolean): ShareContent {
  const seq = input.uint();
  const name = seq === 0 ? null : { actor: parseActorId(input.text()), seq };
  const version = input.uint();
  const counted = input.uint();
  const value = readAmount(input);
  const down = readAmount(input);
  const up = readAmount(input);
  if (counted > version || value === null) throw new InputError("bad-encoding", "malformed share");
  const moves: Move[] = [];
  for (let left = input.count(6); left > 0; left--) {
    const other = { actor: parseActorId(input.text()), seq: input.uint() };
    const last = moves.at(-1);
    if (other.seq < 1 || (last && compareDots(last.with, other) >= 0))
      throw new InputError("bad-encoding", "the moves of a share are not in order");
    const gave = readRights(input);
    const got = readRights(input);
    moves.push({ with: other, gave, got });
  }
  const share = { kind: "share" as const, name, version, counted, value, down, up, moves };
  if (!hasExtension) return share;
  const heir = input.text();
  const waiting = readWaiting(input, version);
  if (heir === "" && waiting.length === 0) throw new InputError("bad-encoding", "malformed share");
  return { ...share, ...(heir !== "" && { heir: parseActorId(heir) }), ...(waiting.length > 0 && { waiting }) };
}

function readWaiting(input: Reader, version: number): Waiting[] {
  const waiting = Array.from({ length: input.count(4) }, (): Waiting => {
    const seq = input.uint();
    const since = seq === 0 ? null : { actor: parseActorId(input.text()), seq };
    return { since, version: input.uint(), ...readRights(input) };
  });
  const isValid = ({ since, version: at, down, up }: Waiting, i: number): boolean =>
    at <= version && down + up > 0n && (since !== null || i === waiting.length - 1);
  if (waiting.length > WAITING_MAX || !waiting.every(isValid))
    throw new InputError("bad-encoding", "malformed rights of a share");
  return waiting;
}

/** Writes a sign byte (0 negative, 1 zero or positive, 2 null), then the magnitude. */
export function writeAmount(out: Writer, amount: bigint | null): void {
  if (amount === null) out.u8(2);
  else out.u8(amount < 0n ? 0 : 1).bigUint(amount < 0n ? -amount : amount);
}

export function readAmount(input: Reader): bigint | null {
  const sign = input.u8();
  if (sign === 2) return null;
  const size = input.bigUint();
  if (sign > 2 || (sign === 0 && size === 0n)) throw new InputError("bad-encoding", "malformed amount");
  return sign === 0 ? -size : size;
}

function readRights(input: Reader): Rights {
  return { down: input.bigUint(), up: input.bigUint() };
}

export function writeAmounts(out: Writer, { value, down, up }: Amounts): void {
  for (const amount of [value, down, up]) writeAmount(out, amount);
}

export function readAmounts(input: Reader): Amounts {
  const value = readAmount(input);
  const down = readAmount(input);
  const up = readAmount(input);
  if (value === null || down === null || up === null) throw new InputError("bad-encoding", "malformed amount");
  return { value, down, up };
}

/** A side on which a counter may have a bound. */
export type Side = keyof Rights;

export interface Bounded {
  readonly value: bigint;
  readonly min: bigint | null;
  readonly max: bigint | null;
}

/** How far the node that holds a share may go with it. */
export interface Held {
  readonly name: Dot;
  /** The id of its counter. No rights pass between counters that were created concurrently at one path. */
  readonly id: number | undefined;
  readonly run: ActorId;
  readonly node: NodeId;
  /** True if no share may give to this one. */
  readonly isClosed: boolean;
  readonly down: bigint | null;
  readonly up: bigint | null;
  /** The part of these amounts that waits until all owners have received the request that gave it. */
  readonly waiting: readonly GivenSince[];
  /** The part of these amounts that waits until the counter is opened, and the dot that stores the share. */
  readonly unopened?: Rights & { readonly dot: Dot };
  /** Set if the share belongs to a concurrent creation whose initial stock doesn't count. */
  readonly isOutranked?: true;
  /** Only for such a share: true if it has given or received rights. A duplicate of the first creation can receive them. */
  readonly hasTransfers?: boolean;
}

export interface GivenSince extends Rights {
  readonly since: Dot;
}
