import type { Config } from "../config/types.ts";
import type { RaftSettings } from "../consensus/driver/settings.ts";
import type { Member } from "../control/schemas.ts";
import type { PeerDoor } from "../peer/door.ts";
import type { Notebook } from "../replication/api.ts";
import type { Replica } from "../replication/replica.ts";
import type { Owners } from "../replication/terms/owners.ts";
import type { Address, World } from "../world/world.ts";
import type { Neighbour } from "./neighbours.ts";
import type { CopyProgress } from "./residence.ts";

/** What a node's part in the control plane needs from the rest of the node. */
export interface PlaneOptions {
  readonly config: Config;
  readonly world: World;
  readonly partitionBits: number;
  /** The plane updates these owners from the committed members. */
  readonly owners: Owners;
  readonly door: PeerDoor;
  readonly notebook: Notebook;
  readonly copy: CopyProgress & { readonly endingRuns: Pick<Replica["endingRuns"], "own" | "former"> };
  /** True while this node has a folder of a shard, or the table gives it one. */
  readonly hasShards: () => boolean;
  /** Absent on a node without files of objects. */
  readonly chunks?: { isHandedOver(mark: unknown): boolean };
  /** Addresses at which others reach this node; null while it opens its listeners. */
  readonly addresses: () => Member["addresses"] | null;
  /** The newest peer address of a node that gossip knows. */
  readonly gossipedAddress: (node: string) => Address | null;
  /** All other nodes that gossip knows. */
  readonly neighbours: () => readonly Neighbour[];
  readonly settings?: Partial<RaftSettings>;
  /** Called when this node is no longer a member: it should hand over its remaining data and stop. */
  readonly onGone: (why: string) => void;
  /** Called when storage failed or a state was impossible: the process must stop (I13). */
  readonly onFailure: (reason: string) => void;
}
