import { InputError } from "../core/kernel/assert.ts";
import { type Address, formatAddress, parseAddress } from "../runtime/env/env.ts";
import type { Context } from "./context.ts";
import type { DatabaseDeps } from "./deps.ts";

// Where clients reach other nodes. A refusal names the node that can answer.

/** True if all nodes speak TLS. While a cluster changes over to certificates, plain HTTP is all that every node understands. */
export function isSecure({ config, env }: Pick<DatabaseDeps, "config" | "env">): boolean {
  return config.tls !== undefined && !env.certificates?.takesPlain;
}

/** The URL of a node's client port.
 *  @param context that of the request whose client gets the URL: a client that reached a proxy by HTTPS keeps using HTTPS */
export function urlOf(
  deps: Pick<DatabaseDeps, "config" | "env">,
  address: Address,
  context?: Pick<Context, "isSecure">,
): string {
  return `${context?.isSecure || isSecure(deps) ? "https" : "http"}://${formatAddress(address)}`;
}

/** The address at which clients reach a node, as gossip tells it. Null if gossip tells none, or something that is no address. */
export function clientAddressOf(deps: Pick<DatabaseDeps, "members">, node: string): Address | null {
  const told = deps
    .members()
    .find(({ id }) => id === node)
    ?.meta.get("client");
  if (told === undefined) return null;
  try {
    const address = parseAddress(told);
    return address.port === 0 ? null : address;
  } catch (error) {
    if (error instanceof InputError) return null;
    throw error;
  }
}
