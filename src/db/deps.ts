import type { PlaneApi } from "../cluster/control-plane/api.ts";
import type { Upstream } from "../cluster/followers/upstream.ts";
import type { Placement } from "../cluster/placement/placement.ts";
import type { ReadRequest, ReceivedHealthReport, ReplicaApi } from "../replica/api.ts";
import type { Documents } from "../replica/documents/documents.ts";
import type { Hub } from "../replica/documents/hub.ts";
import type { BucketKeys } from "../replica/encryption/bucket-keys.ts";
import type { Config } from "../runtime/config/types.ts";
import type { Env } from "../runtime/env/env.ts";
import type { AuditLog } from "../security/audit/log.ts";

/** The parts of a node that the database depends on. */
export interface DatabaseDeps {
  readonly config: Config;
  readonly env: Pick<
    Env,
    | "account"
    | "clock"
    | "timers"
    | "spans"
    | "rng"
    | "sha256"
    | "log"
    | "cryptography"
    | "secretBytes"
    | "certificates"
    | "packing"
    | "memory"
  >;
  readonly replica: ReplicaApi;
  /** The documents that are open at this node, and the hub that connects their editors. */
  readonly documents: Documents;
  readonly hub: Hub;
  readonly bucketKeys: Pick<BucketKeys, "wrap" | "mustOpen" | "states" | "openEntry">;
  readonly plane: PlaneApi;
  /** The shards that this node holds, and the routes to all other shards. Absent if the database runs on a single replica. */
  readonly placement?: Placement;
  /** Only a follower has one. */
  readonly upstream?: Upstream | undefined;
  readonly audit: AuditLog;
  readonly others: {
    /** The latest health report of each other node. */
    readonly reports: ReadonlyMap<string, ReceivedHealthReport>;
    /** Forwards a read of the data without a home to a node that is ready; null if no such node is reachable. */
    read(request: ReadRequest): Promise<{ readonly status: number; readonly body: Uint8Array | string | null } | null>;
  };
  /** The members according to gossip. Gossip is not authoritative (I11): it only supplies addresses for error responses. */
  members(): readonly { readonly id: string; readonly state: string; readonly meta: ReadonlyMap<string, string> }[];
  /** Counts a consistency level that was not met in time. */
  readonly noteNotMet: (kind: "read" | "write", level: string) => void;
}
