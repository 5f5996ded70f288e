import { createServer, type Socket } from "node:net";
import { createServer as createSecureServer, type SecureContextOptions } from "node:tls";
import type { Address, Listener, Log, Stream } from "../env.ts";
import { detectTls } from "./https.ts";
import { HANDSHAKE_MS, listenWith, RealStream, TCP } from "./streams.ts";
import type { Certificates } from "./tls.ts";

const REFUSAL = "-ERR this node accepts only TLS: connect with rediss://\r\n";
/** A client such as `nc` ends its side after its commands, and then reads the replies. */
const HALF_OPEN = { ...TCP, allowHalfOpen: true };

/** Listens for Redis clients, which begin with the TLS handshake if they use TLS. */
export function listenRedis(
  local: Address,
  onStream: (stream: Stream) => void,
  log: Log,
  certificates?: Certificates,
): Promise<Listener> {
  const take = (socket: Socket): void => onStream(new RealStream(socket));
  if (!certificates) return listenWith(createServer(HALF_OPEN, take), local, log);
  const options = (): SecureContextOptions => ({ ...certificates.options, minVersion: "TLSv1.2" });
  const server = createSecureServer({ ...HALF_OPEN, ...options(), handshakeTimeout: HANDSHAKE_MS }, take);
  server.on("tlsClientError", (_, socket) => socket.destroy());
  certificates.renew(server, options);
  detectTls(server, {
    silentMs: () => HANDSHAKE_MS,
    onRaw: () => {},
    onPlain: (socket) => void socket.end(REFUSAL, () => socket.destroy()),
  });
  return listenWith(server, local, log);
}
