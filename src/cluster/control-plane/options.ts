import type { Member } from "../../core/metadata/schemas.ts";
import type { LocalState } from "../../replica/api.ts";
import type { Replica } from "../../replica/replica.ts";
import type { ReplicaSet } from "../../replica/types/replica-set.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Address, Env } from "../../runtime/env/env.ts";
import type { PeerListener } from "../../runtime/transport/listener.ts";
import type { RaftSettings } from "../raft-driver/settings.ts";
import type { PeerTags } from "./gossip-tags.ts";
import type { ReplicaProgress } from "./member-lifecycle.ts";

// The control plane's dependencies, apart from control-plane.ts so that its parts can import them without a cycle.

/** What a node's part in the control plane needs from the rest of the node. */
export interface PlaneOptions {
  readonly config: Config;
  readonly env: Env;
  readonly partitionBits: number;
  /** The plane updates these owners from the committed members. */
  readonly owners: ReplicaSet;
  readonly peerListener: PeerListener;
  readonly localState: LocalState;
  readonly replica: ReplicaProgress & {
    readonly actorRetirement: Pick<Replica["actorRetirement"], "own" | "former">;
    readonly readiness: Pick<Replica["readiness"], "peers" | "forget">;
  };
  /** True while this node has a shard's folder, or the placement table assigns it a shard. */
  readonly hasShards: () => boolean;
  /** Absent on a node without files of objects. */
  readonly chunks?: { isHandedOver(position: unknown): boolean };
  /** Addresses at which others reach this node; null while it opens its listeners. */
  readonly addresses: () => Member["addresses"] | null;
  /** The newest peer address of a node that gossip knows. */
  readonly gossipedAddress: (node: string) => Address | null;
  /** All other nodes that gossip knows. */
  readonly neighbours: () => readonly PeerTags[];
  readonly settings?: Partial<RaftSettings>;
  /** The newest feature level that this node supports; `LEVEL_KNOWN` by default. */
  readonly levelKnown?: number | undefined;
  /** Called when this node is no longer a member: it should hand over its remaining data and stop. */
  readonly onGone: (why: string) => void;
  /** Called when storage failed or a state was impossible: the process must stop (I13). */
  readonly onFailure: (reason: string) => void;
}
