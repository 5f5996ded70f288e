import type { Timers } from "../env/env.ts";

// Takes memory back from clients that don't read, but only while others need it. Time is counted in ticks of a timer, so a client isn't
// blamed for the time in which this process was busy.

const TICK_MS = 250;
/** A client has this many ticks to take what waits for it, and one more for each `BYTES_PER_TICK`. Higher: stalled clients hold up the
 *  others longer. Lower: clients on slow links lose their connection sooner when memory is short. */
const TICKS = 6;
const BYTES_PER_TICK = 2 ** 17;

interface Wait {
  readonly bytes: number;
  readonly drop: () => void;
  ticksLeft: number;
}

export class StallWatch {
  /** Called after each tick. */
  onTick: () => void = () => {};
  readonly #timers: Timers;
  readonly #isShort: () => boolean;
  readonly #waits = new Set<Wait>();
  #ticksLeft = 0;

  /** @param isShort true while too little memory is free */
  constructor(timers: Timers, isShort: () => boolean) {
    this.#timers = timers;
    this.#isShort = isShort;
  }

  /** Notes that bytes wait for a client, until the returned function is called.
   *  @param drop ends the client's stream or connection, and releases its memory */
  watch(bytes: number, drop: () => void): () => void {
    const wait = { bytes, drop, ticksLeft: TICKS + Math.floor(bytes / BYTES_PER_TICK) };
    this.#waits.add(wait);
    return () => void this.#waits.delete(wait);
  }

  /** To be called when work waits for memory or is refused. Looks for stalled clients until the present ones have had their time. */
  noteShortage(): void {
    if (this.#ticksLeft === 0) this.#timers.after(TICK_MS, () => this.#tick());
    this.#ticksLeft = Number.POSITIVE_INFINITY;
  }

  #tick(): void {
    const waits = [...this.#waits];
    if (this.#ticksLeft === Number.POSITIVE_INFINITY)
      this.#ticksLeft = waits.reduce((most, { ticksLeft }) => Math.max(most, ticksLeft), 1);
    this.#ticksLeft = waits.length === 0 ? 0 : this.#ticksLeft - 1;
    if (this.#ticksLeft > 0) this.#timers.after(TICK_MS, () => this.#tick());
    for (const wait of waits) wait.ticksLeft -= 1;
    for (const wait of waits.filter(({ ticksLeft }) => ticksLeft <= 0).sort((a, b) => b.bytes - a.bytes))
      if (this.#isShort() && this.#waits.delete(wait)) wait.drop();
    this.onTick();
  }
}
