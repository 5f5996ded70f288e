import { nameOfHome } from "../../../core/metadata/generations.ts";
import { type Home, homeOf } from "../../../core/metadata/homes.ts";
import type { Member } from "../../../core/metadata/schemas.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { compareText, utf8 } from "../../../kernel/bytes.ts";
import { fnv1a } from "../../../kernel/hashing.ts";
import type { KeptTable } from "../backend.ts";

// Pure: the placement of materialized tables, which says which nodes store the tables of a home.

type Candidate = Pick<Member, "id" | "region" | "zone" | "state" | "joinedAtMs">;
type Held = Pick<Home, "home" | "regions" | "holders">;

/** The table replicas of a home, sorted: two nodes in each of its regions. Nodes that hold some of its shards rank first, then the nodes
 *  that have been members for longest. So new nodes, however many, never replace both table replicas. */
export function tableOwnersOf(
  members: ReadonlyMap<string, Readonly<Candidate>>,
  home: Readonly<Held>,
): readonly string[] {
  const holders = new Set(home.holders.flatMap(({ holds }) => holds));
  const tieBreaker = ({ id }: Candidate): number => fnv1a(utf8(`${id} ${nameOfHome(home.home)}`));
  // Only owners have the tables without a home, which statements may join.
  const ranked = [...members.values()]
    .filter(({ state }) => state === "active" || state === "maintenance")
    .sort(
      (a, b) =>
        Number(holders.has(b.id)) - Number(holders.has(a.id)) ||
        a.joinedAtMs - b.joinedAtMs ||
        tieBreaker(a) - tieBreaker(b) ||
        compareText(a.id, b.id),
    );
  const replicas = home.regions.flatMap(({ region }) => {
    const [first, ...others] = ranked.filter((member) => member.region === region);
    const second = others.find(({ id, zone }) => holders.has(id) && zone !== first?.zone) ?? others[0];
    return [first, second].flatMap((member) => member?.id ?? []);
  });
  return replicas.sort(compareText);
}

/** True if the table's bucket has left the home that the table was built for, or may have left it. A move switches only after every member
 *  has seen its `closing` phase. But a node may receive the old home's deletions before it receives the state with the switch. */
export function mayHaveMoved(state: ControlState | null, { declaration: { bucket }, firstShard }: KeptTable): boolean {
  if (!state?.sharding) return false;
  return state.moves.get(bucket)?.phase === "closing" || homeOf(state, bucket)?.first !== firstShard;
}
