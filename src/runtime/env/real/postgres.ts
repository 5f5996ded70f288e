import { createServer, type Server, type Socket } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import type { Address, Listener, Log, Stream } from "../env.ts";
import { HANDSHAKE_MS, listenWith, RealStream, type TakeSocket, TCP } from "./streams.ts";
import type { Certificates } from "./tls.ts";

// The listener for the Postgres protocol, which upgrades a connection to TLS on request.

/** The SSLRequest message: its length, then a special code in place of the protocol version. */
const SSL_REQUEST = "0000000804d2162f";
/** The error for a client that doesn't request TLS. */
const REFUSAL = ["SFATAL", "VFATAL", "C28000", "Mthis node talks by TLS only: use sslmode=require", "", ""].join("\0");

/** Listens for Postgres clients, which start TLS inside a plain connection. */
export function listenPostgres(
  local: Address,
  onStream: (stream: Stream) => void,
  log: Log,
  certificates?: Certificates,
): Promise<Listener> {
  const serverFor = (take: TakeSocket): Server =>
    createServer(TCP, certificates ? (socket) => upgradeToTls(socket, certificates, take, log) : take);
  return listenWith(serverFor, (socket) => onStream(new RealStream(socket)), { local }, log);
}

function upgradeToTls(socket: Socket, certificates: Certificates, take: (socket: Socket) => void, log: Log): void {
  const refuse = (reason: string): void => {
    log.info("postgres.refused", { from: socket.remoteAddress ?? "", reason });
    socket.destroy();
  };
  const timeout = setTimeout(() => refuse("no TLS handshake came"), HANDSHAKE_MS);
  socket.on("error", () => clearTimeout(timeout));
  socket.once("close", () => clearTimeout(timeout));
  socket.once("data", (first) => {
    if (first.toString("hex") !== SSL_REQUEST) {
      const length = Buffer.alloc(4);
      length.writeInt32BE(4 + REFUSAL.length);
      socket.end(Buffer.concat([Buffer.from("E"), length, Buffer.from(REFUSAL)]));
      return;
    }
    socket.pause();
    socket.write("S");
    const secureContext = createSecureContext({ ...certificates.options, minVersion: "TLSv1.2" });
    const inner = new TLSSocket(socket, { isServer: true, secureContext });
    inner.once("error", (error) => refuse(error.message));
    inner.once("secure", () => {
      clearTimeout(timeout);
      inner.removeAllListeners("error");
      take(inner);
    });
  });
}
