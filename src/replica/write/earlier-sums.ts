import { type CountRange, countersAmong, idOfText, type Row, rangesOfSums, runsOf } from "../../../crdt/index.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../kernel/ids.ts";

// Names the counts of a record in a space that doesn't grow with restarts.
//
// A counter has a sum for each run that has counted in it, but only a node's latest run can still change its sum. So a
// context lists the sums of each node's latest run, and has one digest for those of its earlier runs. The node that
// receives the context takes the earlier sums from its own row, and checks them against the digest. For example:
//
//   the read      A's runs 1 to 30 have 10 each, and run 31 has 10      the context: "run 31: 10", and a digest
//   later         run 31 adds 1, A restarts, and run 32 adds 1
//   the delete    the runs before 31 match the digest                   it takes 310, and leaves 2
//
// The digest no longer matches once the earlier sums were removed or folded (abridged-context.ts).

export type SeenSums = Parameters<typeof rangesOfSums>[0];
type OfRun = { readonly actor: ActorId };

/** The sums of all counters in a row as readers see it. */
export function sumsIn(row: Row): SeenSums[] {
  return countersAmong([...row.cells.values()]).flatMap((counter) => runsOf(counter, null));
}

/** The sums of each node's latest run. */
export function latestSums(sums: readonly SeenSums[]): SeenSums[] {
  const isEarlier = isEarlierThan(sums);
  return sums.filter((sum) => !isEarlier(sum));
}

/** The digest of the sums that `latestSums` leaves out. */
export function digestOfEarlier(sums: readonly SeenSums[]): number {
  return digestOf(sums.filter(isEarlierThan(sums)));
}

/** The counts for which the digest stands. Null if the row doesn't have exactly these.
 *  @param latest the counts that the context lists */
export function earlierCounts(shown: Row, latest: readonly CountRange[], digest: number): CountRange[] | null {
  const earlier = sumsIn(shown).filter(isEarlierThan(latest));
  return digestOf(earlier) === digest ? earlier.flatMap((sums) => rangesOfSums(sums)) : null;
}

/** Returns a test of whether a later run of the same node is among these. */
function isEarlierThan(runs: readonly OfRun[]): (run: OfRun) => boolean {
  const latestMs = new Map<string, number>();
  for (const { actor } of runs)
    latestMs.set(nodeOfActor(actor), Math.max(startOfActor(actor), latestMs.get(nodeOfActor(actor)) ?? 0));
  return ({ actor }) => startOfActor(actor) < (latestMs.get(nodeOfActor(actor)) ?? 0);
}

/** Contexts in the hands of clients depend on this text. */
function digestOf(sums: readonly SeenSums[]): number {
  const lines = sums.map(({ actor, base, plus, minus }) => `${actor} ${base} ${plus} ${minus}`);
  return idOfText(lines.sort().join("\n"));
}
