import { isLoopbackHost, splitHostPort } from "../../kernel/host-port.ts";
import { formatAddress } from "../env/env.ts";
import type { SettingName, Values } from "./settings.ts";

// What each listener needs before other machines may reach it, and the names by which they may address it.

type BindSetting = Extract<SettingName, `${string}.bind`>;

/** Returns the rest of the refusal, after the listener's address; null if the listener is protected. */
type Requirement = (values: Values, isEncrypted: boolean) => string | null;

const encryption: Requirement = (_, isEncrypted) =>
  isEncrypted
    ? null
    : "can be reached from other machines: encrypt its traffic " +
      "(bootstrap the cluster with `starling init --secure`, or set security.tls_cert, security.tls_key, security.tls_ca and " +
      "gossip.keys), use 127.0.0.1, or, on a network where you trust every host, set security.insecure = true and gossip.label to a name that only this cluster uses";

// `auto` is not enough: it requires no token until the cluster has an issuer.
const tokens: Requirement = (values) =>
  values["security.clients"] === "tokens"
    ? null
    : "lets whoever reaches it read, write and let nodes in: set " +
      "security.clients = tokens on every node, and make a token with the one in the data directory (docs/operate/access.md)";

const encryptionAndTokens: Requirement = (values, isEncrypted) =>
  isEncrypted && values["security.clients"] === "tokens"
    ? null
    : "can be reached from other machines: it needs security.tls_cert and security.clients = tokens";

// A client of S3 signs its requests, so its secret never crosses the network, even without TLS.
const signatures: Requirement = (values) =>
  values["security.clients"] === "tokens"
    ? null
    : "lets whoever reaches it read and delete all objects: set security.clients = tokens, use 127.0.0.1, or, on a network " +
      "where you trust every host, set security.insecure = true";

const namedNetworks: Requirement = (values) =>
  values["dns.networks"] !== null
    ? null
    : "can be reached from other machines, and DNS has no tokens: set dns.networks to the networks that may read the " +
      "addresses of all services, or use 127.0.0.1";

/** A new `*.bind` setting doesn't compile until it has a row here. */
const REQUIREMENTS: Readonly<Record<BindSetting, Requirement>> = {
  "client.bind": (values, isEncrypted) => encryption(values, isEncrypted) ?? tokens(values, isEncrypted),
  "gossip.bind": encryption,
  "peer.bind": encryption,
  "postgres.bind": encryptionAndTokens,
  "redis.bind": encryptionAndTokens,
  "hkp.bind": encryptionAndTokens,
  "consul.bind": encryptionAndTokens,
  "s3.bind": signatures,
  "dns.bind": namedNetworks,
};

const BIND_SETTINGS = Object.keys(REQUIREMENTS) as BindSetting[];

/** A sentence for each listener that other machines could use without credentials.
 *  @param isEncrypted true if everything that the node sends to others is encrypted */
export function exposureProblems(values: Values, isEncrypted: boolean): string[] {
  if (values["security.insecure"]) return [];
  return BIND_SETTINGS.flatMap((name) => {
    const bind = values[name];
    if (!bind || isLoopbackHost(bind.host)) return [];
    const problem = REQUIREMENTS[name](values, isEncrypted);
    return problem === null ? [] : [`${name} ${formatAddress(bind)} ${problem}`];
  });
}

/** The host names that the settings give to this node and its peers, in lower case. The operator controls them, so no foreign web page
 *  has one of them. */
export function impliedNames(values: Values): string[] {
  const addresses = [
    ...BIND_SETTINGS.map((name) => values[name]),
    values["client.advertise"],
    values["gossip.advertise"],
    values["peer.advertise"],
    ...values["peer.advertise_to"].values(),
    ...values["cluster.expect"].map(({ address }) => address),
    ...(values["cluster.owners"] ?? []).map(({ peer }) => peer),
    ...values["cluster.seeds"].map((seed) => splitHostPort(seed)),
  ];
  const hosts = [values["node.id"], ...addresses.flatMap((address) => address?.host ?? [])];
  return [...new Set(hosts.map((host) => host.toLowerCase()))];
}
