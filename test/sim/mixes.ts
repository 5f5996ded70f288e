import type { PlanOptions } from "./plan.ts";

// Few ordinary seeds lose a write, or draw two given faults together. A mix fixes some options of the plan, so that each of its seeds
// is about one kind of situation: `npm run -s sim -- --small --mix NAME --seeds A..B`.

export type Mix = Omit<PlanOptions, "seed" | "small" | "mix">;

export type MixName =
  | "lost-disks"
  | "damaged-disks"
  | "aimed-at-snapshots"
  | "aimed-at-starts"
  | "aimed-at-tables"
  | "aimed-at-holders"
  | "followers"
  | "absent-holders"
  | "upgrades";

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
  /** Nodes that were emptied or unreachable copy partitions, and the copy is interrupted. */
  "aimed-at-snapshots": {
    nodes: 3,
    homes: false,
    pastRuns: 0,
    faults: [
      "emptied",
      "away",
      "crash",
      "cut",
      "rollback",
      "at-leaves-installed",
      "at-first-partition-installed",
      "at-partition-installed",
    ],
    promises: ["values", "transfers", "changes", "quorums"],
  },
  /** A second fault comes while a node rejoins the Raft group, or when it begins to serve. */
  "aimed-at-starts": {
    nodes: 3,
    moves: false,
    pastRuns: 0,
    faults: ["emptied", "crash", "cut", "rollback", "at-raft-snapshot-installed", "at-ready"],
    promises: ["values", "counts", "bounds", "quorums"],
  },
  /** A store goes back, or a process ends, just after a table has got new rows. */
  "aimed-at-tables": {
    nodes: 3,
    moves: false,
    pastRuns: 0,
    faults: ["rollback", "crash", "cut", "at-table-written"],
    promises: ["transfers", "changes", "carts"],
  },
  /** A node that becomes a holder, or a holder from which it copies, fails. */
  "aimed-at-holders": {
    nodes: 4,
    regions: 1,
    homes: true,
    copies: 2,
    moves: false,
    pastRuns: 0,
    faults: ["holders", "crash", "cut", "rollback", "emptied-shard", "at-holder-joining", "at-holder-joined"],
    promises: ["values", "transfers", "quorums"],
  },
  /** A session uses a follower and members in turn. */
  followers: { moreFaults: ["cut"], promises: ["followers", "quorums"] },
  /** One of three holders is replaced while another one is unreachable. */
  "absent-holders": { nodes: 4, regions: 1, homes: true, copies: 3, moves: false, moreFaults: ["absent-holder"] },
  /** A rolling upgrade from the previous feature level. It takes about half of the busy time. */
  upgrades: { busyMs: 27_000, moreFaults: ["upgrade"] },
};

export const MIX_NAMES: readonly MixName[] = Object.keys(MIXES) as MixName[];

/** Of so many ordinary small seeds, one runs each of these mixes. The key is the seed's remainder. */
const DRAWN_EACH = 29;
const DRAWN: Readonly<Record<number, MixName>> = { 12: "followers", 17: "absent-holders", 22: "upgrades" };

/** Options that are given explicitly override those of the mix. */
export function withMix(options: PlanOptions): PlanOptions {
  const mix = options.mix ?? drawMix(options);
  return mix === undefined ? options : { ...MIXES[mix], ...options, mix };
}

/** A run whose options shape its plan draws no mix, which could contradict them. */
function drawMix({ seed, small, untilMs: _, ...shaping }: PlanOptions): MixName | undefined {
  return small && Object.keys(shaping).length === 0 ? DRAWN[seed % DRAWN_EACH] : undefined;
}
