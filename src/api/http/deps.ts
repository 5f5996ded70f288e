import type { BackupScheduler } from "../../cluster/backup/create/scheduler.ts";
import type { Invitations } from "../../cluster/bootstrap/invitations.ts";
import type { PlaneApi } from "../../cluster/control-plane/api.ts";
import type { Upstream } from "../../cluster/followers/upstream.ts";
import type { Placement } from "../../cluster/placement/placement.ts";
import type { NodeChunks } from "../../cluster/placement/shards/node-chunks.ts";
import type { Security } from "../../core/metadata/schemas.ts";
import type { QueriesApi } from "../../db/api.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import type { FollowerRpc, LoadHistoryView, ReadRequest, ReceivedHealthReport, ReplicaApi } from "../../replica/api.ts";
import type { Documents } from "../../replica/documents/documents.ts";
import type { Hub } from "../../replica/documents/hub.ts";
import type { BucketKeys } from "../../replica/encryption/bucket-keys.ts";
import type { Config, Reloaded } from "../../runtime/config/types.ts";
import type { BufferedResponse, Env } from "../../runtime/env/env.ts";
import type { ShapedNetwork } from "../../runtime/env/network-shaping.ts";
import type { AuditLog } from "../../security/audit/log.ts";
import type { Issuers } from "../../security/oidc/issuers.ts";
import type { ServiceInstance } from "../consul/services.ts";
import type { MetricSources } from "../metrics/metrics.ts";

/** The dependencies of the HTTP API: the parts of a node below its database. Time, random numbers and timers come only from this Env, so
 *  the simulator can call the API in its own process. */
export interface HttpDeps {
  readonly config: Config;
  readonly replica: ReplicaApi;
  readonly env: Pick<
    Env,
    | "account"
    | "aead"
    | "clock"
    | "cryptography"
    | "timers"
    | "spans"
    | "recentLog"
    | "memory"
    | "rng"
    | "sha256"
    | "log"
    | "secretBytes"
    | "certificates"
    | "packing"
    | "sqlite"
    | "process"
  >;
  /** The documents that are open on this node, and the hub that connects their editors. */
  readonly documents: Documents;
  readonly hub: Hub;
  /** SQL over tables; null if this node keeps none. */
  readonly queries?: QueriesApi | null;
  /** This node's part in the control plane. */
  readonly plane: PlaneApi;
  /** The shards that this node holds, and the routes to all other shards. Absent in an API over a single replica. */
  readonly placement?: Placement;
  /** Only a follower has one. */
  readonly upstream?: Upstream | undefined;
  readonly others: PeerNodes;
  /** Verifies the JWTs of end users. */
  readonly issuers: Pick<Issuers, "verify" | "keys" | "checks">;
  /** The files of objects. Absent in an API over one replica alone. */
  readonly chunks?: Pick<NodeChunks, "figures" | "of">;
  readonly bucketKeys: Pick<BucketKeys, "wrap" | "mustOpen" | "states" | "openEntry">;
  readonly audit: AuditLog;
  /** Reads this node's settings again, and applies those that can change at run time. Throws InputError `bad-config`. */
  readonly reload: (origin: { readonly by: string; readonly from: string; readonly request: string }) => Reloaded;
  /** Absent if this node makes no backups. */
  readonly backups?: Pick<BackupScheduler, "view" | "begin"> | null;
  /** The members that gossip knows, this node included. This is not authoritative (I11): use it for display only. */
  members(): readonly MemberView[];
  /** The round trip between two members, estimated from their network coordinates. */
  estimateRttMs(from: string, to: string): number | null;
  /** Changes the gossip keys of all members, or lists them. */
  gossipKeys(operation: "list" | "install" | "use" | "remove", key: Uint8Array): Promise<GossipKeyReport>;
  /** Null before gossip has started. */
  readonly gossipFigures: MetricSources["gossipFigures"];
  /** The sources that are queried for the cluster's first members, and their state. */
  seedSources(): readonly SeedSourceState[];
  readonly events: MemberEvents;
  /** The simulated faults of this node's network; only in dev mode. */
  readonly network?: Pick<ShapedNetwork, "apply" | "rules">;
  /** Files of the console and, in dev mode, of the example applications, by `folder/name`. */
  readonly pages?: ReadonlyMap<string, Uint8Array>;
  /** SHA-256 of the token in the data directory. Whoever can read that directory is an administrator. */
  readonly diskTokenHash?: () => Uint8Array;
  readonly version: string;
  /** Lists the instances of one service, or of all. Absent in an API without gateways. */
  readonly services?: (name: string | null) => Promise<readonly ServiceInstance[]>;
  /** Admits nodes that have the cluster's secret. Absent if there is no secret. */
  readonly invitations?: Invitations;
  /** Present if the cluster has its own certificate authority. */
  readonly security?: ClusterSecurity;
}

/** The tasks of a node for its cluster's security. */
export interface ClusterSecurity {
  /** The authorities that nodes and clients trust: PEM, the newest first. */
  readonly authorities: string;
  /** The fingerprint of the newest authority, as join tokens name it; null if there is none. */
  readonly fingerprint: string | null;
  /** True if this node has the authority's key, with which it can admit others. */
  readonly mayIssue: boolean;
  /** Returns what a new member needs to talk to the others. Rejects with InputError if its public key is not valid. */
  admit(
    node: string,
    request: { readonly publicKey: string; readonly hosts: string[] },
  ): Promise<{ readonly certificate: string; readonly authority: string; readonly gossipKeys: readonly string[] }>;
  /** Publishes the certificate of a new member to the cluster. Rejects if the change can't be committed now. */
  introduce(node: string, certificate: string): Promise<void>;
  /** Bootstraps the cluster's first authority, once the members have committed it. */
  found(cluster: string, agree: (security: Security) => Promise<unknown>): Promise<void>;
  /** @returns the hash of a key that no other member has yet */
  makeGossipKey(): string;
  /** Makes another authority and keeps its key. Null if `mayIssue` is false. */
  makeAuthority(cluster: string): Promise<Security["authorities"][number] | null>;
}

/** The other nodes that hold the data, if they can be reached. */
export interface PeerNodes {
  /** The latest health report of each node. */
  readonly reports: ReadonlyMap<string, ReceivedHealthReport>;
  /** Gossip doesn't know followers, so only their links show that they are alive. */
  readonly followers: Pick<FollowerRpc, "isLinkedHere" | "linkedNode">;
  /** This node's load is included. */
  readonly lastHour: { view(): LoadHistoryView };
  /** Forwards a read to a node that is ready; null if no such node can be reached. */
  read(request: ReadRequest): Promise<BufferedResponse | null>;
  /** Requests one node's own state. Rejects with an Error that says why the node doesn't respond. */
  askNode(node: string, request: ReadRequest, timeoutMs?: number): Promise<BufferedResponse>;
}

/** The members' responses to a request about gossip keys. */
export interface GossipKeyReport {
  /** The number of members queried, this node included; 0 if too many such requests are open. */
  readonly members: number;
  /** The members that responded in time. For "list" they name their keys, in base64. */
  readonly answers: ReadonlyMap<
    string,
    { readonly ok: boolean; readonly message: string; readonly keys: readonly string[]; readonly primaryKey: string }
  >;
}

export interface SeedSourceState {
  /** The source as written in `cluster.seeds`. */
  readonly source: string;
  readonly state: "idle" | "asking" | "found" | "failed";
  /** Why the source didn't respond; null if it did. */
  readonly lastError: string | null;
  /** The addresses in the source's last successful response, as `host:port`. */
  readonly addresses: readonly string[];
  /** Null while the source is being queried. */
  readonly nextTryInMs: number | null;
  readonly answers: number;
  readonly failures: number;
}

export interface MemberView {
  readonly id: NodeId;
  readonly region: Region;
  readonly state: "alive" | "suspect" | "dead" | "left";
  readonly incarnation: number;
  /** `host:port`; empty for a follower. */
  readonly gossipAddress: string;
  /** The metadata that the member advertises: `client`, `peer`, `zone`, `version` and more. */
  readonly meta: ReadonlyMap<string, string>;
  readonly rttMs: number | null;
  /** An estimate from network coordinates; null for this node, and for members that never sent coordinates. */
  readonly estimatedRttMs: number | null;
  /** When the member's state last changed, in wall ms. */
  readonly sinceMs: number;
  /** The share of this node's latest probes that the member didn't answer directly. */
  readonly directLoss: number | null;
  /** The members that suspect this member or declared it dead, according to gossip. */
  readonly accusers: readonly string[];
}

/** What happened to a member, and which member reported it. */
export interface MemberChange {
  readonly kind: string;
  readonly by?: string;
}

export interface MemberEvents {
  /** Calls `listener` on every change of a member until the returned function is called. */
  subscribe(listener: (member: MemberView, change: MemberChange) => void): () => void;
}
