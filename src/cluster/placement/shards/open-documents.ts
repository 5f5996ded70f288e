import type { Config } from "../../config/types.ts";
import { type ControlState, needsLevel } from "../../control/state.ts";
import { Documents } from "../../documents/documents.ts";
import type { Engines } from "../../documents/engines.ts";
import { Housekeeping } from "../../documents/housekeeping.ts";
import { Hub } from "../../gateways/editors/hub.ts";
import type { ReplicaApi } from "../../replication/api.ts";
import type { Closer } from "../../storage/closing.ts";
import type { World } from "../../world/world.ts";

/** The documents that are open in one replica, and the hub where their editors meet. */
export interface Editing {
  readonly documents: Documents;
  readonly hub: Hub;
}

export interface EditingParts {
  readonly config: Config;
  readonly world: World;
  readonly replica: ReplicaApi;
  readonly plane: { readonly state: ControlState | null };
  /** All replicas of a node share these. */
  readonly engines: Engines | undefined;
}

export function openEditing({ config, world, replica, plane, engines }: EditingParts, closers: Closer[]): Editing {
  const { timers, clock, log } = world;
  const { limits, replication } = config;
  const mayEdit = (): void => needsLevel(plane.state, 2, "documents");
  const documents = new Documents({ engines, replica, timers, limits, mayEdit });
  const hub = new Hub({ documents, replica, clock });
  const housekeeping = new Housekeeping({ replica, clock, timers, log, replication, engines: documents });
  closers.push(() => {
    housekeeping.stop();
    hub.stop();
    documents.stop();
  });
  return { documents, hub };
}
