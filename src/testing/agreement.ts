// Decides whether the nodes that can reach each other agree.

/** The pairs of nodes whose link is broken. */
type Cut = readonly (readonly string[])[];

/** What one node has of something that several nodes keep. */
export interface ReplicaState {
  readonly node: string;
  /** Grows with each change that the node receives. */
  readonly progress: number;
  /** Equal at nodes that agree. */
  readonly fingerprint: string;
}

/** Says which nodes are behind a node that they can reach.
 *  @param what names the replicated thing, such as "the records" */
export function nodesBehind(what: string, replicas: readonly ReplicaState[], cut: Cut): string[] {
  return sidesOf(replicas, cut).flatMap((side) => {
    const newest = side.reduce((a, b) => (b.progress > a.progress ? b : a));
    return side
      .filter(({ fingerprint }) => fingerprint !== newest.fingerprint)
      .map(({ node }) => `the node ${node} is behind ${newest.node} in ${what}`);
  });
}

/** Changes take a detour around a broken link, but only through nodes that keep a replica themselves. */
export function sidesOf<R extends { readonly node: string }>(replicas: readonly R[], cut: Cut): R[][] {
  let sides: R[][] = [];
  for (const replica of replicas) {
    const isLinked = ({ node }: R): boolean => !cut.some((pair) => pair.includes(node) && pair.includes(replica.node));
    const joined = sides.filter((side) => side.some(isLinked));
    sides = [...sides.filter((side) => !joined.includes(side)), [...joined.flat(), replica]];
  }
  return sides;
}
