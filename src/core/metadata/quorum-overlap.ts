// The quorum intersection check that runs before an unreachable holder is dropped from a shard.
//
// A write at `w=quorum` is on more than half of the holders. After one of them is lost, it may be on only half of the
// others, and a second loss could hide it from reads at `r=quorum`. For example, A and B confirm a write that C
// misses. If A is given up and then B, the write is gone.
//
// So a holder counts only if it is *synced*: since the shard last lost a holder, it has received all that more than
// half of the holders had, itself included. It then has each write that was confirmed before that loss
// (cluster/placement/shards/synced-holder.ts). In the example, B is given up only if C has synced with it.
//
// Invariant: each write that was confirmed at `w=quorum` is on at least half of the holders.

/** What a holder reports: the result of `holdersTag` for the holders among which it is synced, or null if there are
 *  none. */
export type SyncedAmong = number | null;

/** Identifies a set of holders in a few bytes (FNV-1a). */
export function holdersTag(holds: readonly string[]): number {
  let hash = 0x811c9dc5;
  for (const char of holds.toSorted().join()) hash = Math.imul(hash ^ char.charCodeAt(0), 0x01000193);
  return hash >>> 0;
}

/** Could a read at `r=quorum` miss a write that was confirmed at `w=quorum`, if a shard permanently loses one of these
 *  holders? It can't if at least half of them respond and are synced: they have all earlier writes, and one of them has
 *  each later one.
 *  @param holds including the lost holder
 *  @param responsive the report of each other holder that responds and has a complete replica */
export function mayLoseQuorumWrites(holds: readonly string[], responsive: readonly SyncedAmong[]): boolean {
  const tag = holdersTag(holds);
  return 2 * responsive.filter((among) => among === tag).length < holds.length;
}
