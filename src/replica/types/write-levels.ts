import type { Amount, Level } from "../../kernel/consistency-levels.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import type { Owner } from "./replica-set.ts";

// Evaluates a consistency level: do the owners that have a write make up the quorum that it asks for?

export { type Level, levelName, levelOf } from "../../kernel/consistency-levels.ts";

export interface Placed {
  readonly owners: readonly Pick<Owner, "id" | "region">[];
  /** The region of the node that got the request. */
  readonly region: Region;
}

export function isMet(level: Level, { owners, region }: Placed, has: (node: NodeId) => boolean): boolean {
  const isEnough = (amount: Amount, group: Placed["owners"]): boolean =>
    group.filter(({ id }) => has(id)).length >= countOf(amount, group.length);
  const inRegion = (name: string): Placed["owners"] => owners.filter((owner) => owner.region === name);
  switch (level.among) {
    case "owners":
      return isEnough(level.amount, owners);
    case "region":
      return isEnough(level.amount, inRegion(region));
    case "each-region":
      return owners.every((owner) => isEnough("majority", inRegion(owner.region)));
    case "regions": {
      const reached = new Set<string>(owners.filter(({ id }) => has(id)).map((owner) => owner.region));
      const { regions } = level;
      return typeof regions === "number" ? reached.size >= regions : regions.every((name) => reached.has(name));
    }
  }
}

function countOf(amount: Amount, all: number): number {
  if (amount === "majority") return Math.floor(all / 2) + 1;
  return amount === "all" ? all : amount;
}
