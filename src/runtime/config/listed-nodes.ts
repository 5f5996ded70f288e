import { isLoopbackHost } from "../../kernel/host-port.ts";
import { formatAddress } from "../env/env.ts";
import type { SettingName, Values } from "./settings.ts";

// Turns the node lists of other systems, CLUSTER_NODES and CLUSTER_SEEDS, into the settings with which those nodes form a Starling cluster.
// In those systems, nodes use one port to talk to each other. In Starling, gossip has its own port, and bootstrap uses the API's port.

export type Environment = ReadonlyMap<string, string>;

interface ListedNode {
  readonly name: string | undefined;
  readonly host: string;
  readonly port: number | undefined;
}

const GOSSIP_PORT = 7002;
/** Nodes that share a machine gossip this far from their RPC port, as the cluster bus of Redis does. */
const GOSSIP_PORT_OFFSET = 10_000;
const PORT_MAX = 65_535;
const ENTRY = /^(?:([^[\]]*)[=@]|([^:[\]]+):(?=[^:]+:\d+$))?\[?(.*?)\]?(?::(\d+))?$/;

function entriesOf(environment: Environment, variable: string): string[] {
  return (environment.get(variable) ?? "").split(/[\s,]+/).filter((entry) => entry !== "");
}

/** A node may have its name before its address: `n2=10.0.0.2:7000`, also with `@` or `:`. */
function nodeOf(entry: string): ListedNode {
  const [, name, nameBeforeColon, host = entry, port] = ENTRY.exec(entry) ?? [];
  return { name: name ?? nameBeforeColon, host, port: port === undefined ? undefined : Number(port) };
}

/** The gossip addresses of the nodes in both lists. */
export function seedsOf(_: string, environment: Environment): string {
  const gossipPort = Number(environment.get("STARLING_GOSSIP_BIND")?.split(":").at(-1) ?? GOSSIP_PORT);
  const rpcPort = Number(environment.get("NODE_RPC_PORT"));
  const entries = ["CLUSTER_SEEDS", "CLUSTER_NODES"].flatMap((variable) => entriesOf(environment, variable));
  const seeds = entries.map((entry) => {
    if (entry.includes("://")) return entry;
    const { host, port = gossipPort } = nodeOf(entry);
    return formatAddress({ host, port: port === rpcPort ? gossipPort : port });
  });
  return [...new Set(seeds)].join(",");
}

/** The variable that lists the bootstrap nodes. */
export function foundersVariable(environment: Environment): string {
  return entriesOf(environment, "CLUSTER_NODES").length > 0 ? "CLUSTER_NODES" : "CLUSTER_SEEDS";
}

/** The nodes that bootstrap the cluster; empty if the lists don't determine them. */
export function listedFounders(environment: Environment): ListedNode[] {
  const variable = foundersVariable(environment);
  const entries = [...new Set(entriesOf(environment, variable))];
  // A lone seed has no other node to check with, so with a wiped disk it would bootstrap a second cluster.
  if (variable === "CLUSTER_SEEDS" && entries.length < 2) return [];
  return entries.some((entry) => entry.includes("://")) ? [] : entries.map(nodeOf);
}

/** False only for the usual spellings of "off", so that a mistyped value never switches a protection off. Undefined if unset. */
export function isOn(value: string | undefined): boolean | undefined {
  return value ? !/^(?:false|no|off|0)$/i.test(value.trim()) : undefined;
}

const FOUNDING = ["cluster.id", "cluster.owners", "cluster.bootstrap_expect", "cluster.seeds"] as const;
const BINDS = ["client.bind", "gossip.bind", "peer.bind"] as const;

/** The settings that the list of bootstrap nodes implies. They never replace a setting that was given under its Starling name.
 *  @param values what all sources say without these */
export function impliedSettings(
  environment: Environment,
  values: Values,
  isOwn: (name: SettingName) => boolean,
): ReadonlyMap<SettingName, string> {
  const nodes = listedFounders(environment);
  if (nodes.length === 0 || FOUNDING.some(isOwn)) return new Map();
  const implied = new Map<SettingName, string>();
  const wantsTls = isOn(environment.get("ENABLE_TLS"));
  const hasSecret = values["cluster.secret_file"] !== "";
  const isPlain = !wantsTls && !hasSecret && values["security.tls_cert"] === "";
  const isLocal = nodes.every(({ host }) => isLoopbackHost(host));
  // Ports are opened to other machines only if the operator has decided for or against TLS.
  const opens = !isLocal && (wantsTls !== undefined || hasSecret) && !BINDS.some(isOwn);
  const host = opens ? wildcardFor(nodes) : loopbackOf(nodes, values["node.id"]);
  for (const bind of BINDS) implied.set(bind, formatAddress({ host, port: values[bind].port }));
  if (shareMachine(nodes)) {
    const { port } = values["peer.bind"];
    const offset = port + GOSSIP_PORT_OFFSET > PORT_MAX ? -GOSSIP_PORT_OFFSET : GOSSIP_PORT_OFFSET;
    implied.set("gossip.bind", formatAddress({ host, port: port + offset }));
  }
  if (isPlain && !isLocal && wantsTls === false && !isOwn("security.insecure"))
    implied.set("security.insecure", "true").set("gossip.label", values["cluster.name"] ?? "starling");
  const isTrusted = isLocal || values["security.insecure"] || implied.has("security.insecure");
  if (hasSecret || (isPlain && isTrusted && values["security.clients"] !== "tokens")) {
    implied.set("cluster.expect", expectedOf(nodes, environment, values));
    // The member that admits a node sends it the gossip addresses, which the lists don't have.
    if (shareMachine(nodes)) implied.set("cluster.seeds", "");
  }
  return new Map([...implied].filter(([name]) => !isOwn(name)));
}

function wildcardFor(nodes: readonly ListedNode[]): string {
  return nodes.some(({ host }) => host.includes(":")) ? "::" : "0.0.0.0";
}

function loopbackOf(nodes: readonly ListedNode[], self: string): string {
  return (
    nodes.find(({ name, host }) => name === self && host !== "localhost" && isLoopbackHost(host))?.host ?? "127.0.0.1"
  );
}

/** False for a list of gossip addresses, whose nodes have chosen their ports themselves. */
function shareMachine(nodes: readonly ListedNode[]): boolean {
  return new Set(nodes.map(({ host }) => host)).size < nodes.length && !nodes.some(({ port }) => port === GOSSIP_PORT);
}

/** Assumes that each node's API port has the same offset from its listed port as this node's. The result is sorted, because all bootstrap
 *  nodes need the same order. */
function expectedOf(nodes: readonly ListedNode[], environment: Environment, values: Values): string {
  const apiPort = values["client.bind"].port;
  const rpcPort = Number(environment.get("NODE_RPC_PORT") || values["peer.bind"].port);
  const ownPorts = [rpcPort, apiPort, values["gossip.bind"].port];
  const listedPort = ownPorts.find((own) => nodes.some(({ port }) => port === own)) ?? rpcPort;
  const entries = nodes.map(({ name, host, port = listedPort }) => {
    const address = formatAddress({ host, port: port + apiPort - listedPort });
    return name ? `${name}=${address}` : address;
  });
  return entries.sort().join(",");
}
