import { InputError } from "../src/kernel/assert.ts";
import type { Reader, Writer } from "../src/kernel/bytes.ts";
import { compareText } from "../src/kernel/bytes.ts";
import type { ActorId, Branded } from "../src/kernel/ids.ts";
import { parseActorId } from "../src/kernel/ids.ts";

// Dots, the unique ids of values (I2), and the run-length encoding of sets of them.

/** An actor and a sequence number, counted from 1 in each partition. A dot names the same value for ever (I2). */
export interface Dot {
  readonly actor: ActorId;
  readonly seq: number;
}

/** A dot as a map key, and as users see it: `node@start.random:seq`. */
export type DotKey = Branded<string, "DotKey">;

export function dotKey(dot: Dot): DotKey {
  return `${dot.actor}:${dot.seq}` as DotKey;
}

export function parseDotKey(text: string): Dot {
  const colon = text.lastIndexOf(":");
  const seq = Number(text.slice(colon + 1));
  if (colon < 0 || !Number.isSafeInteger(seq) || seq < 1 || String(seq) !== text.slice(colon + 1))
    throw new InputError("bad-dot", "a dot looks like node@start.random:7");
  return { actor: parseActorId(text.slice(0, colon)), seq };
}

/** The dot of a key that `dotKey` made. Unlike `parseDotKey`, this checks nothing. */
export function dotOfKey(key: DotKey): Dot {
  const colon = key.lastIndexOf(":");
  return { actor: key.slice(0, colon) as ActorId, seq: Number(key.slice(colon + 1)) };
}

export function compareDots(a: Dot, b: Dot): number {
  return compareText(a.actor, b.actor) || a.seq - b.seq;
}

/** Writes dots as ranges of consecutive numbers for each actor. The result doesn't depend on the order of the dots. */
export function writeDots(out: Writer, dots: readonly Dot[]): void {
  if (dots.length === 1) {
    // Fast path: most writes list one dot.
    const { actor, seq } = dots[0] as Dot;
    out.uint(1).text(actor).uint(1).uint(seq).uint(1);
    return;
  }
  const parts = rangesOf(inOrder(dots));
  out.uint(parts.length);
  for (const part of parts) writeRanges(out, part);
}

/** Dots of one actor as ranges of consecutive numbers: first, length, first, length … No range touches the next one. */
export interface DotRanges {
  readonly actor: ActorId;
  readonly ranges: readonly number[];
}

/** Adds a range that doesn't begin before the last one. */
function addRange(ranges: number[], first: number, length: number): void {
  const last = ranges.length - 2;
  const end = last < 0 ? 0 : (ranges[last] as number) + (ranges[last + 1] as number);
  if (last >= 0 && first === end) ranges[last + 1] = (ranges[last + 1] as number) + length;
  else if (first > end) ranges.push(first, length);
}

function writeRanges(out: Writer, { actor, ranges }: DotRanges): void {
  out.text(actor).uint(ranges.length / 2);
  let above = 0; // each range starts at least two above the end of the one before it: else they were one range
  for (let i = 0; i < ranges.length; i += 2) {
    const first = ranges[i] as number;
    const length = ranges[i + 1] as number;
    out.uint(first - above).uint(length);
    above = first + length;
  }
}

/** The ranges of dots that are in order. */
export function rangesOf(dots: readonly Dot[]): DotRanges[] {
  const result: { actor: ActorId; ranges: number[] }[] = [];
  for (const { actor, seq } of dots) {
    let last = result.at(-1);
    if (last?.actor !== actor) {
      last = { actor, ranges: [] };
      result.push(last);
    }
    addRange(last.ranges, seq, 1);
  }
  return result;
}

/** Writes what `writeDots` writes for the dots of all these ranges, which come in order. */
export function writeJoined(out: Writer, parts: readonly DotRanges[]): void {
  const joined: { actor: ActorId; ranges: number[] }[] = [];
  for (const { actor, ranges } of parts) {
    const last = joined.at(-1);
    if (last?.actor !== actor) joined.push({ actor, ranges: [...ranges] });
    else for (let i = 0; i < ranges.length; i += 2) addRange(last.ranges, ranges[i] as number, ranges[i + 1] as number);
  }
  out.uint(joined.length);
  for (const part of joined) writeRanges(out, part);
}

/** Sorts only if needed. Most lists are already in order, and sorting would be the most expensive step. */
function inOrder(dots: readonly Dot[]): readonly Dot[] {
  for (let i = 1; i < dots.length; i++)
    if (compareDots(dots[i - 1] as Dot, dots[i] as Dot) > 0) return [...dots].sort(compareDots);
  return dots;
}

/** The most dots in one list. A row of 4 MiB holds fewer. */
export const MAX_DOTS = 1_000_000;

/** Reads a list of dots. A few bytes can name many dots, so lists from a peer are read with a limit `maxDots` that
 *  senders keep. */
export function readDots(input: Reader, maxDots: number = MAX_DOTS): Dot[] {
  const dots: Dot[] = [];
  let previousActor = "";
  for (let actors = input.count(4); actors > 0; actors--) {
    const actor = parseActorId(input.text());
    if (compareText(previousActor, actor) >= 0) throw new InputError("bad-encoding", "actors of dots are not in order");
    previousActor = actor;
    const ranges = input.count(2);
    if (ranges === 0) throw new InputError("bad-encoding", "an actor without dots");
    let above = 0;
    for (let i = 0; i < ranges; i++) {
      const first = above + input.uint();
      const length = input.uint();
      const touches = i > 0 && first === above;
      if (first < 1 || length < 1 || touches || dots.length + length > maxDots || !Number.isSafeInteger(first + length))
        throw new InputError("bad-encoding", "malformed run of dots");
      for (let seq = first; seq < first + length; seq++) dots.push({ actor, seq });
      above = first + length;
    }
  }
  return dots;
}

/** Each dot once, in order. */
export function distinctDots(dots: Dot[]): Dot[] {
  if (dots.length < 2) return dots;
  return [...new Map(dots.map((dot) => [dotKey(dot), dot])).values()].sort(compareDots);
}

export function withoutDots(dots: readonly Dot[], unwanted: readonly Dot[]): readonly Dot[] {
  if (unwanted.length === 0) return dots;
  const keys = new Set(unwanted.map(dotKey));
  return dots.filter((dot) => !keys.has(dotKey(dot)));
}
