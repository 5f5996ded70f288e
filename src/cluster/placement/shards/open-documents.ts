import type { ReplicaApi } from "../../../replica/api.ts";
import { DocumentCompaction } from "../../../replica/documents/compaction.ts";
import { Documents } from "../../../replica/documents/documents.ts";
import type { Engines } from "../../../replica/documents/engines.ts";
import { Hub } from "../../../replica/documents/hub.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { Closer } from "../../../storage/close-all.ts";

// Sets up collaborative editing for one replica, in the same way for shards and for `everywhere`.

/** The documents that are open in one replica, and the hub where their editors meet. */
export interface Editing {
  readonly documents: Documents;
  readonly hub: Hub;
}

export interface EditingParts {
  readonly config: Config;
  readonly env: Env;
  readonly replica: ReplicaApi;
  /** All replicas of a node share these. */
  readonly engines: Engines | undefined;
}

export function openEditing({ config, env, replica, engines }: EditingParts, closers: Closer[]): Editing {
  const { account, timers, clock, log } = env;
  const { limits, replication } = config;
  const documents = new Documents({ engines, replica, timers, account, limits });
  const hub = new Hub({ documents, replica, clock });
  const compaction = new DocumentCompaction({ replica, account, clock, timers, log, replication, engines: documents });
  closers.push(() => {
    compaction.stop();
    hub.stop();
    documents.stop();
  });
  return { documents, hub };
}
