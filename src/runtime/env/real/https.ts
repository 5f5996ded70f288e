import type { Socket } from "node:net";
import type { Server as TlsServer } from "node:tls";

// Protocol sniffing, so that one port can tell TLS from plain text.

/** What every TLS connection begins with. */
const HANDSHAKE = 0x16;

export interface SecureParts {
  /** How long a new connection may send nothing. */
  readonly silentMs: () => number;
  /** Called for each connection before its first byte, whatever it will carry. */
  readonly onRaw: (socket: Socket) => void;
  /** Called for a connection that doesn't begin with TLS. The next reader of the socket gets its first bytes again. */
  readonly onPlain: (socket: Socket) => void;
}

/** Looks at the first byte of each connection. A client that doesn't speak TLS is served, or told what to do instead. */
export function greetSecurely(server: TlsServer, { silentMs, onRaw, onPlain }: SecureParts): void {
  const [shakeHands] = server.listeners("connection");
  server.removeAllListeners("connection").on("connection", (socket: Socket) => {
    onRaw(socket);
    const gone = (): void => void socket.destroy();
    socket.on("error", gone).once("end", gone).setTimeout(silentMs(), gone);
    socket.once("data", (first: Buffer) => {
      socket.off("end", gone).off("timeout", gone).setTimeout(0);
      socket.pause().unshift(first);
      if (first[0] === HANDSHAKE) return shakeHands?.call(server, socket);
      onPlain(socket);
      socket.resume();
    });
  });
}
