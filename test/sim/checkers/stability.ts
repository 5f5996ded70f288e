import { lastSeq, type VersionVector } from "../../../crdt/index.ts";
import { isCovered, type Written } from "./disk-state.ts";
import type { Violations } from "./history.ts";
import type { Ledger } from "./ledger.ts";

/** What one node takes as proven by watermarks (`Partition.stable`), in virtual time. */
export interface Proof {
  readonly node: string;
  /** The other owners, as this node knows them. */
  readonly others: readonly string[];
  /** By partition. */
  readonly vectors: readonly (VersionVector | undefined)[];
  readonly completeMs: number;
}

/** Every owner has the stable entries, unless its disk has lost them after the proof's time. And the node has what any owner had by that
 *  time, and what each owner wrote before it had the stable entries. Removals rely on all three. */
export function checkProof({ node, others, vectors, completeMs }: Proof, ledger: Ledger, violations: Violations): void {
  const writes = [...ledger.written.values()];
  const has = (owner: string, write: Written): boolean =>
    write.everAt.has(owner) && isCovered(ledger.disk(owner).vectors, write);
  const stable = writes.filter(({ partition, entry }) => (vectors[partition]?.seq(entry.actor) ?? 0) >= lastSeq(entry));
  const lacking = writes.filter((write) => !has(node, write));
  for (const owner of others) {
    const gotMs = ({ everAt }: Written): number => everAt.get(owner) ?? Number.POSITIVE_INFINITY;
    const hasLostSince = ({ everAt }: Written): boolean =>
      everAt.has(owner) && ledger.disk(owner).setbackMs >= completeMs;
    const absent = stable.find((write) => !has(owner, write) && !hasLostSince(write));
    if (absent) violations.add("stable entries are everywhere", `${node} thinks that ${owner} has ${absent.name}`);
    const heardMs = stable.reduce((latestMs, write) => Math.max(latestMs, gotMs(write)), completeMs);
    const hasSinceMs = (write: Written): number => ledger.disk(owner).regainedMs.get(write) ?? gotMs(write);
    const missed = lacking.find(
      (write) => has(owner, write) && hasSinceMs(write) < (write.node === owner ? heardMs : completeMs),
    );
    if (missed)
      violations.add(
        "stable nodes have heard all",
        `${node} lacks ${missed.name}, which ${owner} got at ${gotMs(missed)} ms`,
      );
  }
}
