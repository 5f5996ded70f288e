import { EVERYWHERE_NAME } from "../../src/core/metadata/homes.ts";
import { seededRng } from "../../src/kernel/rng.ts";
import { HOME, type HomeOutline, type HomePlan } from "./home-plan.ts";
import type { Fault } from "./plan.ts";
import { BUCKET, pick } from "./workload.ts";

// What a seed decides about moves of the clients' bucket. The customers' bucket stays where it is. A small seed with moves is
// cut down to what a move can meet, so that ten thousand of them fit into an evening: it is short, its nodes are mostly three, and
// they say little while nothing happens.

/** A second home, in the regions of the first, with more shards. */
export const WIDE = "wide";
/** The second generation of the first home. In a run that reshards, it takes the place of the second home. */
export const SUCCESSOR: string = `${HOME}_1`;

/** With the usual tick, heartbeats of Raft are half of a quiet cluster's events. */
export const CALM_RAFT = { tickMs: 400, electionTicks: 4 } as const;

export interface MovePlan {
  /** The bucket begins in the first of these homes, and moves among all of them. */
  readonly among: readonly string[];
  readonly wide: HomePlan | null;
  readonly hasTables: boolean;
}

export interface MoveOutline extends HomeOutline {
  readonly among: readonly string[];
  /** The trouble that each of these seeds has, whatever else it draws. */
  readonly strains: readonly Fault[];
  readonly hasTables: boolean;
  /** True: one kind of customers, whose bucket stays. Otherwise none. */
  readonly hasCustomers: boolean;
}

const ROUTES: readonly (readonly string[])[] = [
  [EVERYWHERE_NAME, HOME],
  [EVERYWHERE_NAME, HOME],
  [EVERYWHERE_NAME, HOME],
  [HOME, EVERYWHERE_NAME],
  [HOME, EVERYWHERE_NAME],
  [HOME, WIDE],
  [HOME, WIDE],
  [EVERYWHERE_NAME, HOME, WIDE],
];
const STRAINS: readonly (readonly Fault[])[] = [
  ["restart", "rollback"],
  ["crash", "rollback"],
  ["cut", "rollback"],
  ["crash", "cut"],
  ["restart", "cut"],
  ["cut"],
];

/** A mover's entries come late only if its shard has another holder, and if the coordinator is a third node. */
const FOR_LOST_MOVER = { nodes: 3, regions: 1, shards: 2, copies: 2, faults: ["lost-mover"], strains: [] } as const;

/** These can be aimed at a moment of a move, also while the same fault goes on elsewhere. */
export const AIMED = [
  "cut",
  "one-way",
  "reset",
  "crash",
  "crash-in-commit",
  "restart",
  "stall",
  "rollback",
  "fsync",
  "emptied-shard",
] as const;

/** Null for half of the seeds with a home, unless told. */
export function drawMoveOutline(
  seed: number,
  home: HomeOutline,
  hasMoves: boolean | "reshard" | undefined,
): MoveOutline | null {
  const rng = seededRng(seed + 0x30fe);
  const drawn = rng.below(2) === 0;
  if (!(hasMoves ?? drawn)) return null;
  const route = pick(ROUTES, rng);
  const ofShards = seededRng(seed + 0x5a2d);
  const [isDrawn, isDown] = [ofShards.below(2) === 0, ofShards.below(3) === 0];
  const reshards = hasMoves === "reshard" || (isDrawn && route[1] === WIDE);
  const among = reshards ? [HOME, SUCCESSOR] : route;
  const settings = (["copies", "quota"] as const).filter(() => rng.below(4) === 0);
  const outline: MoveOutline = {
    among,
    nodes: pick([3, 3, 3, 3, 3, 3, 3, 4], rng),
    regions: pick([1, 1, 2, 2, 3], rng),
    shards: among.includes(WIDE) ? 1 : pick([1, 1, 2], rng),
    faults: [...home.faults, ...settings],
    buckets: home.buckets.filter((bucket) => bucket !== BUCKET || among[0] === HOME),
    strains: pick(STRAINS, rng),
    hasTables: rng.below(4) === 0,
    hasCustomers: rng.below(8) === 0,
  };
  // The checkers let only the clients' bucket move, so a home that is resharded has no other.
  if (reshards) Object.assign(outline, { buckets: [BUCKET], shards: isDown ? 2 : 1 });
  const mayLoseMover = among.length === 2 && among[0] === EVERYWHERE_NAME && rng.below(3) === 0;
  if (mayLoseMover) return { ...outline, ...FOR_LOST_MOVER };
  return rng.below(5) === 0 ? { ...outline, strains: ["old-directory"] } : outline;
}

export function drawMoves({ among, hasTables }: MoveOutline, home: HomePlan): MovePlan {
  if (among.includes(SUCCESSOR)) return { among, hasTables, wide: { ...home, shards: home.shards === 1 ? 2 : 1 } };
  return { among, hasTables, wide: among.includes(WIDE) ? { ...home, buckets: [], shards: 2, together: null } : null };
}
