import { createServer, type Socket } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import type { Address, Listener, Log, Stream } from "../env.ts";
import { HANDSHAKE_MS, listenWith, RealStream, TCP } from "./streams.ts";
import type { Certificates } from "./tls.ts";

// The listener for the Postgres protocol, which upgrades a connection to TLS on request.

/** The length of this message, then the code that asks for TLS in place of a version. */
const TLS_PLEASE = "0000000804d2162f";
/** Answered to a client that doesn't ask for it. */
const REFUSAL = ["SFATAL", "VFATAL", "C28000", "Mthis node talks by TLS only: use sslmode=require", "", ""].join("\0");

/** Listens for clients of Postgres. They begin TLS inside a plain connection. */
export function listenPostgres(
  local: Address,
  onStream: (stream: Stream) => void,
  log: Log,
  certificates?: Certificates,
): Promise<Listener> {
  const take = (socket: Socket): void => onStream(new RealStream(socket));
  const server = createServer(TCP, certificates ? (socket) => secure(socket, certificates, take, log) : take);
  return listenWith(server, local, log);
}

function secure(socket: Socket, certificates: Certificates, take: (socket: Socket) => void, log: Log): void {
  const refuse = (reason: string): void => {
    log.info("postgres.refused", { from: socket.remoteAddress ?? "", reason });
    socket.destroy();
  };
  const timeout = setTimeout(() => refuse("no TLS handshake came"), HANDSHAKE_MS);
  socket.on("error", () => clearTimeout(timeout));
  socket.once("close", () => clearTimeout(timeout));
  socket.once("data", (first) => {
    if (first.toString("hex") !== TLS_PLEASE) {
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
