import type { Dot } from "../dot.ts";
import type { Cell, Row } from "../row.ts";
import type { Phases } from "./phases.ts";
import type { SureTimes, TtlOptions } from "./ttl-options.ts";

// What a write does with the expired values of its record. It removes them only if no node can have extended their TTL
// (I15). Otherwise they wait in the row, hidden.

/** A record starts a new lifetime each time it is written after it expired. This many expired lifetimes may wait for
 *  removal, with this many bytes besides the first. Higher: a row grows larger while a node is unreachable. Lower: a
 *  TTL extension at a node that received only a later lifetime is lost sooner. A node behind a network partition knows
 *  only the first lifetime. */
export const WAITING_LIFETIMES_MAX = 16;
export const WAITING_BYTES_MAX: number = 2 ** 18;
/** This many more lifetimes wait, with as many bytes, if an owner may have received them before it went silent, and so
 *  extended them. */
export const RECEIVED_LIFETIMES_MAX = 48;

/** A record can't be created again: no more expired lifetimes fit in its row, and an owner may still extend each of
 *  them. */
export class TooManyLives extends Error {
  override name = "TooManyLives";
}

export interface Expired {
  /** Expired values that this write removes. */
  readonly gone: readonly Dot[];
  /** Expired values that stay in the row, hidden. */
  readonly waiting: readonly Dot[];
  readonly sureMs: number;
  /** True if more lifetimes must stay than the limits allow. */
  readonly isFull: boolean;
}

export const NOTHING_EXPIRED: Expired = { gone: [], waiting: [], sureMs: 0, isFull: false };

/** Decides which expired values this write removes, and which must stay. */
export function classifyExpired({ values, untilMs }: Phases, visible: Row, { nowMs, sure }: TtlOptions): Expired {
  if (visible === values) return NOTHING_EXPIRED;
  const expired = [...values.cells].filter(([key]) => !visible.cells.has(key)).map(([, cell]) => cell);
  if (expired.length === 0) return NOTHING_EXPIRED;
  const { nowMs: sureMs, removableMs, owners = [] }: SureTimes = sure?.() ?? { nowMs, removableMs: nowMs };
  const gone: Dot[] = [];
  const waiting: Dot[] = [];
  const ends = [...new Set(expired.map(({ dot }) => untilMs(dot)))]
    .filter((ms) => ms > removableMs)
    .sort((a, b) => a - b);
  const received = new Budget(RECEIVED_LIFETIMES_MAX);
  const others = new Budget(WAITING_LIFETIMES_MAX - 1);
  let isFull = false;
  let lastEndMs = Number.NEGATIVE_INFINITY;
  for (const endMs of ends) {
    const cells = expired.filter(({ dot }) => untilMs(dot) === endMs);
    const size = cells.reduce((sum, cell) => sum + roughSize(cell), 0);
    // Operations replace cells, so a lifetime may be older than its stamps. It may have begun as soon as the previous
    // lifetime expired.
    const beganMs = cells.reduce((first, { stamp }) => Math.min(first, stamp.hlc.ms), lastEndMs);
    lastEndMs = endMs;
    const mayHave = owners.filter(({ heardMs, reachedMs }) => heardMs < endMs && beganMs <= reachedMs);
    const fits = waiting.length === 0 || (mayHave.length > 0 && received.take(size)) || others.take(size);
    // An owner that no node reaches may stay down for a day, and keys such as locks must be created again meanwhile.
    const mustStay = !fits && mayHave.some(({ isReachedByOthers }) => isReachedByOthers);
    isFull ||= mustStay;
    for (const { dot } of cells) (fits || mustStay ? waiting : gone).push(dot);
  }
  for (const { dot } of expired) if (untilMs(dot) <= removableMs) gone.push(dot);
  return { gone, waiting, sureMs, isFull };
}

/** The budget for the expired lifetimes that wait after the first one. */
class Budget {
  readonly #lifetimesMax: number;
  #lifetimes = 0;
  #bytes = 0;

  constructor(lifetimesMax: number) {
    this.#lifetimesMax = lifetimesMax;
  }

  take(bytes: number): boolean {
    if (this.#lifetimes >= this.#lifetimesMax || this.#bytes + bytes > WAITING_BYTES_MAX) return false;
    this.#lifetimes += 1;
    this.#bytes += bytes;
    return true;
  }
}

function roughSize({ content }: Cell): number {
  if (content.kind === "register") return 64 + content.bytes.length;
  return content.kind === "element" ? 64 + content.element.length : 128;
}
