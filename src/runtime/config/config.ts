import { ipToBytes, isWildcard, PROFILES, type Profile, profileProblems } from "../../../gossip/index.ts";
import { isLoopbackHost } from "../../kernel/host-port.ts";
import { formatAddress } from "../env/env.ts";
import { electionProblems } from "./election.ts";
import { exposureProblems, impliedNames } from "./listeners.ts";
import { badConfig } from "./resolve.ts";
import type { Values } from "./settings.ts";
import type { ClusterConfig, ClusterStart, Config, Following } from "./types.ts";

// Builds the typed configuration from the settings, and validates their combinations before a node starts.

/** The identity of a cluster that no setting names. A node saves it beside its data (cluster.json). */
export interface OwnCluster {
  readonly id: string;
  readonly salt: Uint8Array;
  /** Null: use the name in the settings. */
  readonly name: string | null;
  /** A founder bootstrapped its cluster alone. A member joined, or bootstrapped the cluster with others. */
  readonly role: "founder" | "member" | "follower";
  /** Present exactly for a follower. */
  readonly following?: Following;
  /** Gossip addresses of members (`host:port`), as the member that let this node in sent them. */
  readonly seeds: readonly string[];
  /** Label of the members' gossip; empty: no label. Used if no setting names another. */
  readonly label: string;
  /** A node has run in this directory, so the directory must have data. `starling init` leaves one that has none. */
  readonly hasRun?: true;
}

/** Checks combinations of settings.
 *  @returns sentences that say what to do; empty if all is well
 *  @param isEncrypted true if everything that the node sends to others is encrypted */
export function problemsOf(values: Values, isEncrypted = hasKeys(values)): string[] {
  return [
    ...listenerProblems(values, isEncrypted),
    ...keyProblems(values),
    ...clusterProblems(values),
    ...profileProblems(profileOf(values)).map((problem) => `gossip: ${problem}`),
    ...electionProblems(values),
  ];
}

/** True if `makeConfig` needs an `OwnCluster`. */
export function needsOwnCluster(values: Values): boolean {
  return values["cluster.id"] === null;
}

/** Whether a node without cluster.json may bootstrap a cluster alone. If it has seeds, there may be a cluster that it can't reach
 *  yet. If other machines can reach it, it may have been a member of their cluster and lost its disk. So with several machines, a
 *  setting must say which nodes bootstrap. */
export function mayBootstrapAlone(values: Values): boolean {
  const isForOthers = values["cluster.seeds"].length > 0 || othersAddress(values) !== null;
  return !isForOthers || values["cluster.bootstrap_expect"] === 1;
}

/** Whether a node without a cluster looks for one among the nodes that it expects, or else bootstraps one with them. */
export function joinsByItself(values: Values): boolean {
  return values["cluster.expect"].length > 0;
}

/** Whether everybody who reaches this node may do everything, such as making a join token. No secret could then keep a node out.
 *  Under `auto`, this holds only while the cluster has no issuer, which a member must check too. */
export function isOpenToAll(values: Values): boolean {
  return (
    values["security.clients"] !== "tokens" &&
    values["security.tls_cert"] === "" &&
    values["cluster.secret_file"] === ""
  );
}

/** An address at which nodes on other machines reach this one; null if they can't. */
export function othersAddress(values: Values): string | null {
  const addresses = (["gossip", "peer"] as const).flatMap((listener) => [
    values[`${listener}.advertise`] ?? values[`${listener}.bind`],
    ...values[`${listener}.advertise_to`].values(),
  ]);
  const reachable = addresses.find(({ host }) => !isLoopbackHost(host));
  return reachable ? formatAddress(reachable) : null;
}

/** Throws InputError `bad-config` with all problems. `kept` is used if the settings name no cluster.
 *  @param isLost this node was in a cluster with others and has lost its data, so it must not bootstrap one alone */
export function makeConfig(values: Values, kept: OwnCluster | null, isLost = false): Config {
  // If the settings name a cluster, cluster.json is ignored.
  const own = needsOwnCluster(values) ? kept : null;
  return { ...configOfNode(values, own?.label), cluster: makeCluster(values, own, isLost) };
}

/** The part of the configuration that is known before the node has a cluster. Throws InputError `bad-config` with all
 *  problems.
 *  @param isEncrypted see `problemsOf` */
export function configOfNode(values: Values, label = "", isEncrypted?: boolean): Omit<Config, "cluster"> {
  const problems = problemsOf(values, isEncrypted);
  if (problems.length > 0) throw badConfig(problems);
  return {
    settings: values,
    node: {
      id: values["node.id"],
      region: values["node.region"],
      zone: values["node.zone"],
      dataDir: values["node.data_dir"],
    },
    client: {
      bind: values["client.bind"],
      advertise: values["client.advertise"] ?? values["client.bind"],
      names: values["client.names"],
      impliedNames: impliedNames(values),
      allowedOrigins: values["client.allowed_origins"],
      proxies: values["client.proxies"],
    },
    gossip: {
      bind: values["gossip.bind"],
      advertise: values["gossip.advertise"] ?? values["gossip.bind"],
      advertiseTo: values["gossip.advertise_to"],
      profile: profileOf(values),
      label: values["gossip.label"] || label,
      compress: values["gossip.compress"],
      keys: values["gossip.keys"],
      verifyIncoming: values["gossip.verify_incoming"],
      verifyOutgoing: values["gossip.verify_outgoing"],
    },
    peer: {
      bind: values["peer.bind"],
      advertise: values["peer.advertise"] ?? values["peer.bind"],
      advertiseTo: values["peer.advertise_to"],
    },
    ...(values["postgres.bind"] && { postgres: { bind: values["postgres.bind"] } }),
    tls: tlsOf(values),
    keySource: keySourceOf(values),
    replication: {
      syncIntervalMs: values["replication.sync_interval"],
      historyMs: values["replication.history"],
      logMaxBytes: values["replication.log_max_bytes"],
      journalMaxBytes: values["replication.journal_max_bytes"],
    },
    clock: { maxDriftMs: values["clock.max_drift"] },
    limits: makeLimits(values),
    log: { level: values["log.level"], format: values["log.format"] },
    // The trial issuer of `starling dev` doesn't close its cluster.
    clients: values["security.clients"] === "auto" && values["dev.enabled"] ? "open" : values["security.clients"],
    dev: values["dev.enabled"],
  };
}

/** Undefined if clients and peers use plain text. */
function tlsOf(values: Values): Config["tls"] {
  const { "security.tls_cert": cert, "security.tls_key": key, "security.tls_ca": ca } = values;
  const { "security.client_ca": clients, "security.peers": peers } = values;
  if (cert === "") return undefined;
  return { cert, key, ca, ...(clients !== "" && { clients }), ...(peers === "both" && { takesPlain: true }) };
}

export function keySourceOf(values: Pick<Values, "security.key_file" | "security.key_command">): Config["keySource"] {
  const { "security.key_file": file, "security.key_command": command } = values;
  return file !== "" ? { file } : command !== "" ? { command } : undefined;
}

/** The named profile, changed by the settings that replace parts of it. */
function profileOf(values: Values): Profile {
  const named = PROFILES[values["gossip.profile"]];
  return {
    probeIntervalMs: values["gossip.probe_interval"] ?? named.probeIntervalMs,
    probeTimeoutMsMin: values["gossip.probe_timeout_min"] ?? named.probeTimeoutMsMin,
    probeTimeoutMsMax: values["gossip.probe_timeout_max"] ?? named.probeTimeoutMsMax,
    indirectProbes: values["gossip.indirect_probes"] ?? named.indirectProbes,
    suspicionMultiplier: values["gossip.suspicion_multiplier"] ?? named.suspicionMultiplier,
    suspicionMaxFactor: values["gossip.suspicion_max_factor"] ?? named.suspicionMaxFactor,
    awarenessMax: values["gossip.awareness_max"] ?? named.awarenessMax,
    gossipIntervalMs: values["gossip.interval"] ?? named.gossipIntervalMs,
    gossipFanOut: values["gossip.fan_out"] ?? named.gossipFanOut,
    retransmitMultiplier: values["gossip.retransmit_multiplier"] ?? named.retransmitMultiplier,
    pushPullIntervalMs: values["gossip.push_pull_interval"] ?? named.pushPullIntervalMs,
    gossipToTheDeadMs: values["gossip.to_the_dead"] ?? named.gossipToTheDeadMs,
    reconnectIntervalMs: values["gossip.reconnect_interval"] ?? named.reconnectIntervalMs,
    reclaimMs: values["gossip.reclaim_after"] ?? named.reclaimMs,
    seedRetryMsMax: values["gossip.seed_retry_max"] ?? named.seedRetryMsMax,
    regionAware: values["gossip.region_aware"] ?? named.regionAware,
  };
}

function makeCluster(values: Values, own: OwnCluster | null, isLost: boolean): ClusterConfig {
  const id = values["cluster.id"] ?? own?.id;
  const salt = values["cluster.salt"] ?? own?.salt;
  if (id === undefined || salt === undefined) throw badConfig(["cluster.id and cluster.salt are missing"]);
  const name = values["cluster.name"];
  if (own && own.name !== null && name !== null && own.name !== name)
    throw badConfig([
      `cluster.name is ${name}, but the data directory belongs to cluster ${own.name}: leave cluster.name out`,
    ]);
  const start: ClusterStart = own?.following
    ? { kind: "follower", ...own.following }
    : startOf(values, isLost, own?.role === "member");
  return {
    id,
    name: name ?? own?.name ?? DEFAULT_NAME,
    salt,
    seeds: [...new Set([...(own?.seeds ?? []), ...values["cluster.seeds"]])].slice(0, SEEDS_MAX),
    start,
    lookups: {
      dnsServer: values["cluster.dns_server"],
      consulToken: values["cluster.consul_token"],
      kubernetesApi: values["cluster.kubernetes_api"],
      kubernetesCredentials: values["cluster.kubernetes_credentials"],
    },
    owners:
      values["cluster.owners"] ??
      (start.kind === "joined" || start.kind === "follower"
        ? []
        : [{ id: values["node.id"], region: values["node.region"] }]),
  };
}

/** Settings that make a node write as itself, need files that only members have, or would let it bootstrap its cluster again. */
const MEMBER_ONLY_SETTINGS = [
  "s3.bind",
  "redis.bind",
  "hkp.bind",
  "consul.bind",
  "dns.bind",
  "backup.to",
  "cluster.id",
] as const;

/** Throws InputError `bad-config`. */
export function mustSuitFollower(values: Values): void {
  const named = MEMBER_ONLY_SETTINGS.filter((name) => values[name]);
  if (named.length > 0)
    throw badConfig(named.map((name) => `${name} is set, but this node is a follower: set it at members only`));
}

export const DEFAULT_NAME = "starling";
/** Most seeds that gossip tries. */
const SEEDS_MAX = 64;

function startOf(values: Values, isLost: boolean, isMember: boolean): ClusterStart {
  const count = values["cluster.bootstrap_expect"] ?? 1;
  const owners = values["cluster.owners"];
  // Nodes that bootstrap together first ask each other whether a cluster exists.
  if (owners !== null && (owners.length > 1 || !isLost)) return { kind: "owners" };
  if (count > 1) return { kind: "expect", count };
  return { kind: isLost || isMember ? "joined" : "alone" };
}

/** How much longer a record can be as a line of an export: bytes become base64, quotes get a backslash, and a control character
 *  takes six bytes. */
export const LINE_BYTES_PER_ROW_BYTE = 8;

function makeLimits(values: Values): Config["limits"] {
  return {
    keyBytes: values["limits.key_bytes"],
    valueBytes: values["limits.value_bytes"],
    rowBytes: values["limits.row_bytes"],
    siblings: values["limits.siblings"],
    bodyBytes: values["limits.body_bytes"],
    lineBytes: values["limits.line_bytes"] ?? LINE_BYTES_PER_ROW_BYTE * values["limits.row_bytes"],
    batchItems: values["limits.batch_items"],
    opsPerRequest: values["limits.ops_per_request"],
    headerBytes: values["limits.header_bytes"],
    connections: values["limits.connections"],
    requestTimeoutMs: values["limits.request_timeout"],
    idleTimeoutMs: values["limits.idle_timeout"],
    queuedWrites: values["limits.queued_writes"],
    cacheBytes: values["limits.cache_bytes"],
    documentBytes: values["limits.document_bytes"],
    openDocuments: values["limits.open_documents"],
  };
}

const LISTENERS = ["client", "gossip", "peer"] as const;

const TLS_FILES = ["security.tls_cert", "security.tls_key", "security.tls_ca"] as const;

function tlsProblems(values: Values): string[] {
  const missing = TLS_FILES.filter((name) => values[name] === "");
  if (missing.length === TLS_FILES.length && values["security.client_ca"] !== "")
    return ["security.client_ca: client certificates need TLS: set security.tls_cert, too"];
  return missing.length === 0 || missing.length === TLS_FILES.length
    ? []
    : [
        `${missing.join(" and ")} must be set, too: TLS needs a certificate, its key and the nodes' certificate authority`,
      ];
}

function hasKeys(values: Values): boolean {
  return values["security.tls_cert"] !== "" && values["gossip.keys"].length > 0;
}

function keyProblems(values: Values): string[] {
  const { "security.key_file": file, "security.key_command": command, "node.data_dir": dataDir } = values;
  if (file !== "" && command !== "") return ["security.key_file and security.key_command are both set: leave one out"];
  const [path, folder] = [plainPath(file), plainPath(`${dataDir}/`)];
  return file !== "" && path.startsWith(folder) && !path.startsWith(`${folder}../`)
    ? [`security.key_file lies in ${dataDir}: whoever gets a copy of the data would get its keys; put it elsewhere`]
    : [];
}

/** Removes parts of a path that have no effect, such as `./` and a second slash. */
function plainPath(path: string): string {
  return (path.startsWith("/") ? path : `./${path}`).replaceAll(/\/(?:\.?\/)+/g, "/");
}

function listenerProblems(values: Values, isEncrypted: boolean): string[] {
  const problems: string[] = [...tlsProblems(values), ...exposureProblems(values, isEncrypted)];
  const exposed = LISTENERS.filter((listener) => !isLoopbackHost(values[`${listener}.bind`].host));
  for (const listener of exposed)
    if (isWildcard((values[`${listener}.advertise`] ?? values[`${listener}.bind`]).host))
      problems.push(
        `other hosts can't connect to the wildcard address of ${listener}: set ${listener}.advertise to the address at which they reach it`,
      );
  if (
    exposed.length > 0 &&
    values["gossip.label"] === "" &&
    values["gossip.keys"].length === 0 &&
    values["security.insecure"]
  )
    problems.push(
      "gossip.label (or gossip.keys) is needed off loopback: without it, two clusters on one network can merge by accident",
    );
  if (values["client.allowed_origins"].includes("*") && exposed.includes("client") && !values["security.any_origin"])
    problems.push(
      "client.allowed_origins = * lets any web page use this node through its visitors' browsers: name the origins, or set " +
        "security.any_origin = true if you mean it",
    );
  for (const [region, at] of values["gossip.advertise_to"])
    if (!ipToBytes(at.host) || isWildcard(at.host) || at.port === 0)
      problems.push(`gossip.advertise_to: members of ${region} need an IP and a port, not ${formatAddress(at)}`);
  for (const [region, at] of values["peer.advertise_to"])
    if (isWildcard(at.host) || at.port === 0)
      problems.push(`peer.advertise_to: members of ${region} cannot connect to ${formatAddress(at)}`);
  if (values["dev.enabled"] && !isLoopbackHost(values["client.bind"].host))
    problems.push("dev.enabled lets any client cut this node's network: keep client.bind on loopback, or turn it off");
  return [...problems, ...portProblems(values)];
}

function portProblems(values: Values): string[] {
  const seen = new Map<string, string>();
  const problems: string[] = [];
  for (const listener of LISTENERS) {
    const at = formatAddress(values[`${listener}.bind`]);
    const other = seen.get(at);
    if (other !== undefined && values[`${listener}.bind`].port !== 0)
      problems.push(`${other}.bind and ${listener}.bind are both ${at}: each listener needs its own port`);
    seen.set(at, listener);
  }
  return problems;
}

function clusterProblems(values: Values): string[] {
  const { "cluster.id": id, "cluster.salt": salt, "cluster.owners": owners, "node.id": self } = values;
  if ((id === null) !== (salt === null))
    return [
      `cluster.${id === null ? "salt" : "id"} is set: cluster.${id === null ? "id" : "salt"} must be set with it`,
    ];
  if (id === "") return ["cluster.id is empty"];
  const problems = bootstrapProblems(values);
  if (problems.length > 0) return problems;
  if (id === null && owners !== null)
    return ["cluster.owners is set: all owners need the same cluster.id and cluster.salt, so set these too"];
  if (owners === null) return [];
  const ownEntry = owners.find((owner) => owner.id === self);
  if (!ownEntry)
    return [`cluster.owners must name this node (${self}), because each node that starts with this list is an owner`];
  if (ownEntry.region !== values["node.region"])
    return [`node.region is ${values["node.region"]}, but cluster.owners puts ${self} into ${ownEntry.region}`];
  return [];
}

function secretProblem(values: Values): string | null {
  if (!joinsByItself(values)) return null;
  const others = (["cluster.id", "cluster.owners", "cluster.bootstrap_expect"] as const).filter(
    (name) => values[name] !== null,
  );
  if (others.length > 0)
    return `cluster.expect and ${others.join(" and ")} both say which nodes bootstrap the cluster: leave ${others.join(" and ")} out`;
  const expected = values["cluster.expect"];
  const portless = expected.find(({ address }) => address.port === 0);
  if (portless) return `cluster.expect: ${portless.name ?? portless.address.host} needs the port of its HTTP API`;
  const isTrusted = values["security.insecure"] || expected.every(({ address }) => isLoopbackHost(address.host));
  return values["cluster.secret_file"] === "" && !(isTrusted && isOpenToAll(values))
    ? "cluster.expect is set: the nodes authenticate each other with a shared secret, so set cluster.secret_file, too"
    : null;
}

/** Finds settings by which a node would bootstrap a cluster by accident, or a second time. */
function bootstrapProblems(values: Values): string[] {
  const { "cluster.id": id, "cluster.owners": owners, "cluster.bootstrap_expect": expect } = values;
  if (values["cluster.name"] === "") return ["cluster.name is empty: leave it out, or name the cluster"];
  const secret = secretProblem(values);
  if (secret !== null) return [secret];
  if (expect !== null && owners !== null)
    return [
      "cluster.bootstrap_expect and cluster.owners both say which nodes bootstrap the cluster: leave one of them out",
    ];
  if (expect !== null && expect > 1 && id === null)
    return [
      `cluster.bootstrap_expect is ${expect}: all ${expect} nodes need the same cluster.id and cluster.salt, so set these too`,
    ];
  if (id !== null && owners === null && expect === null && values["cluster.seeds"].length > 0)
    return [
      "cluster.id and cluster.seeds are set, and nothing says which nodes bootstrap the cluster: set cluster.owners or " +
        "cluster.bootstrap_expect (1 on the one node that bootstraps it alone), or leave cluster.id out and let the node join",
    ];
  return [];
}
