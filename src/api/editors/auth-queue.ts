import { CLOSE, MESSAGE_BYTES, NO_MEMORY, type SocketMemory } from "../../db/api.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";

/** The maximum bytes that may arrive while a token is being checked. A client sends little before it is authenticated. */
const WAITING_BYTES_MAX = 2 ** 24;

/** Wraps a socket so that its messages wait, in order, while a token in one of them is being checked.
 *  @param check returns null if the message needn't wait. Its promise never rejects */
export function afterChecks(
  socket: MessageSocket,
  memory: SocketMemory,
  check: (message: Uint8Array) => Promise<void> | null,
): MessageSocket {
  return {
    open({ onMessage, onClose }) {
      const waiting: Uint8Array[] = [];
      let waitingBytes = 0;
      let isOpen = true;
      const drain = async (first: Promise<void>): Promise<void> => {
        await first;
        for (let message = waiting[0]; message && isOpen;) {
          waitingBytes -= MESSAGE_BYTES + message.length;
          memory.release(MESSAGE_BYTES + message.length);
          onMessage(message);
          waiting.shift();
          message = waiting[0];
          if (message) await check(message);
        }
      };
      socket.open({
        onMessage(message) {
          const checking = waiting.length === 0 ? check(message) : null;
          if (waiting.length === 0 && !checking) return onMessage(message);
          if (waitingBytes > WAITING_BYTES_MAX)
            return socket.close(CLOSE.tryAgainLater, "too much came while your token was checked: connect again");
          if (!memory.hold(MESSAGE_BYTES + message.length, waitingBytes))
            return socket.close(CLOSE.tryAgainLater, NO_MEMORY);
          waiting.push(message);
          waitingBytes += MESSAGE_BYTES + message.length;
          if (checking) void drain(checking);
        },
        onClose() {
          isOpen = false;
          memory.release(waitingBytes);
          waitingBytes = 0;
          onClose();
        },
      });
    },
    send: (message) => socket.send(message),
    get queuedBytes() {
      return socket.queuedBytes;
    },
    close: (code, reason) => socket.close(code, reason),
  };
}
