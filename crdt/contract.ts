import type { ActorId } from "../src/kernel/ids.ts";
import type { Content } from "./content.ts";
import type { Dot } from "./dot.ts";
import type { Cell } from "./row.ts";
import type { SlotType } from "./type-names.ts";

// The contract of a CRDT type. One dot-based merge serves all types, so convergence has to be proved only once.

/** The interface of a CRDT type. All types merge in the same way, by adding and removing dots (partition.ts). A type
 *  says only which dots an operation adds and removes, and what the live cells of a slot mean. Each type must pass
 *  `contract.test-kit.ts`. */
export interface CrdtType<Op, Shown> {
  readonly name: SlotType;
  /** Plans the effect of an operation on one slot. The plan removes only cells that `slot` contains. */
  plan(op: Op, slot: SlotView): Plan;
  /** Computes the value of one slot from its live cells alone. `cells` is never empty. */
  show(cells: readonly Cell[]): Shown;
}

/** The state of a slot before a write. */
export interface SlotView {
  readonly path: readonly string[];
  /** The live cells that the writer saw: all of them for a blind write, else those that its context names. */
  readonly seen: readonly SeenCell[];
  /** All live cells of the slot on this node. */
  readonly live: readonly SeenCell[];
  readonly actor: ActorId;
}

/** A live cell, or a new one from an earlier operation of the same request. A new cell has no dot yet. */
export interface SeenCell {
  readonly dot: Dot | null;
  readonly content: Content;
}

export interface Plan {
  readonly adds: readonly Content[];
  readonly removes: readonly SeenCell[];
}
