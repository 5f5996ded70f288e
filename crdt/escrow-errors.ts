import { InputError } from "../src/core/kernel/assert.ts";
import type { Bounded, Held, Side } from "./escrow-share.ts";

// The errors of counters with bounds. They are classes of their own, so that a caller can fetch escrow or wait, and try again.

/** The write is valid, but the shares in which it may count don't hold what it takes. */
export class OutOfBounds extends InputError {
  override name = "OutOfBounds";
  readonly path: readonly string[];
  readonly side: Side;
  /** The amount that these shares lack. */
  readonly lacking: bigint;
  readonly counter: Bounded;
  readonly held: readonly Held[];
  constructor({ path, side, lacking, counter, held }: Omit<OutOfBounds, keyof InputError>, where = "") {
    const bound = side === "down" ? `below ${counter.min}` : `above ${counter.max}`;
    super("out-of-bounds", `the counter is at ${counter.value}, and must not go ${bound}${where}`);
    this.path = path;
    this.side = side;
    this.lacking = lacking;
    this.counter = counter;
    this.held = held;
  }
}

/** A write that expects bounds must not create a counter without bounds. The bounds may not have arrived on this node yet. */
export class NoBounds extends InputError {
  override name = "NoBounds";
  constructor(path: readonly string[]) {
    const which = path.length === 0 ? "this counter" : `the counter in field ${JSON.stringify(path.join("/"))}`;
    super(
      "no-bounds",
      `this node knows no bounds of ${which}: nobody has begun it with \`bound\`, or that hasn't arrived here yet. Nothing was changed`,
    );
  }
}

/** The write creates a counter with bounds where one exists. The error has the slug of a type clash, because released clients expect that. */
export class HasBounds extends InputError {
  override name = "HasBounds";
  readonly counter: Bounded;
  constructor(counter: Bounded) {
    super("wrong-type", "the counter has bounds already: increment or decrement it, or delete it first");
    this.counter = counter;
  }
}
