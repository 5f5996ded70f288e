import type { Profile } from "../../../gossip/index.ts";
import type { NodeId, Region } from "../../kernel/ids.ts";
import type { Address, CertificateFiles } from "../env/env.ts";
import type { Network } from "./networks.ts";
import type { SettingName, Values } from "./settings.ts";

// The types of the configuration, so that its users don't import its parsers.

/** A node's effective configuration: parsed, with defaults, and checked. A reload changes the values of live settings in it
 *  (reload.ts), so read them where they are needed, and keep no copies. */
export interface Config {
  /** Each setting by its name. The other members are derived from several settings. */
  readonly settings: Values;
  readonly node: {
    readonly id: NodeId;
    readonly region: Region;
    readonly zone: string;
    readonly dataDir: string;
    /** Set if the data directory proves that this member has run. A new store then means that the old one was lost.
     *  `accepted`: the operator has accepted that with `--anew`. */
    readonly ifStoreIsNew?: "lost" | "accepted";
  };
  readonly client: {
    readonly bind: Address;
    readonly advertise: Address;
    /** Further host names that requests may use, in lower case. */
    readonly names: readonly string[];
    /** The host names that other settings give to this node and its peers, in lower case. */
    readonly impliedNames?: readonly string[];
    /** Origins of web pages that may talk to this node, such as `https://app.example.com`; `*` allows all. */
    readonly allowedOrigins: readonly string[];
    /** Proxies whose `X-Forwarded-…` and `Forwarded` headers are trusted. None if absent. */
    readonly proxies?: readonly Network[];
  };
  readonly gossip: {
    readonly bind: Address;
    readonly advertise: Address;
    /** The addresses at which members of these regions reach this node. */
    readonly advertiseTo: ReadonlyMap<Region, Address>;
    readonly profile: Profile;
    /** Required outside loopback: packets of another cluster are dropped before parsing. */
    readonly label: string;
    readonly compress: boolean;
    /** AES keys; the first one encrypts. Without keys, gossip isn't encrypted. */
    readonly keys: readonly Uint8Array[];
    readonly verifyIncoming: boolean;
    readonly verifyOutgoing: boolean;
  };
  readonly peer: {
    readonly bind: Address;
    readonly advertise: Address;
    readonly advertiseTo: ReadonlyMap<Region, Address>;
  };
  /** Where clients can read tables with the Postgres protocol; absent: nowhere. */
  readonly postgres?: { readonly bind: Address };
  /** Absent: clients and peers use plain text. */
  readonly tls?: CertificateFiles | undefined;
  /** Source of the keys that encrypt the keys of buckets. */
  readonly keySource?: { readonly file: string } | { readonly command: string } | undefined;
  readonly cluster: ClusterConfig;
  readonly replication: {
    readonly syncIntervalMs: number;
    /** How long the log is kept (it is truncated only where I6 allows). */
    readonly historyMs: number;
    readonly logMaxBytes: number;
    readonly journalMaxBytes: number;
  };
  readonly clock: { readonly maxDriftMs: number };
  readonly limits: Limits;
  readonly log: { readonly level: "debug" | "info" | "warn" | "error" | "silent"; readonly format: "json" | "pretty" };
  /** `tokens`: every client must show a token. `auto`: only while the cluster has an issuer, so ask `Access.requiresToken`. */
  readonly clients: Values["security.clients"];
  /** True if `starling dev` started the node: then it offers PUT /v1/dev/network. */
  readonly dev: boolean;
}

/** A setting whose value has changed. Both values are formatted for display, without secrets. */
export interface Changed {
  readonly name: SettingName;
  readonly before: string;
  readonly after: string;
}

export interface Reloaded {
  /** These values apply from now on. */
  readonly changed: readonly Changed[];
  /** These values apply after a restart. */
  readonly waiting: readonly Changed[];
}

/** All nodes of a cluster must have the same id and salt. */
export interface ClusterConfig {
  readonly id: string;
  readonly name: string;
  /** Secret, 16 bytes or more. Each key is hashed together with it. */
  readonly salt: Uint8Array;
  /** Where to look for the first members (gossip/discovery/notation.ts). */
  readonly seeds: readonly string[];
  readonly lookups: {
    readonly dnsServer: Address | null;
    readonly consulToken: string;
    readonly kubernetesApi: Address;
    readonly kubernetesCredentials: string;
  };
  readonly start: ClusterStart;
  /** All nodes that owned data at bootstrap. Empty on a node that joined later, which learns the owners from its peers. `peer` is the
   *  address to dial until gossip has a newer one. */
  readonly owners: readonly { readonly id: NodeId; readonly region: Region; readonly peer?: Address }[];
}

/** How a node gets its cluster. It matters only while the node has no state of the cluster. */
export type ClusterStart =
  /** The node bootstraps a cluster alone. */
  | { readonly kind: "alone" }
  /** The configured owners bootstrap the cluster together. */
  | { readonly kind: "owners" }
  /** This number of nodes that gossip with each other bootstrap the cluster together. */
  | { readonly kind: "expect"; readonly count: number }
  /** `starling join`: a member let the node in. */
  | { readonly kind: "joined" }
  /** `starling join --follower`. Unlike the other kinds, this one applies permanently. */
  | ({ readonly kind: "follower" } & Following);

/** What a follower must know before it has reached any member. */
export interface Following {
  /** The version of the cluster's state in which it joined. */
  readonly version: number;
  /** The peer addresses of members (`host:port`), by id. */
  readonly upstreams: Readonly<Record<string, string>>;
}

export interface Limits {
  readonly keyBytes: number;
  readonly valueBytes: number;
  readonly rowBytes: number;
  readonly siblings: number;
  /** Largest body of a request, except for import streams. */
  readonly bodyBytes: number;
  /** Longest line of an import. */
  readonly lineBytes: number;
  readonly batchItems: number;
  readonly opsPerRequest: number;
  readonly headerBytes: number;
  readonly connections: number;
  readonly requestTimeoutMs: number;
  /** How long a client's connection without requests is kept. */
  readonly idleTimeoutMs: number;
  /** Most writes that may wait for a commit; further ones get 503. */
  readonly queuedWrites: number;
  /** Null: the size follows from the node's memory limit. */
  readonly cacheBytes: number | null;
  /** Largest state of a whole document, in its library's format. */
  readonly documentBytes: number;
  readonly openDocuments: number;
}
