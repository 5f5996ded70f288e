import { createSocket, type Socket } from "node:dgram";
import { type LookupOneOptions, lookup } from "node:dns";
import { once } from "node:events";
import { isIP } from "node:net";
import { assert } from "../../../kernel/assert.ts";
import type { Address, DatagramSocket, Log } from "../env.ts";
import { bindError, isPort, localAddress, plainBytes, unmapped } from "./node-types.ts";

// UDP sockets for the Env, with a receive buffer that outlasts a stall of the event loop.

/** Holds what arrives while the event loop is blocked (docs/internals/replication.md, Traps of gossip). Smaller: a stall loses packets, and live
 *  members are suspected. Larger: more kernel memory. The kernel grants at most net.core.rmem_max. */
const RECEIVE_BUFFER_BYTES = 4 * 1024 * 1024;
const DATAGRAM_BYTES_MAX = 65_507;

export async function bindRealDatagrams(
  local: Address,
  onPacket: (bytes: Uint8Array, from: Address) => void,
  log: Log,
): Promise<DatagramSocket> {
  const isIpv6 = local.host.includes(":");
  const socket = createSocket({ type: isIpv6 ? "udp6" : "udp4", lookup: isIpv6 ? lookupForIpv6 : lookupNames });
  const traffic = { receivedBytes: 0, sentBytes: 0 };
  // `message` may fire in the same turn in which the socket is bound, so register the handler first.
  socket.on("message", (bytes, from) => {
    traffic.receivedBytes += bytes.length;
    onPacket(plainBytes(bytes), { host: unmapped(from.address), port: from.port });
  });
  try {
    const listening = once(socket, "listening"); // registered first: bind may finish synchronously
    socket.bind({ port: local.port, address: local.host, exclusive: true });
    await listening;
  } catch (error) {
    socket.close();
    throw bindError(local, error as NodeJS.ErrnoException);
  }
  socket.on("error", (error) => log.warn("datagrams.error", { error: error.message }));
  const receiveBufferBytes = growReceiveBuffer(socket);
  const bound = localAddress(socket.address());
  let open = true;
  return {
    local: bound,
    receiveBufferBytes,
    send(to, bytes) {
      assert(bytes.length <= DATAGRAM_BYTES_MAX, "a datagram has at most 65,507 bytes");
      if (!open || !isPort(to.port)) return;
      traffic.sentBytes += bytes.length;
      // The callback swallows the error: a datagram that can't be sent counts as lost.
      socket.send(bytes, to.port, to.host, () => {});
    },
    traffic: () => ({ ...traffic }),
    close() {
      if (open) socket.close();
      open = false;
    },
  };
}

function growReceiveBuffer(socket: Socket): number {
  try {
    socket.setRecvBufferSize(RECEIVE_BUFFER_BYTES);
  } catch {
    // Some systems refuse instead of granting less. The actual size is returned below.
  }
  return socket.getRecvBufferSize();
}

type LookupCallback = (error: NodeJS.ErrnoException | null, address: string, family: number) => void;

/** Resolves an IP address to itself synchronously, because dgram does a lookup for every packet. */
function lookupNames(host: string, options: LookupOneOptions, callback: LookupCallback): void {
  const family = isIP(host);
  if (family !== 0) callback(null, host, family);
  else lookup(host, options, callback);
}

/** An IPv6 socket on the wildcard address can reach IPv4 hosts only through mapped addresses. */
function lookupForIpv6(host: string, options: LookupOneOptions, callback: LookupCallback): void {
  if (isIP(host) === 4) callback(null, `::ffff:${host}`, 6);
  else lookupNames(host, options, callback);
}
