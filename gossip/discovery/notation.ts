import { InputError } from "../../src/kernel/assert.ts";
import { splitHostPort } from "../../src/kernel/host-port.ts";
import { canonicalHost, type Endpoint, ipToBytes } from "../wire/address.ts";

// Parses the notation of seeds: addresses, DNS names and service registries.

/** A place to look for the first members. `text` is its canonical spelling: users see it, and the log uses it as the source's name. */
export type SeedSource = { readonly text: string } & (
  | { readonly kind: "static"; readonly address: Endpoint }
  /** Uses all A and AAAA records. */
  | { readonly kind: "dns"; readonly name: string; readonly port: number }
  | { readonly kind: "srv"; readonly name: string }
  | {
      readonly kind: "consul";
      readonly secure: boolean;
      readonly server: Endpoint;
      readonly service: string;
      readonly tags: readonly string[];
      readonly dc: string | undefined;
      readonly passing: boolean;
    }
  | {
      readonly kind: "kubernetes";
      readonly namespace: string;
      readonly service: string;
      /** The port's name in the service, or its number. */
      readonly port: string;
    }
);

export type ConsulSource = Extract<SeedSource, { kind: "consul" }>;
export type KubernetesSource = Extract<SeedSource, { kind: "kubernetes" }>;
/** A source that needs a lookup. */
export type LookupSource = Exclude<SeedSource, { kind: "static" }>;

const FORMS =
  "host:port, dns://name:port, dns+srv://_service._proto.name, consul://host:port/service or kubernetes://namespace/service";

/** Throws InputError `bad-seed`. Its message says how to write a seed. */
export function parseSeed(text: string): SeedSource {
  refuseSecrets(text);
  const [, scheme, rest = ""] = /^([a-z0-9+.-]+):\/\/(.*)$/is.exec(text) ?? [];
  switch (scheme) {
    case undefined:
      return plainSource(text);
    case "dns":
      return dnsSource(text, rest);
    case "dns+srv":
      return srvSource(text, rest);
    case "consul":
    case "consul+https":
      return consulSource(text, scheme, rest);
    case "kubernetes":
      return kubernetesSource(text, rest);
    default:
      throw badSeed(`${quoted(text)} is not a supported kind of seed: write ${FORMS}`);
  }
}

/** Whether the text is a literal IP or can be a name in DNS. Underscores are allowed, because SRV names and some host names have them. */
export function isHost(text: string): boolean {
  return ipToBytes(text) !== undefined || isName(text);
}

export function isName(text: string): boolean {
  return (
    text.length <= 253 &&
    /^(?:[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?\.?$/i.test(text) &&
    // A last label of digits only makes a mistyped IPv4 address, not a name (RFC 1123, 2.1).
    !/(?:^|\.)\d+\.?$/.test(text)
  );
}

export function isPort(port: unknown): port is number {
  return typeof port === "number" && Number.isInteger(port) && port >= 1 && port <= 65_535;
}

function badSeed(message: string): InputError {
  return new InputError("bad-seed", message);
}

/** Quotes a seed without its query: an unknown parameter may hold a secret. */
function quoted(text: string): string {
  const [shown = ""] = text.split("?");
  return JSON.stringify(shown.length > 200 ? `${shown.slice(0, 200)}…` : shown);
}

/** Refuses seeds that may hold a secret, because seeds are shown and logged. The error doesn't repeat the seed either. An @
 *  anywhere is enough, because users don't always escape a slash or question mark in a password. */
function refuseSecrets(text: string): void {
  if (text.includes("@") || /[?&][^=&]*(?:token|password|secret|auth)[^=&]*=/i.test(text))
    throw badSeed(
      "a seed must not contain a password or token, because seeds are shown and logged: put a Consul token in cluster.consul_token " +
        "(STARLING_CLUSTER_CONSUL_TOKEN); a Kubernetes token is read from cluster.kubernetes_credentials; an @ in a name is " +
        "written %40",
    );
}

function endpointOf(text: string): Endpoint | undefined {
  const at = splitHostPort(text);
  if (!at || !isPort(at.port)) return undefined;
  if (text.startsWith("[") ? ipToBytes(at.host) === undefined : !isHost(at.host)) return undefined;
  return { host: canonicalHost(at.host), port: at.port };
}

function endpointText({ host, port }: Endpoint): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

function plainSource(text: string): SeedSource {
  if (/^dns\+/.test(text)) throw badSeed(`${quoted(text)}: write dns://${text.slice(4)}`);
  if (/^dnssrv(?:noa)?\+/.test(text))
    throw badSeed(`${quoted(text)}: write dns+srv://${text.replace(/^[a-z]+\+/, "")}`);
  if (/^provider=/.test(text)) throw badSeed(`${quoted(text)} is not a supported kind of seed: write ${FORMS}`);
  const address = endpointOf(text);
  if (address === undefined) throw badSeed(`gossip seed ${quoted(text)} must look like host:port or [ipv6]:port`);
  const plain = endpointText(address);
  if (ipToBytes(address.host) !== undefined) return { kind: "static", text: plain, address };
  return { kind: "dns", text: plain, name: address.host, port: address.port };
}

function dnsSource(text: string, rest: string): SeedSource {
  const address = endpointOf(rest);
  if (address === undefined || ipToBytes(address.host) !== undefined)
    throw badSeed(
      `${quoted(text)} must name a host and the members' gossip port, as in dns://starling.example.com:7002`,
    );
  return { kind: "dns", text: `dns://${endpointText(address)}`, name: address.host, port: address.port };
}

function srvSource(text: string, rest: string): SeedSource {
  if (!isName(rest) || !/^_[^.]+\._(?:udp|tcp)\./i.test(rest))
    throw badSeed(
      `${quoted(text)} must name a service, without a port (its records have them), as in ` +
        "dns+srv://_starling-gossip._udp.example.com",
    );
  const name = rest.toLowerCase();
  return { kind: "srv", text: `dns+srv://${name}`, name };
}

function consulSource(text: string, scheme: string, rest: string): SeedSource {
  const [, authority = "", service = "", query = ""] = /^([^/?]*)\/([^/?#]+)(?:\?(.*))?$/.exec(rest) ?? [];
  const server = endpointOf(authority);
  const name = decoded(service);
  if (server === undefined || name === undefined || name === "")
    throw badSeed(
      `${quoted(text)} must name Consul's HTTP address and a service, as in consul://127.0.0.1:8500/starling-gossip`,
    );
  const values = parseQuery(text, query, ["tag", "dc", "passing"]);
  const tags = values.get("tag") ?? [];
  const dc = values.get("dc")?.at(-1);
  const passing = values.get("passing")?.at(-1);
  if (passing !== undefined && !["", "true", "false"].includes(passing))
    throw badSeed(`${quoted(text)}: passing must be true or false`);
  const isPassing = passing !== undefined && passing !== "false";
  const shown = [
    ...tags.map((tag) => `tag=${encodeURIComponent(tag)}`),
    ...(dc === undefined ? [] : [`dc=${encodeURIComponent(dc)}`]),
    ...(isPassing ? ["passing=true"] : []),
  ].join("&");
  return {
    kind: "consul",
    text: `${scheme}://${endpointText(server)}/${encodeURIComponent(name)}${shown === "" ? "" : `?${shown}`}`,
    secure: scheme === "consul+https",
    server,
    service: name,
    tags,
    dc,
    passing: isPassing,
  };
}

/** Matches names of objects in Kubernetes (RFC 1123 labels), and names or numbers of ports. */
const LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

function kubernetesSource(text: string, rest: string): SeedSource {
  const [, namespace = "", service = "", query = ""] = /^([^/?]*)\/([^/?#]+)(?:\?(.*))?$/.exec(rest) ?? [];
  if (!LABEL.test(namespace) || !LABEL.test(service))
    throw badSeed(
      `${quoted(text)} must name a namespace and a service, as in kubernetes://default/starling?port=gossip ` +
        "(cluster.kubernetes_api sets the address of the API)",
    );
  const port = parseQuery(text, query, ["port"]).get("port")?.at(-1) ?? "gossip";
  if (!LABEL.test(port) || (/^\d+$/.test(port) && !isPort(Number(port))))
    throw badSeed(`${quoted(text)}: port must be the name of one of the service's ports, or a number`);
  return { kind: "kubernetes", text: `kubernetes://${namespace}/${service}?port=${port}`, namespace, service, port };
}

function parseQuery(text: string, query: string, known: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const values = new Map<string, string[]>();
  for (const part of query.split("&").filter((item) => item !== "")) {
    const equals = part.indexOf("=");
    const name = equals < 0 ? part : part.slice(0, equals);
    const value = decoded(equals < 0 ? "" : part.slice(equals + 1));
    if (!known.includes(name) || value === undefined)
      throw badSeed(`${quoted(text)}: the query may contain only ${known.join(", ")}, with valid values`);
    values.set(name, [...(values.get(name) ?? []), value]);
  }
  return values;
}

/** Undefined for broken escapes and texts that are too long; for control characters, which could end a line of the log; and for
 *  halves of surrogate pairs, which can't be escaped again. */
function decoded(text: string): string | undefined {
  try {
    const plain = decodeURIComponent(text);
    // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is refused
    return /[\u0000-\u001f\u007f\p{Surrogate}]/u.test(plain) || plain.length > 255 ? undefined : plain;
  } catch {
    return undefined; // decodeURIComponent throws only URIError
  }
}
