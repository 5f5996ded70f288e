import type { PlanOptions } from "./plan.ts";

// Few ordinary seeds lose a write, or draw two given faults together. A mix fixes some options of the plan, so that each of its seeds
// is about one kind of situation: `npm run -s sim -- --small --mix NAME --seeds A..B`.

export type Mix = Omit<PlanOptions, "seed" | "small" | "mix">;

export type MixName = "lost-disks" | "damaged-disks";

export const MIXES: Readonly<Record<MixName, Mix>> = {
  /** Nodes lose writes, and copy from peers that are behind or unreachable. */
  "lost-disks": {
    nodes: 3,
    pastRuns: 0,
    faults: ["rollback", "emptied", "away", "crash"],
    promises: ["values", "counts", "bounds", "changes", "carts", "transfers", "quorums", "undo"],
  },
  /** Stores go back, are damaged or fill up, under the tables, feeds and documents that are derived from them. */
  "damaged-disks": {
    nodes: 3,
    pastRuns: 0,
    faults: ["rollback", "damage", "emptied", "cut", "full-disk"],
    promises: ["values", "counts", "patches", "bounds", "changes", "documents"],
  },
};

export const MIX_NAMES: readonly MixName[] = Object.keys(MIXES) as MixName[];

/** Options that are given explicitly override those of the mix. */
export function withMix(options: PlanOptions): PlanOptions {
  return options.mix === undefined ? options : { ...MIXES[options.mix], ...options };
}
