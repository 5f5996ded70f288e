import type { Shard } from "../../cluster/placement/shard-map.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { LocalShard } from "../local-shard.ts";
import { onLeaving } from "../router/bucket-home.ts";

// Backpressure and lifetime of an editor's socket. A disconnected client loses nothing: it reconnects, and sends what is missing.

/** Bytes of messages that may wait to be handled. A client that sends more without waiting for responses is disconnected. A single
 *  message may be larger. */
export const WAITING_BYTES_MAX: number = 32 * 2 ** 20;
/** Bytes that were sent but not yet read by the client. Above this the connection is closed; the client gets everything when it
 *  connects again. */
export const UNREAD_BYTES_MAX: number = 32 * 2 ** 20;
/** Close codes of WebSockets (RFC 6455, 7.4.1). */
export const CLOSE = { normal: 1000, protocolError: 1002, tooLarge: 1009, tryAgainLater: 1013 } as const;

export const MOVED = "the bucket's home has changed: connect again";
export const TOO_SLOW = "this client reads too slowly";

/** Sends a message, or closes the connection if the client doesn't read. */
export function sendBounded(socket: MessageSocket, message: Uint8Array): void {
  if (socket.queuedBytes > UNREAD_BYTES_MAX) socket.close(CLOSE.tryAgainLater, TOO_SLOW);
  else socket.send(message);
}

/** Wraps a socket so that it is closed when its bucket leaves the home of this shard. */
export function untilMoved(local: LocalShard, bucket: string, shard: Shard, socket: MessageSocket): MessageSocket {
  return whileOpen(socket, () => onLeaving(local, bucket, shard, () => socket.close(CLOSE.tryAgainLater, MOVED)));
}

/** Wraps a socket, and runs a watch for as long as the socket is open.
 *  @param watch returns the function that ends the watch. It may close the socket */
export function whileOpen(socket: MessageSocket, watch: () => () => void): MessageSocket {
  return {
    open: ({ onMessage, onClose }) => {
      const watching = { stop: (): void => {}, isClosed: false };
      socket.open({
        onMessage,
        onClose: () => {
          watching.isClosed = true;
          watching.stop();
          onClose();
        },
      });
      watching.stop = watch();
      if (watching.isClosed) watching.stop();
    },
    send: (message) => socket.send(message),
    get queuedBytes() {
      return socket.queuedBytes;
    },
    close: (code, reason) => socket.close(code, reason),
  };
}
