import { InputError } from "../kernel/assert.ts";
import { type Address, formatAddress, parseAddress } from "../runtime/env/env.ts";
import type { Context } from "./context.ts";
import type { DatabaseDeps } from "./deps.ts";

// The addresses at which clients reach other nodes. An error response uses them to name a node that can serve the request.

/** True if all nodes speak TLS. While a cluster changes over to certificates, plain HTTP is all that every node understands. */
export function isSecure({ config, env }: Pick<DatabaseDeps, "config" | "env">): boolean {
  return config.tls !== undefined && !env.certificates?.takesPlain;
}

/** The URL of a node's client port.
 *  @param context of the request whose client gets the URL: a client that reached a proxy by HTTPS keeps using HTTPS */
export function urlOf(
  deps: Pick<DatabaseDeps, "config" | "env">,
  address: Address,
  context?: Pick<Context, "isSecure">,
): string {
  return `${context?.isSecure || isSecure(deps) ? "https" : "http"}://${formatAddress(address)}`;
}

/** The client address that a node advertises by gossip. Null if the node advertises none, or an invalid one. */
export function clientAddressOf(deps: Pick<DatabaseDeps, "members">, node: string): Address | null {
  const advertised = deps
    .members()
    .find(({ id }) => id === node)
    ?.meta.get("client");
  if (advertised === undefined) return null;
  try {
    const address = parseAddress(advertised);
    return address.port === 0 ? null : address;
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}
