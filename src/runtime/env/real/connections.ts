import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { Connection } from "../env.ts";
import { unmapped } from "./node-types.ts";
import type { Certificates } from "./tls.ts";

const known = new WeakMap<Socket, Connection>();

/** Returns what handlers may know of a client's socket. The same socket always gives the same object. */
export function connectionOf(socket: Socket, certificates: Certificates | undefined): Connection {
  const before = known.get(socket);
  if (before) return before;
  const connection: Connection = {
    from: unmapped(socket.remoteAddress ?? ""),
    certificate: socket instanceof TLSSocket ? (certificates?.shownBy(socket) ?? null) : null,
    onClose: (call) => void socket.once("close", call),
    drop: () => void socket.destroy(),
  };
  known.set(socket, connection);
  return connection;
}
