import { type HomeSettings, shardsByNode } from "../../control/homes.ts";
import { type ControlState, sorted } from "../../control/state.ts";

/** The holders of each shard of a new home: in different zones where there are several, and as even as the nodes' weights ask for. */
export function firstHolders(state: ControlState, { regions, shards }: HomeSettings): string[][] {
  const counts = shardsByNode(state);
  const active = sorted(state.members).filter((member) => member.state === "active");
  return Array.from({ length: shards }, () =>
    regions.flatMap(({ region, copies }) => {
      const left = active.filter((member) => member.region === region);
      const chosen: typeof left = [];
      const inZone = (zone: string): number => chosen.filter((one) => one.zone === zone).length;
      const load = ({ id, weight }: (typeof left)[number]): number => ((counts.get(id) ?? 0) + 1) / weight;
      while (copies === "all" || chosen.length < copies) {
        const next = left.sort((a, b) => inZone(a.zone) - inZone(b.zone) || load(a) - load(b)).shift();
        if (!next) break;
        chosen.push(next);
        counts.set(next.id, (counts.get(next.id) ?? 0) + 1);
      }
      return chosen.map(({ id }) => id);
    }),
  );
}
