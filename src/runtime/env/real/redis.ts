import { createServer, type Server, type Socket } from "node:net";
import { createServer as createSecureServer, type SecureContextOptions } from "node:tls";
import type { Listener, Log, Stream } from "../env.ts";
import { detectTls } from "./https.ts";
import type { Binding } from "./listening.ts";
import { wasReset } from "./node-types.ts";
import { readIntoSharedBuffer } from "./shared-read-buffer.ts";
import { HANDSHAKE_MS, listenWith, RealStream, type TakeSocket, TCP } from "./streams.ts";
import type { Certificates } from "./tls.ts";

const REFUSAL = "-ERR this node accepts only TLS: connect with rediss://\r\n";
/** A client such as `nc` ends its side after its commands, and then reads the replies. */
const HALF_OPEN = { ...TCP, allowHalfOpen: true };

/** Listens for Redis clients, which begin with the TLS handshake if they use TLS. */
export function listenRedis(
  binding: Binding,
  onStream: (stream: Stream) => void,
  log: Log,
  certificates?: Certificates,
): Promise<Listener> {
  const serverFor = (take: TakeSocket): Server =>
    certificates ? makeSecureServer(certificates, take) : createServer(HALF_OPEN, take);
  const take: TakeSocket = (socket) => (wasReset(socket) ? socket.destroy() : onStream(new ClientStream(socket)));
  return listenWith(serverFor, take, binding, log);
}

/** Reads nothing while it is paused. No account would count those bytes, and thousands of connections may be paused. */
class ClientStream extends RealStream {
  protected override listen(socket: Socket, onChunk: (chunk: Buffer) => void): void {
    const isShared = readIntoSharedBuffer(socket, (chunk) => {
      onChunk(chunk);
      return !socket.isPaused();
    });
    if (isShared) socket.resume();
    else super.listen(socket, onChunk);
  }
}

function makeSecureServer(certificates: Certificates, take: TakeSocket): Server {
  const options = (): SecureContextOptions => ({ ...certificates.options, minVersion: "TLSv1.2" });
  const server = createSecureServer({ ...HALF_OPEN, ...options(), handshakeTimeout: HANDSHAKE_MS }, take);
  server.on("tlsClientError", (_, socket) => socket.destroy());
  certificates.renew(server, options);
  detectTls(server, {
    silentMs: () => HANDSHAKE_MS,
    onRaw: () => {},
    onPlain: (socket) => void socket.end(REFUSAL, () => socket.destroy()),
  });
  return server;
}
