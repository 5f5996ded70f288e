import type { NodeId } from "../../kernel/ids.ts";
import { AWAIT_MS } from "../relay/ack-requests.ts";
import type { OutboundPeer } from "../sync/outbound-peer.ts";
import { type PartitionSeen, seenOf } from "../types/records.ts";
import { ignoreTransient } from "../types/transient-errors.ts";
import type { VectorWaiters } from "../types/waiters.ts";
import type { Peers } from "./peers.ts";

// A round trip to all owners. In a network partition, a link seems up until it times out, so only a response proves an
// owner reachable.

export interface OwnerProbeParts {
  readonly peers: Pick<Peers, "outgoing" | "acknowledge">;
  readonly waiting: VectorWaiters;
}

/** Fetches an owner's current vectors. From then on, whatever this node is missing of them counts as lag. */
export async function askVectors(peers: Pick<Peers, "acknowledge">, peer: OutboundPeer): Promise<PartitionSeen[]> {
  const vectors = seenOf(await peer.vectors());
  for (const { partition, vector } of vectors) peers.acknowledge(peer.node, partition, vector);
  return vectors;
}

/** Queries each owner, and waits briefly until its entries have arrived. Returns the owners that responded. */
export async function probeOwners({ peers, waiting }: OwnerProbeParts): Promise<ReadonlySet<NodeId>> {
  const responders = new Set<NodeId>();
  const probe = async (peer: OutboundPeer): Promise<void> => {
    const vectors = await askVectors(peers, peer);
    responders.add(peer.node);
    await waiting.wait(vectors, AWAIT_MS);
  };
  await Promise.all(peers.outgoing.map((peer) => probe(peer).catch(ignoreTransient)));
  return responders;
}
