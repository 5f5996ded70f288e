import type { NodeId } from "../../core/kernel/ids.ts";
import { AWAIT_MS } from "../relay/ack-requests.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { type PartitionSeen, seenOf } from "../types/records.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Peers } from "./peers.ts";

// A round trip to all owners. After a cut, a link seems to be up until it times out, so only an answer shows that an owner is there.

export interface OwnerProbeParts {
  readonly peers: Pick<Peers, "outgoing" | "acknowledge">;
  readonly waiting: VectorWaiters;
}

/** Asks an owner what it has now. Whatever this node lacks of that counts as lag from then on. */
export async function askVectors(peers: Pick<Peers, "acknowledge">, peer: OutboundPeer): Promise<PartitionSeen[]> {
  const theirs = seenOf(await peer.vectors());
  for (const { partition, vector } of theirs) peers.acknowledge(peer.node, partition, vector);
  return theirs;
}

/** Asks each owner, and waits a moment until what it has is here. Returns the owners that have answered. */
export async function probeOwners({ peers, waiting }: OwnerProbeParts): Promise<ReadonlySet<NodeId>> {
  const answered = new Set<NodeId>();
  const probe = async (peer: OutboundPeer): Promise<void> => {
    const theirs = await askVectors(peers, peer);
    answered.add(peer.node);
    await waiting.wait(theirs, AWAIT_MS);
  };
  await Promise.all(peers.outgoing.map((peer) => probe(peer).catch(ignoreTransient)));
  return answered;
}
