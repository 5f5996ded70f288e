import type { NodeId } from "../../core/kernel/ids.ts";
import { AWAIT_MS } from "../relay/ack-requests.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { seenOf } from "../types/records.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Peers } from "./peers.ts";

// A round trip to all owners. After a cut, a link seems to be up until it times out, so only an answer shows that an owner is there.

export interface OwnerProbeParts {
  readonly peers: Pick<Peers, "outgoing" | "acknowledge">;
  readonly waiting: VectorWaiters;
}

/** Asks each owner what it has now, and waits a moment until that is here. What stays missing then counts as lag. Returns the owners
 *  that have answered. */
export async function probeOwners({ peers, waiting }: OwnerProbeParts): Promise<ReadonlySet<NodeId>> {
  const answered = new Set<NodeId>();
  const probe = async (peer: OutboundPeer): Promise<void> => {
    const theirs = seenOf(await peer.vectors());
    answered.add(peer.node);
    for (const { partition, vector } of theirs) peers.acknowledge(peer.node, partition, vector);
    await waiting.wait(theirs, AWAIT_MS);
  };
  await Promise.all(peers.outgoing.map((peer) => probe(peer).catch(ignoreTransient)));
  return answered;
}
