import { seededRng } from "../../src/kernel/rng.ts";
import type { NodeSpec } from "./cluster.ts";
import { PROMISED } from "./customer.ts";
import type { PromiseName } from "./customers.ts";
import { BUCKET, pick } from "./workload.ts";

// What a seed decides about its home. Homes have a chance of their own, so a seed without a home draws nothing for them.
// All customers and all faults stay on with a home. Homes are made before the first write, and keep their regions. Half of these
// runs have moves (move-plan.ts). SQL is not judged for whole batches there, nor readers of changes for a
// holder that is behind.

export const HOME = "home";
/** The most that a home takes as a number for one region. */
const COPIES_MAX = 9;

/** Trouble that only a cluster with a home can have. Only a mix has `absent-holder`, because it makes a run twice as long, and only seeds with
 *  moves draw the last four. */
export const HOME_FAULTS = [
  "holders",
  "emptied-shard",
  "absent-holder",
  "copies",
  "quota",
  "lost-mover",
  "old-directory",
] as const;

/** As `PUT /cluster/homes/{name}` takes them. */
export interface HomePlan {
  readonly buckets: readonly string[];
  readonly regions: Readonly<Record<string, number | "all">>;
  readonly shards: number;
  readonly outside: "send-on" | "refuse";
  readonly together: string | null;
}

/** What must be known before the nodes and the faults are drawn. */
export interface HomeOutline {
  readonly nodes: number;
  readonly regions: number;
  /** Drawn later if absent. */
  readonly shards?: number;
  /** In each region of the home; drawn later if absent. */
  readonly copies?: number;
  readonly faults: readonly (typeof HOME_FAULTS)[number][];
  readonly buckets: readonly string[];
}

/** Null for half of the seeds, unless told. Holders can change only where a home's regions have nodes to spare, so these clusters are
 *  a little larger, and have fewer regions. */
export function drawOutline(seed: number, hasHome: boolean | undefined): HomeOutline | null {
  const rng = seededRng(seed + 0x40e5);
  const drawn = rng.below(2) === 0;
  if (!(hasHome ?? drawn)) return null;
  return {
    nodes: pick([3, 3, 3, 4, 4, 4, 4, 5], rng),
    regions: pick([1, 2, 2, 3], rng),
    faults: (["holders", "emptied-shard"] as const).filter((fault) => rng.below(6) < (fault === "holders" ? 4 : 1)),
    buckets: rng.below(5) === 0 ? [BUCKET] : [BUCKET, PROMISED],
  };
}

export function drawHome(
  seed: number,
  { buckets, shards: wanted, copies }: HomeOutline,
  nodes: readonly NodeSpec[],
  promises: readonly PromiseName[],
): HomePlan {
  const rng = seededRng(seed + 0x5a4d);
  const all = [...new Set(nodes.map(({ region }) => region))];
  // The first region has the most nodes.
  const inside = all.filter((_, i) => i === 0 || rng.below(3) > 0);
  const copiesIn = (region: string): number | "all" => {
    const count = nodes.filter((node) => node.region === region).length;
    return rng.below(4) === 0 ? "all" : Math.min(COPIES_MAX, Math.max(1, count - pick([0, 1, 1, 1, 2], rng)));
  };
  const regions = Object.fromEntries(inside.map((region) => [region, copies ?? copiesIn(region)]));
  const [shards, isRefused, isTogether] = [pick([1, 1, 2, 2, 4], rng), rng.below(4) === 0, rng.below(4) === 0];
  // The accounts of atomic transfers are alike up to this character.
  const together = isTogether || promises.includes("transfers") ? "-" : null;
  return { buckets, regions, shards: wanted ?? shards, outside: isRefused ? "refuse" : "send-on", together };
}
