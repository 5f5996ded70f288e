import { Writer } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Hello } from "./frames.ts";

// The hello message of the peer protocol, by which nodes of different clusters refuse each other.

export const PROTOCOL = { min: 1, max: 1 } as const;
export const USUAL_LEAF_BITS = 10;

export interface HelloParts {
  readonly cluster: { readonly id: string; readonly salt: Uint8Array };
  readonly node: { readonly id: string; readonly region: string };
  readonly layout: { readonly partitionBits: number; readonly leafBits: number };
}

/** How a node introduces itself to peers. The proof shows that it knows the cluster's salt, without revealing it. */
export function makeHello({ cluster, node, layout }: HelloParts, sha256: Sha256): Omit<Hello, "traffic"> {
  const proof = sha256(new Writer().raw(cluster.salt).text("peer").text(cluster.id).finish()).slice(0, 16);
  const { partitionBits, leafBits } = layout;
  return {
    cluster: cluster.id,
    proof,
    node: node.id,
    region: node.region,
    partitionBits,
    ...(leafBits !== USUAL_LEAF_BITS && { leafBits }),
    protocol: PROTOCOL,
    epoch: 0,
    features: [],
  };
}
