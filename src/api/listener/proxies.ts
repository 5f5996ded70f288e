import { isIn, type Network } from "../../runtime/config/networks.ts";
import type { Connection, HeaderView } from "../../runtime/env/env.ts";

/** Proxies in a row that are looked at; further ones are ignored. */
const HOPS_MAX = 16;

/** The way by which a request reached this node. */
export interface ClientOrigin {
  /** The client's IP address; "" if there is none. */
  readonly from: string;
  /** The name and port that the client asked for, as in `Host`. Null if no trusted proxy says it. */
  readonly host: string | null;
  /** True if the client used HTTPS to reach a trusted proxy. */
  readonly isSecure: boolean;
  /** The client's own connection. Null behind a proxy, whose connection says nothing about the client. */
  readonly connection: Connection | null;
}

export const NO_WAY: ClientOrigin = { from: "", host: null, isSecure: false, connection: null };

const PASSED_ON = ["x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "forwarded"];

/** Finds out how a request reached this node. Headers about that count only if they come from a proxy in `client.proxies`:
 *  otherwise clients could choose who they are. */
export function wayOf(proxies: readonly Network[] = [], headers: HeaderView, by?: Connection): ClientOrigin {
  if (!by) return NO_WAY;
  const { from } = by;
  // A proxy's machine can also send requests of its own.
  if (!isIn(proxies, from) || !PASSED_ON.some((name) => headers.has(name)))
    return { from, host: null, isSecure: false, connection: by };
  return {
    from: clientBehind(proxies, said(headers, "for"), from),
    host: said(headers, "host").at(-1) || null,
    isSecure: said(headers, "proto").at(-1)?.toLowerCase() === "https",
    connection: null,
  };
}

/** The last address on the request's way that is not one of the trusted proxies. */
function clientBehind(proxies: readonly Network[], hops: readonly string[], from: string): string {
  let client = from;
  for (const hop of hops.slice(-HOPS_MAX).reverse()) {
    const address = addressIn(hop);
    if (!IP.test(address)) return client;
    client = address;
    if (!isIn(proxies, client)) return client;
  }
  return client;
}

const FORWARDED = {
  for: /(?:^|;)\s*for="?([^";]*)"?/i,
  host: /(?:^|;)\s*host="?([^";]*)"?/i,
  proto: /(?:^|;)\s*proto="?([^";]*)"?/i,
};

/** What each proxy on the way wrote into `X-Forwarded-…`, or into `Forwarded` (RFC 7239); the nearest proxy is last. */
function said(headers: HeaderView, what: keyof typeof FORWARDED): string[] {
  const own = headers.get(`x-forwarded-${what}`);
  const all = own ?? headers.get("forwarded") ?? "";
  return all.split(",").map((hop) => (own === null ? (FORWARDED[what].exec(hop)?.[1] ?? "") : hop).trim());
}

const IP = /^(?:[\d.]{7,15}|[\da-f:.]{2,45})$/i;

/** Removes the port that some proxies add, and the brackets that an IPv6 address then has. */
function addressIn(hop: string): string {
  return /^\[([^\]]*)\]/.exec(hop)?.[1] ?? hop.replace(/^([\d.]+):\d+$/, "$1");
}
