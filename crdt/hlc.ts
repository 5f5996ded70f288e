import { InputError } from "../src/core/kernel/assert.ts";
import type { Reader, Writer } from "../src/core/kernel/bytes.ts";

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
  /** The incarnations of the record to which the write belongs, in ascending order (incarnation.ts). From feature level
   *  5 on. */
  readonly incarnations?: readonly number[];
}

export function isHlc({ ms, counter }: Hlc): boolean {
  return ms <= MAX_MS && counter <= MAX_COUNTER;
}

const SUSPECT = 1;
const WITH_REASON = 2;
const WITH_INCARNATIONS = 4;
/** The stamp has the incarnations of the stamp before it in a row's table, as nearly all stamps of one record do. */
const SAME_INCARNATIONS = 8;
/** The most incarnations in one stamp. */
export const INCARNATIONS_MAX = 4;

export function sameIncarnations({ incarnations: a }: Stamp, { incarnations: b }: Stamp): boolean {
  return a === b || (a?.length === b?.length && a !== undefined && a.every((id, at) => id === b?.[at]));
}

/** @param previous the stamp before this one in a table */
export function writeStamp(out: Writer, stamp: Stamp, previous?: Stamp): void {
  const { hlc, suspect, reason, incarnations } = stamp;
  const isSame = previous !== undefined && sameIncarnations(stamp, previous);
  const lives = incarnations === undefined ? 0 : isSame ? SAME_INCARNATIONS : WITH_INCARNATIONS;
  out.uint(hlc.ms).uint(hlc.counter);
  out.u8((suspect ? SUSPECT : 0) | (reason === undefined ? 0 : WITH_REASON) | lives).text(stamp.author);
  if (reason !== undefined) out.text(reason);
  if (incarnations === undefined || isSame) return;
  out.uint(incarnations.length);
  for (const id of incarnations) out.uint(id);
}

/** @param previous the stamp before this one in a table */
export function readStamp(input: Reader, previous?: Stamp): Stamp {
  const hlc = { ms: input.uint(), counter: input.uint() };
  const flags = input.u8();
  if (!isHlc(hlc) || flags >= SAME_INCARNATIONS + WITH_INCARNATIONS) throw malformed();
  const author = input.text();
  const suspect = (flags & SUSPECT) !== 0;
  const stamp = (flags & WITH_REASON) === 0 ? { hlc, author, suspect } : { hlc, author, reason: input.text(), suspect };
  if (flags < WITH_INCARNATIONS) return stamp;
  const incarnations = flags & SAME_INCARNATIONS ? previous?.incarnations : readIncarnations(input);
  if (!incarnations) throw malformed();
  const whole = withIncarnations(stamp, incarnations);
  if (flags & WITH_INCARNATIONS && previous && sameIncarnations(whole, previous)) throw malformed();
  return whole;
}

/** Uses literals, because V8 makes a new hidden class for each `{ ...stamp, more }`. */
export function withIncarnations({ hlc, author, reason, suspect }: Stamp, incarnations: readonly number[]): Stamp {
  return reason === undefined ? { hlc, author, suspect, incarnations } : { hlc, author, reason, suspect, incarnations };
}

function readIncarnations(input: Reader): number[] {
  const ids = Array.from({ length: input.count(1) }, () => input.uint());
  const isInOrder = ids.every((id, at) => at === 0 || id > (ids[at - 1] as number));
  if (ids.length === 0 || ids.length > INCARNATIONS_MAX || !isInOrder) throw malformed();
  return ids;
}

/** Passes over an encoded stamp without decoding it. */
export function skipStamp(input: Reader): void {
  input.uint();
  input.uint();
  const flags = input.u8();
  input.pass();
  if (flags & WITH_REASON) input.pass();
  if (flags & WITH_INCARNATIONS) for (let left = input.count(1); left > 0; left--) input.uint();
}

function malformed(): InputError {
  return new InputError("bad-encoding", "malformed stamp");
}
