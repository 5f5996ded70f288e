import { MEMORY_BYTES_MIN } from "../../kernel/memory-sizes.ts";
import { nodeLabels } from "./node-labels.ts";
import type { ValueParser } from "./value-parsers.ts";
import {
  address,
  boolean,
  domainNames,
  duration,
  gossipKeys,
  hostNames,
  integer,
  level,
  literalAddress,
  networks,
  nodeAddresses,
  nodeId,
  oneOf,
  origins,
  owners,
  path,
  pathOrUrl,
  redisBucket,
  region,
  regionAddresses,
  secret,
  seeds,
  share,
  size,
  text,
  token,
  webAddress,
} from "./value-parsers.ts";

// The table of all settings: the one source of their names, types, defaults and help texts.

/** One key of the configuration. `fallback` is written as a user would write it. It is null if the value is derived from others
 *  (`derived` says how). */
export interface Setting<T> {
  readonly kind: ValueParser<T>;
  readonly fallback: string | null;
  readonly about: string;
  readonly derived?: string;
  /** A running node applies a new value (src/runtime/config/reload.ts). All other settings need a restart. */
  readonly isLive?: true;
}

function setting<T>(kind: ValueParser<T>, fallback: string, about: string): Setting<T> {
  return { kind, fallback, about };
}

/** Only for settings that every part of a node reads each time it needs them. */
function live<T>(kind: ValueParser<T>, fallback: string, about: string): Setting<T> {
  return { kind, fallback, about, isLive: true };
}

function optional<T>(kind: ValueParser<T>, about: string, derived: string): Setting<T | null> {
  const { parse, show } = kind;
  return { kind: { parse, show: (value) => (value === null ? "" : show(value)) }, fallback: null, about, derived };
}

function ofProfile<T>(kind: ValueParser<T>, about: string): Setting<T | null> {
  return optional(kind, about, "gossip.profile");
}

/** The most bootstrap nodes that the control plane accepts. */
const FOUNDERS_MAX = 128;

export const PRIVATE_NETWORKS = "127.0.0.0/8,10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,::1";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MIB = 1024 ** 2;
const GIB = 1024 ** 3;
/** A record must fit in one frame between nodes (16 MiB), even if others write to it at the same time. */
const RECORD_BYTES_MAX = 8 * MIB;

/** All keys, in the order in which users see them. Names are `section.key` in TOML, `STARLING_SECTION_KEY` in the environment
 *  and `--section.key` as flags. */
export const SETTINGS = {
  "node.id": setting(nodeId, "n1", "this node's name, unique in its cluster"),
  "node.region": setting(region, "local", "the region that this node is in"),
  "node.zone": setting(text(32), "", "a part of the region that can fail as a whole, such as a data centre"),
  "node.labels": setting(nodeLabels, "", "free labels for status, console and metrics: rack=r7,team=search"),
  "node.data_dir": setting(path, ".starling/node", "the directory for this node's data"),

  "client.bind": setting(address, "127.0.0.1:7001", "address of the HTTP API (TCP)"),
  "client.advertise": optional(address, "address at which clients reach this node", "client.bind"),
  "client.threads": optional(
    integer(0, 1),
    "threads for the sockets and TLS of the HTTP API, beside the main thread: 0 or 1",
    "1 with more than 2 cores and at least 2 GiB, else 0",
  ),
  // A listener that needs no token accepts only the node's own names, so that no web page can reach it by a name of the page's
  // domain.
  "client.names": live(hostNames, "", "more host names by which clients or proxies may address this node"),
  // If a request comes from anybody else, its X-Forwarded-For is only what the client claims.
  "client.proxies": live(
    networks,
    "",
    "trusted proxies, whose X-Forwarded-For counts: addresses or networks (10.0.0.0/8)",
  ),
  "client.allowed_origins": live(
    origins,
    "",
    "origins of web pages that may use this node: https://app.example.com, or * for all",
  ),

  "gossip.bind": setting(address, "127.0.0.1:7002", "address for gossip between members (UDP and TCP)"),
  "gossip.advertise": optional(
    address,
    "address at which other members reach this node; may be a host name",
    "gossip.bind",
  ),
  // Behind NAT a node has a different address for each side.
  "gossip.advertise_to": setting(regionAddresses, "", "address for the members of other regions: region=ip:port"),
  // geo accepts slow links but finds failures later. local finds them within a second but suspects members under load.
  "gossip.profile": setting(
    oneOf("lan", "geo", "wan", "local"),
    "lan",
    "timing of failure detection, the same on all members",
  ),
  // Each of these replaces one constant of the profile. gossip/swim/profile.ts says what gets worse in each direction.
  "gossip.probe_interval": ofProfile(duration(10), "how often each member probes another"),
  "gossip.probe_timeout_min": ofProfile(
    duration(1),
    "shortest wait for a response to a probe before other members are asked to probe",
  ),
  "gossip.probe_timeout_max": ofProfile(
    duration(1),
    "longest wait for a response to a probe before other members are asked to probe",
  ),
  "gossip.indirect_probes": ofProfile(integer(0, 16), "how many other members are then asked to probe"),
  "gossip.suspicion_multiplier": ofProfile(
    integer(1, 100),
    "time for a suspected member to refute, in probe intervals times log10 of the pool's size",
  ),
  "gossip.suspicion_max_factor": ofProfile(
    integer(1, 100),
    "how many times longer this is while no other member confirms the suspicion",
  ),
  "gossip.awareness_max": ofProfile(
    integer(0, 8),
    "most extra probe intervals that a member waits while it doubts its own health",
  ),
  "gossip.interval": ofProfile(duration(10), "how often a member sends news to others"),
  "gossip.fan_out": ofProfile(integer(1, 16), "to how many members it sends news each time"),
  "gossip.retransmit_multiplier": ofProfile(
    integer(1, 16),
    "how many times each piece of news is sent, times log10 of the pool's size",
  ),
  "gossip.push_pull_interval": ofProfile(
    duration(100),
    "how often a member compares its whole member list with another one",
  ),
  "gossip.to_the_dead": ofProfile(
    duration(0),
    "how long a dead member still gets news, so that it can refute its death",
  ),
  "gossip.reconnect_interval": ofProfile(duration(100), "how often members try to reach a dead member again"),
  "gossip.reclaim_after": ofProfile(duration(1000), "after what time members that died or left are forgotten"),
  "gossip.seed_retry_max": ofProfile(duration(100), "longest pause between attempts to reach a missing seed"),
  "gossip.region_aware": ofProfile(boolean, "choose members to probe through, and to gossip with, by their region"),
  "gossip.label": setting(
    text(64),
    "",
    "name of the pool: packets with another label are dropped; required if not on loopback",
  ),

  "gossip.compress": setting(boolean, "true", "compress messages that become shorter"),
  "gossip.keys": setting(gossipKeys, "", "AES keys in base64: the first one encrypts, all of them decrypt"),
  // Set both to false while a pool changes to encryption: first all nodes get keys, then all encrypt, then all require it.
  "gossip.verify_incoming": setting(boolean, "true", "if there are keys: drop gossip that is not encrypted"),
  "gossip.verify_outgoing": setting(boolean, "true", "if there are keys: encrypt the gossip that this node sends"),

  "raft.heartbeat_interval": optional(
    duration(10, 10_000),
    "how often the leader of the Raft group sends heartbeats; the same on all voters",
    "100ms; with gossip.profile geo or wan 300ms",
  ),
  "raft.election_timeout": optional(
    duration(100, 60_000),
    "how long voters wait for their leader before they elect another one; the same on all voters",
    "1s; with gossip.profile geo or wan 3s",
  ),

  "peer.bind": setting(address, "127.0.0.1:7003", "address for data between nodes (TCP)"),
  "peer.advertise": optional(address, "address at which other nodes reach this node", "peer.bind"),
  "peer.advertise_to": setting(regionAddresses, "", "address for the nodes of other regions: region=host:port"),

  "postgres.bind": optional(address, "address for SQL queries from Postgres clients (TCP)", "off"),

  "redis.bind": optional(address, "address for Redis clients (TCP); its usual port is 6379", "off"),
  "redis.bucket": setting(redisBucket, "redis", "bucket of Redis' database 0; database 2 is this name with -db2"),
  "redis.scripts": live(boolean, "true", "run the Lua scripts of Redis clients"),
  "redis.set_nx": live(
    oneOf("node", "majority"),
    "node",
    "who checks that the key of a SET NX is absent: this node, or a majority, so that only one client succeeds",
  ),

  "hkp.bind": optional(address, "address of the OpenPGP key server (TCP); its usual port is 11371", "off"),
  "hkp.without_token": live(
    oneOf("nothing", "read", "add"),
    "read",
    "if the node requires tokens: what clients of the key server may do without one",
  ),
  // gpg skips a certificate without a name, unless it has the key already.
  "hkp.show_names": setting(
    oneOf("all", "confirmed"),
    "all",
    "confirmed: show only addresses that `starling pgp confirm` named; gpg can't receive a new key without one",
  ),
  "hkp.uploads_per_minute": live(
    integer(1, 1_000_000),
    "60",
    "most certificates that one address may upload in a minute without a token; loopback has no limit",
  ),

  "consul.bind": optional(
    address,
    "address for Consul's clients, which register and find services (TCP); its usual port is 8500",
    "off",
  ),
  // Clouds serve the secrets of a machine at link-local addresses, and at some of fd00::/8.
  "consul.check_networks": live(
    networks,
    PRIVATE_NETWORKS,
    "networks that the HTTP and TCP checks of services may connect to",
  ),
  "dns.bind": optional(address, "address for DNS queries about services (UDP and TCP); its usual port is 8600", "off"),
  "dns.networks": {
    ...optional(
      networks,
      "networks that may send DNS queries, which carry no tokens; required if dns.bind is not on loopback",
      "loopback and the private networks",
    ),
    isLive: true,
  },

  "s3.bind": optional(address, "address of the object store for S3's clients (TCP); its usual port is 9000", "off"),
  "s3.domain": setting(domainNames, "", "domain under which a host names a bucket, as in photos.s3.example.com"),
  "s3.keep": live(duration(0), "24h", "how long a node keeps the files of a deleted object, for undo"),
  "s3.sweep_every": live(duration(1000), "24h", "how often a node looks for files that no object needs"),

  "cluster.id": optional(text(64), "the cluster's id", "made at the first start, kept in cluster.json"),
  "cluster.name": optional(text(64), "the cluster's display name", "starling, or as cluster.json says"),
  "cluster.salt": optional(
    secret,
    "secret salt for hashes of keys, in hex",
    "made at the first start, kept in cluster.json",
  ),
  "cluster.seeds": setting(
    seeds,
    "",
    "addresses of first members, host:port, or sources that know them (docs/operate/gossip.md)",
  ),
  "cluster.dns_server": optional(
    literalAddress,
    "DNS server that looks up the names in cluster.seeds",
    "the system's DNS",
  ),
  "cluster.consul_token": setting(token, "", "token for the Consul servers in cluster.seeds"),
  "cluster.kubernetes_api": setting(
    address,
    "kubernetes.default.svc:443",
    "Kubernetes API for the services in cluster.seeds; inside a pod, found by itself",
  ),
  "cluster.kubernetes_credentials": setting(
    path,
    "/var/run/secrets/kubernetes.io/serviceaccount",
    "directory with the files token and ca.crt for the Kubernetes API",
  ),
  // A node whose seeds don't respond must not bootstrap a second cluster next to the first.
  "cluster.bootstrap_expect": optional(
    integer(1, FOUNDERS_MAX),
    "how many nodes bootstrap the cluster together; if more than one, cluster.id and cluster.salt are required",
    "1 without seeds; with seeds, the node waits for `starling init` or `starling join`",
  ),
  // docs/operate/security.md says what an attacker can do with this secret.
  "cluster.secret_file": setting(
    path,
    "",
    "file with a secret that all nodes share: nodes that have it may join without a token",
  ),
  "cluster.expect": setting(
    nodeAddresses,
    "",
    "the nodes that bootstrap the cluster, in the same order on all: [name=]host:port of their HTTP API; needs cluster.secret_file, unless the nodes require no token and use loopback or security.insecure",
  ),
  "cluster.owners": optional(owners, "all nodes that hold the data, each as ID/REGION@PEER_ADDRESS", "this node alone"),

  // Shorter: changes that a push missed are found sooner, but each time costs a round of vectors per peer (some kB for 64
  // partitions).
  "replication.sync_interval": setting(duration(20), "2s", "how often nodes compare their data"),
  // Longer: nodes that were down for longer can still catch up from the log. Shorter: less disk space, but such nodes need a snapshot
  // sooner.
  "replication.history": live(duration(0), "24h", "how long changes stay in the log"),
  "replication.log_max_bytes": live(
    size(MIB, 1024 * GIB),
    "4GiB",
    "largest size of the log; above it, the oldest changes are removed",
  ),
  "replication.journal_max_bytes": live(
    size(MIB, 1024 * GIB),
    "1GiB",
    "largest size of the journal, which keeps values removed by resolved conflicts for 7 days; above it, the oldest are removed",
  ),

  "replication.compress": live(boolean, "true", "compress changes and snapshots that go to other regions"),
  "replication.region_bytes_per_second": {
    ...optional(
      size(64 * 1024, 1024 * GIB),
      "most bytes of changes and snapshots that this node sends to other regions in a second; new changes go first",
      "no limit",
    ),
    isLive: true,
  },

  // Shorter: a lost replica is rebuilt sooner, but a long restart moves all shards of the node.
  "homes.give_up_after": live(
    duration(10_000),
    "30m",
    "how long a holder may be unreachable before other nodes of its region take its shards; the leader's value applies",
  ),
  "homes.balance_load": live(
    boolean,
    "false",
    "move shards away from a node that stays much busier than the others of its region; the leader's value applies",
  ),

  // docs/concepts/consistency.md, Consistency levels.
  "consistency.write": live(
    level("w"),
    "auto",
    "level of writes for which neither the request (w) nor the bucket's policy names one",
  ),
  "consistency.read": live(
    level("r"),
    "node",
    "level of reads for which neither the request (r) nor the bucket's policy names one",
  ),

  "clock.max_drift": setting(
    duration(1),
    "500ms",
    "if this node's clock differs more from the others', its writes are marked as clock-suspect",
  ),

  "limits.key_bytes": live(size(1, 1024), "1KiB", "largest key"),
  "limits.value_bytes": live(size(1, RECORD_BYTES_MAX), "1MiB", "largest value"),
  "limits.row_bytes": live(size(1, RECORD_BYTES_MAX), "4MiB", "largest record, with all its concurrent values"),
  "limits.siblings": live(
    integer(2, 1024),
    "64",
    "most concurrent values of one register; a write that would add more is refused",
  ),
  "limits.body_bytes": live(size(1024, GIB), "16MiB", "largest body of a request, except imports"),
  "limits.line_bytes": {
    ...optional(size(1024, 256 * MIB), "longest line of an import", "8 times limits.row_bytes"),
    isLive: true,
  },
  "limits.batch_items": live(integer(1, 100_000), "1000", "most items in one batch request"),
  "limits.ops_per_request": live(integer(1, 100_000), "1000", "most operations on one key in one request"),
  "limits.header_bytes": setting(size(1024, MIB), "64KiB", "largest headers of a request"),
  "limits.connections": live(integer(1, 1_000_000), "4096", "most open client connections"),
  "limits.request_timeout": live(duration(100), "30s", "time in which a whole request must arrive"),
  // If this is shorter than a load balancer's own limit, the balancer sends requests into closing connections. If it is longer,
  // idle clients occupy connections.
  "limits.idle_timeout": live(duration(1000), "65s", "how long an idle client connection stays open"),
  "limits.queued_writes": live(
    integer(1, 1_000_000),
    "10000",
    "most writes that wait for a commit; further ones get 503",
  ),
  "limits.memory_bytes": optional(
    size(MEMORY_BYTES_MIN, 1024 * GIB),
    "memory that this node may use; its caches, buffers and budgets derive from it",
    "the cgroup's limit, or else the machine's memory",
  ),
  "limits.cache_bytes": {
    ...optional(size(MIB, 64 * GIB), "memory for a cache of rows", "1/32 of limits.memory_bytes, at most 64MiB"),
    isLive: true,
  },
  "limits.document_bytes": live(size(1024, RECORD_BYTES_MAX), "8MiB", "largest document of Yjs or Automerge"),
  "limits.open_documents": live(
    integer(1, 100_000),
    "1000",
    "most documents in memory; while all of them are being edited, another one gets 503",
  ),

  // Changed files are used from the next connection on.
  "security.tls_cert": setting(path, "", "PEM file: this node's certificate, for its clients and peers"),
  "security.tls_key": setting(path, "", "PEM file: the certificate's key"),
  "security.tls_ca": setting(path, "", "PEM file: the authority of all nodes' certificates"),
  // This must not be the authority of the nodes: otherwise a client's certificate could pass as a node's.
  "security.client_ca": setting(
    path,
    "",
    "PEM file: the authority of clients' certificates; without it, clients can only show tokens",
  ),
  // docs/operate/encryption.md describes the file. It must lie outside the data directory, so that no copy of that directory contains the
  // keys.
  "security.key_file": setting(path, "", "file with the keys of encrypted buckets, one line for each: BUCKET KEY"),
  "security.key_command": setting(
    text(4096),
    "",
    "instead of security.key_file: a command that prints the key of $STARLING_BUCKET",
  ),
  // For the time in which a running cluster gets its certificates (docs/operate/security.md).
  "security.peers": setting(
    oneOf("tls", "both"),
    "tls",
    "tls: with a certificate, nodes accept only TLS from each other; both: they also accept plain text",
  ),
  // Nodes renew their certificates after half of this time.
  "security.certificate_life": setting(
    duration(1000, 3_650 * DAY_MS),
    "90d",
    "how long the certificates are valid that this node issues",
  ),
  // The first token is made with the token in the data directory (docs/operate/access.md).
  "security.clients": setting(
    oneOf("auto", "open", "tokens"),
    "auto",
    "tokens: clients must show a token or a certificate; open: they need none; auto: tokens if the cluster has an issuer, else open",
  ),
  "security.insecure": setting(
    boolean,
    "false",
    "allow addresses that are not on loopback without encryption or tokens",
  ),
  "security.any_origin": live(boolean, "false", "allow client.allowed_origins = * on a node that is not on loopback"),

  // All nodes need the same four settings, because any of them may make the next backup.
  "backup.to": live(pathOrUrl, "", "where backups go: a directory, or s3://bucket/prefix; empty: nowhere"),
  "backup.every": live(duration(1000), "15m", "how often a backup is made, at least"),
  "backup.keep": live(duration(HOUR_MS, 3_650 * DAY_MS), "30d", "how far back the data can be restored"),
  "backup.key_file": live(path, "", "file with a key of 32 bytes in base64, which encrypts all backup files"),

  "log.level": live(
    oneOf("debug", "info", "warn", "error", "silent"),
    "info",
    "lowest level of messages that are written",
  ),
  "log.format": live(oneOf("json", "pretty"), "json", "json: one JSON object per line; pretty: human-readable"),

  "tracing.endpoint": setting(
    webAddress,
    "",
    "OpenTelemetry collector that gets traces of requests (OTLP over HTTP): http://127.0.0.1:4318",
  ),
  "tracing.ratio": setting(
    share,
    "0",
    "share of the requests that are traced; a caller with a token decides by its header traceparent",
  ),

  "dev.enabled": setting(boolean, "false", "offer PUT /v1/dev/network, which simulates network partitions and delays"),
} satisfies { [key: string]: Setting<never> | Setting<unknown> };

export type SettingName = keyof typeof SETTINGS;
type ValueOf<S> = S extends Setting<infer T> ? T : never;
/** The effective value of every setting. */
export type Values = { readonly [K in SettingName]: ValueOf<(typeof SETTINGS)[K]> };

export const SETTING_NAMES = Object.keys(SETTINGS) as SettingName[];

/** The value as users see it, without secrets. */
export function shownValue(name: SettingName, value: unknown): string {
  const { kind, derived }: Setting<unknown> = SETTINGS[name] as Setting<unknown>;
  return value === null ? `(${derived})` : kind.show(value);
}

/** Like `shownValue`, for logs and remote callers: it also hides a command, which may have a secret among its arguments. */
export function redactedValue(name: SettingName, value: unknown): string {
  return name === "security.key_command" && value !== "" ? "(a command)" : shownValue(name, value);
}

/** `gossip.bind` → `STARLING_GOSSIP_BIND`. */
export function environmentName(name: SettingName): string {
  return `STARLING_${name.replace(".", "_").toUpperCase()}`;
}
