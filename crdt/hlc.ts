import { InputError } from "../src/kernel/assert.ts";
import type { Reader, Writer } from "../src/kernel/bytes.ts";

// Hybrid logical clocks. Their stamps order siblings for policies and history, and never decide a merge (I3).

/** A hybrid logical clock (Kulkarni et al. 2014): 48 bits of milliseconds, 16 bits of counter. It serves display,
 *  last-writer-wins and reading the past. It never says which write had seen which. */
export interface Hlc {
  readonly ms: number;
  readonly counter: number;
}

const MAX_MS = 2 ** 48 - 1;
const MAX_COUNTER = 2 ** 16 - 1;

export const HLC_ZERO: Hlc = { ms: 0, counter: 0 };

export function compareHlc(a: Hlc, b: Hlc): number {
  return a.ms - b.ms || a.counter - b.counter;
}

/** The clock for a local event: the wall-clock time if that is ahead of `last`, else the next value above `last`. A
 *  full counter goes to the next ms. */
export function tickHlc(last: Hlc, wallMs: number): Hlc {
  const ms = Math.min(MAX_MS, Math.max(0, Math.floor(wallMs)));
  if (ms > last.ms) return { ms, counter: 0 };
  if (last.counter < MAX_COUNTER) return { ms: last.ms, counter: last.counter + 1 };
  return { ms: last.ms + 1, counter: 0 };
}

/** The clock after a remote stamp was seen. A stamp that is more than `maxDriftMs` ahead of the wall clock doesn't move
 *  the local clock. */
export function observeHlc(last: Hlc, remote: Hlc, wallMs: number, maxDriftMs: number): Hlc {
  if (remote.ms > wallMs + maxDriftMs) return last;
  return compareHlc(remote, last) > 0 ? remote : last;
}

/** What is known of a write besides its effect. All dots of an entry share one stamp. */
export interface Stamp {
  readonly hlc: Hlc;
  /** The principal that wrote. */
  readonly author: string;
  readonly reason?: string;
  /** True if the clock of the writing node was off. Such a value loses under last-writer-wins against one whose clock
   *  was right. */
  readonly suspect: boolean;
  /** The incarnations of the record to which the write belongs, in ascending order (incarnation.ts). Absent in
   *  stamps that were stored below feature level 5. */
  readonly incarnations?: readonly number[];
  /** The lifetimes of the write's values, in ascending order, unless they follow from the rest (lifetime.ts). Stamps
   *  that were stored below feature level 6 have neither this field nor the next two. */
  readonly lifetimes?: readonly number[];
  /** The expiry that the writer gave or saw (wall ms): one for all lifetimes, or one for each of `lifetimes`. Absent if
   *  the values never expire. */
  readonly expiries?: readonly number[];
  /** Present if the writer had to leave expired values in the row: the time was certainly this or later (wall ms). */
  readonly sureMs?: number;
}

export function isHlc({ ms, counter }: Hlc): boolean {
  return ms <= MAX_MS && counter <= MAX_COUNTER;
}

const SUSPECT = 1;
const WITH_REASON = 2;
const WITH_INCARNATIONS = 4;
/** The stamp has the incarnations of the stamp before it in a row's table, as nearly all stamps of one record do. */
const SAME_INCARNATIONS = 8;
const WITH_LIFETIMES = 16;
const WITH_EXPIRIES = 32;
const WITH_SURE_TIME = 64;
/** The most incarnations in one stamp, and the most lifetimes. */
export const INCARNATIONS_MAX = 4;

export function sameIncarnations(a: Stamp, b: Stamp): boolean {
  return sameNumbers(a.incarnations, b.incarnations);
}

export function sameExpiries(a: Stamp, b: Stamp): boolean {
  return sameNumbers(a.lifetimes, b.lifetimes) && sameNumbers(a.expiries, b.expiries) && a.sureMs === b.sureMs;
}

function sameNumbers(a: readonly number[] | undefined, b: readonly number[] | undefined): boolean {
  return a === b || (a?.length === b?.length && a !== undefined && a.every((id, at) => id === b?.[at]));
}

/** @param previous the stamp before this one in a table */
export function writeStamp(out: Writer, stamp: Stamp, previous?: Stamp): void {
  const { hlc, suspect, reason, incarnations, lifetimes, expiries, sureMs } = stamp;
  const isSame = previous !== undefined && sameIncarnations(stamp, previous);
  const lives = incarnations === undefined ? 0 : isSame ? SAME_INCARNATIONS : WITH_INCARNATIONS;
  out.uint(hlc.ms).uint(hlc.counter);
  const timed = (lifetimes ? WITH_LIFETIMES : 0) | (expiries ? WITH_EXPIRIES : 0) | (sureMs ? WITH_SURE_TIME : 0);
  out.u8((suspect ? SUSPECT : 0) | (reason === undefined ? 0 : WITH_REASON) | lives | timed).text(stamp.author);
  if (reason !== undefined) out.text(reason);
  if (incarnations && !isSame) writeIds(out, incarnations);
  if (lifetimes) writeIds(out, lifetimes);
  if (lifetimes && expiries) out.uint(expiries.length);
  for (const ms of expiries ?? []) out.uint(Number.isFinite(ms) ? ms : 0);
  if (sureMs) out.uint(sureMs);
}

export function writeIds(out: Writer, ids: readonly number[]): void {
  out.uint(ids.length);
  for (const id of ids) out.uint(id);
}

/** @param previous the stamp before this one in a table */
export function readStamp(input: Reader, previous?: Stamp): Stamp {
  const hlc = { ms: input.uint(), counter: input.uint() };
  const flags = input.u8();
  if (!isHlc(hlc) || flags >= 2 * WITH_SURE_TIME) throw malformed();
  if (flags & SAME_INCARNATIONS && flags & WITH_INCARNATIONS) throw malformed();
  const author = input.text();
  const suspect = (flags & SUSPECT) !== 0;
  const stamp = (flags & WITH_REASON) === 0 ? { hlc, author, suspect } : { hlc, author, reason: input.text(), suspect };
  if (flags < WITH_INCARNATIONS) return stamp;
  const inRecord =
    flags & (SAME_INCARNATIONS | WITH_INCARNATIONS) ? readInRecord(input, stamp, flags, previous) : stamp;
  const lifetimes = flags & WITH_LIFETIMES ? readIds(input, INCARNATIONS_MAX) : undefined;
  const timed = withExpiries(inRecord, lifetimes, flags & WITH_EXPIRIES ? readExpiries(input, lifetimes) : undefined);
  if ((flags & WITH_SURE_TIME) === 0) return timed;
  const sureMs = input.uint();
  if (sureMs < 1 || sureMs > MAX_MS) throw malformed();
  return withSureTime(timed, sureMs);
}

function readInRecord(input: Reader, stamp: Stamp, flags: number, previous: Stamp | undefined): Stamp {
  const incarnations = flags & SAME_INCARNATIONS ? previous?.incarnations : readIds(input, INCARNATIONS_MAX);
  if (!incarnations) throw malformed();
  const whole = withIncarnations(stamp, incarnations);
  if (flags & WITH_INCARNATIONS && previous && sameIncarnations(whole, previous)) throw malformed();
  return whole;
}

/** Uses literals, because V8 makes a new hidden class for each `{ ...stamp, more }`. */
export function withIncarnations(stamp: Stamp, incarnations: readonly number[]): Stamp {
  const { hlc, author, reason, suspect, lifetimes, expiries, sureMs } = stamp;
  const inRecord =
    reason === undefined ? { hlc, author, suspect, incarnations } : { hlc, author, reason, suspect, incarnations };
  return withSureTime(withExpiries(inRecord, lifetimes, expiries), sureMs);
}

export function withSureTime(stamp: Stamp, sureMs: number | undefined): Stamp {
  return sureMs === undefined ? stamp : { ...stamp, sureMs };
}

/** Returns the stamp with these lifetimes and expiries in place of its own. */
export function withExpiries(stamp: Stamp, lifetimes: Stamp["lifetimes"], expiries: Stamp["expiries"]): Stamp {
  if (lifetimes === stamp.lifetimes && expiries === stamp.expiries) return stamp;
  const { hlc, author, reason, suspect, incarnations } = stamp;
  const timed: { -readonly [Field in keyof Stamp]: Stamp[Field] } = { hlc, author, suspect };
  if (reason !== undefined) timed.reason = reason;
  if (incarnations) timed.incarnations = incarnations;
  if (lifetimes) timed.lifetimes = lifetimes;
  if (expiries) timed.expiries = expiries;
  return withSureTime(timed, stamp.sureMs);
}

function readExpiries(input: Reader, lifetimes: Stamp["lifetimes"]): number[] {
  const length = lifetimes ? input.count(1) : 1;
  const times = Array.from({ length }, () => input.uint());
  const isShortest = length === 1 ? times[0] !== 0 : length === lifetimes?.length && new Set(times).size > 1;
  if (!isShortest || times.some((ms) => ms > MAX_MS)) throw malformed();
  return times.map((ms) => ms || Number.POSITIVE_INFINITY);
}

/** Reads 1 to `most` ids in ascending order. Throws InputError. */
export function readIds(input: Reader, most: number): number[] {
  const ids = Array.from({ length: input.count(1) }, () => input.uint());
  const isInOrder = ids.every((id, at) => at === 0 || id > (ids[at - 1] as number));
  if (ids.length === 0 || ids.length > most || !isInOrder) throw malformed();
  return ids;
}

/** Passes over an encoded stamp without decoding it. Returns false, in the middle of the stamp, if it depends on
 *  the time. */
export function skipStamp(input: Reader): boolean {
  input.uint();
  input.uint();
  const flags = input.u8();
  input.pass();
  if (flags & WITH_REASON) input.pass();
  if (flags & WITH_INCARNATIONS) for (let left = input.count(1); left > 0; left--) input.uint();
  if (flags & WITH_LIFETIMES) for (let left = input.count(1); left > 0; left--) input.uint();
  return flags < WITH_EXPIRIES;
}

function malformed(): InputError {
  return new InputError("bad-encoding", "malformed stamp");
}
