import { once } from "node:events";
import { createServer, type Server } from "node:net";
import { AMPLE_MEMORY_BYTES, MEMORY_BYTES_MIN } from "../../../kernel/memory-sizes.ts";
import { spreadsConnections } from "../../../platform.ts";
import type { Address } from "../env.ts";
import { bindError, listenOptions, localAddress } from "./node-types.ts";

// Opens a server's port, with one listening socket or with several.
//
// Node accepts one connection of a socket in each turn of its event loop. Large values make a small node collect garbage in almost each
// turn, so with one socket it would accept only a few connections in a second. Thousands of clients would then wait for minutes, and
// none of them would get a refusal.

export interface Binding {
  readonly local: Address;
  /** The number of listening sockets, if the system spreads connections over several. The default is one. */
  readonly sockets?: number;
}

/** For a port with many clients: 128 on the smallest node, and one with ample memory. */
export function listeningSocketsFor(limitBytes: number): number {
  if (limitBytes >= AMPLE_MEMORY_BYTES) return 1;
  return Math.round((128 * MEMORY_BYTES_MIN) / Math.max(MEMORY_BYTES_MIN, limitBytes));
}

/** The internals of Node's server that this file uses. */
interface ServerHandle {
  onconnection(error: number, client: unknown): void;
  close(): void;
}

const handleOf = (server: Server): ServerHandle => (server as unknown as { _handle: ServerHandle })._handle;

/** Rejects with InputError `cannot-bind`. The server counts and limits the connections of all its sockets, and closes them all. */
export async function listen(server: Server, { local, sockets = 1 }: Binding): Promise<void> {
  if (sockets === 1 || !spreadsConnections()) return bind(server, local);
  const shared = await unused(local);
  const others = Array.from({ length: sockets - 1 }, () => createServer());
  await bind(server, shared, true);
  const handle = handleOf(server);
  const close = handle.close.bind(handle);
  handle.close = () => {
    for (const other of others) other.close();
    close();
  };
  try {
    for (const other of others) {
      await bind(other, shared, true);
      handleOf(other).onconnection = handle.onconnection.bind(handle);
    }
  } catch (error) {
    server.close();
    throw error;
  }
}

/** A shared socket would join those of another node on the same port. An exclusive one fails. */
async function unused(local: Address): Promise<Address> {
  const probe = createServer();
  await bind(probe, local);
  const bound = localAddress(probe.address());
  probe.close();
  return bound;
}

async function bind(server: Server, local: Address, reusePort = false): Promise<void> {
  try {
    server.listen({ ...listenOptions(local), reusePort });
    await once(server, "listening");
  } catch (error) {
    throw bindError(local, error as NodeJS.ErrnoException);
  }
}
