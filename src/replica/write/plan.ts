import type { Entry, Lifetime } from "../../../crdt/index.ts";

// What a client's write adds and removes, before it has dots and a stamp.

type Changes = Pick<Entry, "adds" | "removes">;

export interface Plan extends Changes {
  /** The changes that need a second entry, right after the first (`planRecord`). */
  readonly apart?: Changes;
  readonly lifetimes?: readonly Lifetime[];
  readonly sureMs?: number | undefined;
  /** Set for a unique key, whose values always name their incarnations. */
  readonly incarnations?: readonly number[];
}
