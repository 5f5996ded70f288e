import { CliError, EXIT } from "./exit.ts";
import type { NodeClient } from "./http-client.ts";

/** A member or owner, as `GET /cluster/nodes` returns it. */
export interface NodeView {
  readonly id: string;
  readonly region: string | null;
  readonly zone: string | null;
  readonly state: "alive" | "suspect" | "dead" | "left" | "unknown";
  readonly self?: boolean;
  readonly owner: boolean;
  /** The node's role in the Raft group. `memberState` is its state in the committed configuration; null if it is not a member there. */
  readonly role: "voter" | "learner" | "none";
  readonly leader?: boolean;
  readonly memberState: string | null;
  readonly addresses: { readonly client: string | null; readonly gossip: string | null; readonly peer: string | null };
  readonly incarnation: number | null;
  /** The name under which the node's process writes: each start makes another one. */
  readonly actor: string | null;
  readonly since: string | null;
  /** Only if the cluster has its own authority. */
  readonly certificateExpiresAt?: string;
  readonly rttMs: number | null;
  readonly estimatedRttMs: number | null;
  /** `phi` says how overdue the heartbeat of the node's link is; null without a link. `gray` says why other nodes are asked before it. */
  readonly phi: number | null;
  readonly gray?: readonly ("silent" | "slow" | "lossy")[];
  /** The members that suspect this node, or declared it dead. */
  readonly accusers: readonly string[];
  readonly version: string | null;
  /** Only for the asked node itself, in a cluster with homes. */
  readonly shardsNotReady?: number;
  /** `to`: entries that this node still lacks. `from`: entries of this node that the asked node still lacks. Null if unknown. Absent for
   *  the asked node itself. */
  readonly lag?: { readonly link: string; readonly to: number | null; readonly from: number | null };
  /** What the node said last about itself. Absent for the asked node itself, null if it never said anything. */
  readonly condition?: {
    readonly asOf: string;
    readonly ready: boolean;
    readonly behindEntries: number | null;
    readonly checks: readonly { readonly name: string; readonly detail: string }[];
  } | null;
}

export function roleText({ role, leader }: NodeView): string {
  return leader ? "leader" : role;
}

/** An owner with the URL at which clients reach it. */
export interface ReachableNode {
  readonly id: string;
  readonly region: string;
  readonly url: string;
  readonly state: NodeView["state"];
}

export async function nodeViews(client: NodeClient): Promise<readonly NodeView[]> {
  return (await client.get<{ nodes: readonly NodeView[] }>("/cluster/nodes")).nodes;
}

/** Returns all owners, sorted by address. Throws if gossip doesn't know yet at which address clients reach one of them. */
export async function listOwners(client: NodeClient): Promise<ReachableNode[]> {
  const { protocol } = new URL(client.url);
  const owners = (await nodeViews(client)).filter(({ owner }) => owner);
  const found = owners.map(({ id, region, state, addresses }) => {
    if (addresses.client === null)
      throw new CliError(
        EXIT.unavailable,
        `${client.url} doesn't know yet at which address clients reach ${id}: is that node running?`,
      );
    return { id, region: region ?? "", url: `${protocol}//${addresses.client}`, state };
  });
  return found.sort((a, b) => a.url.localeCompare(b.url, "en", { numeric: true }));
}
