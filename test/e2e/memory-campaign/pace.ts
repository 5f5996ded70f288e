// How fast a client sends and reads.

import type { Writable } from "node:stream";
import { KIB, sizeOf, type Value } from "./values.ts";

export const PACES = ["fast", "slow", "stalled"] as const;
export type Pace = (typeof PACES)[number];

const SLOW = { bytes: 16 * KIB, everyMs: 250 };

/** A client that keeps up must get some byte within this time. It is long, because it is there for what hangs. */
export const SILENCE_MS = 120_000;

/** A stalled client sends all but the last byte, so that the node holds as much as possible. */
export function writeAt(pace: Pace, stream: Writable, value: Value, onSent: () => void = () => {}): void {
  const bytes = sizeOf(value);
  const writeFrom = (start: number): void => {
    if (stream.destroyed) return;
    const end = { fast: bytes, slow: Math.min(bytes, start + SLOW.bytes), stalled: Math.max(0, bytes - 1) }[pace];
    const pieces = between(value, start, end);
    // Many tiny writes cost more than one copy.
    const areTiny = pieces.length > 1 && end - start < 4 * KIB * pieces.length;
    for (const piece of areTiny ? [Buffer.concat(pieces)] : pieces) stream.write(piece);
    if (end === bytes) onSent();
    else if (pace === "slow") setTimeout(writeFrom, SLOW.everyMs, end);
  };
  writeFrom(0);
}

function between(value: Value, start: number, end: number): Buffer[] {
  let offset = 0;
  return value.flatMap((piece) => {
    const [from, to] = [Math.max(0, start - offset), Math.min(piece.length, end - offset)];
    offset += piece.length;
    return from < to ? piece.subarray(from, to) : [];
  });
}

/** To be called after a client has read some bytes. A stalled client never reads again. */
export function restAfter(bytes: number, pace: Pace, stream: { pause(): void; resume(): void }): void {
  if (pace !== "fast") stream.pause();
  if (pace === "slow") setTimeout(() => stream.resume(), (SLOW.everyMs * bytes) / SLOW.bytes).unref();
}
