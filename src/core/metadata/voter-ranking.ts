import { compareText } from "../../kernel/bytes.ts";
import type { NewMember } from "./schemas.ts";

// Ranks candidates for voters by failure domain, so that the loss of one region or zone costs few votes.

type Placed = Readonly<Pick<NewMember, "id" | "region" | "zone" | "weight">>;

/** Sorts members, the best next voter first: first by the fewest of these voters in the region, then in the zone, then by the
 *  highest weight. */
export function rankedBySpread<M extends Placed>(members: readonly M[], voters: readonly Placed[]): M[] {
  const inRegion = ({ region }: Placed): number => voters.filter((voter) => voter.region === region).length;
  const inZone = ({ region, zone }: Placed): number =>
    voters.filter((voter) => voter.region === region && voter.zone === zone).length;
  return [...members].sort(
    (a, b) => inRegion(a) - inRegion(b) || inZone(a) - inZone(b) || b.weight - a.weight || compareText(a.id, b.id),
  );
}
