import type { Home } from "./homes.ts";

// The quorum intersection check that is made before a shard's holder is given up.

/** Could a read at `r=quorum` lack a write that was confirmed at `w=quorum`, if a shard loses one of these holders for good?
 *  - A write is on more than half of the holders, so one of those that answer has it only if they are at least half.
 *  - After a holder was lost, a write may be on only half of the others, until a new holder has copied it. From an even number of
 *    holders, one more loss leaves it on less than half.
 *  @param holders how many the shard has, the lost one included
 *  @param answering how many of the others answer and have a whole copy */
export function mayLoseQuorumWrites({ regions }: Pick<Home, "regions">, holders: number, answering: number): boolean {
  const wanted = regions.reduce((sum, { copies }) => sum + (copies === "all" ? 1 : copies), 0);
  return 2 * answering < holders || (holders < wanted && holders % 2 === 0);
}
