import type { Dot } from "./dot.ts";

// Ids of values. A dot names a value in one replica only: a move writes the value again under a new dot. An id stays
// the same through moves and restores, and an offline device can choose one before any node has the value. So a removal
// can name its values by id.

/** An integer below 2^53. It has to be unique only among the values at one place of one record. */
export type ValueId = number;

/** The ids from `first` to `last`, inclusive. A device gives its edits consecutive ids. */
export type IdRange = readonly [first: ValueId, last: ValueId];

export function idOfDot({ actor, seq }: Dot): ValueId {
  return idOfText(`${actor}:${seq}`);
}

/** A hash that guards against accidental collisions only. Whoever could craft a collision may write at that place
 *  anyway. */
export function idOfText(text: string): ValueId {
  return hash(text.length, (at) => text.charCodeAt(at));
}

export function idOfBytes(bytes: Uint8Array): ValueId {
  return hash(bytes.length, (at) => bytes[at] as number);
}

const HIGH_VALUES = 2 ** 21;

function hash(length: number, unitAt: (at: number) => number): ValueId {
  let low = 0x243f6a88;
  let high = 0x13198a2e;
  // Two more rounds spread the last unit over both halves.
  for (let at = 0; at < length + 2; at++) {
    low = Math.imul(low ^ (at < length ? unitAt(at) : length), 0x85ebca6b);
    high = Math.imul(high ^ low ^ (low >>> 15), 0xc2b2ae35);
    high ^= high >>> 16;
    low = (low + high) | 0;
  }
  return ((high >>> 0) % HIGH_VALUES) * 2 ** 32 + (low >>> 0);
}

/** Returns a test for membership in these ranges. */
export function memberOf(ranges: readonly IdRange[]): (id: ValueId) => boolean {
  const single = new Set(ranges.flatMap(([first, last]) => (first === last ? first : [])));
  const wide = ranges.filter(([first, last]) => first !== last);
  return (id) => single.has(id) || wide.some(([first, last]) => first <= id && id <= last);
}
