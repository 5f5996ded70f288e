import { CLOSE, MESSAGE_BYTES, NO_MEMORY, type SocketMemory, WAITING_BYTES_MAX } from "../../db/api.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";

/** A message whose handling has begun. The next message may begin while the rest of this one is still running. */
export interface PendingMessage {
  readonly rest: Promise<void>;
}

export interface MessageHandlers {
  /** Begins to handle a message. Edits wait for the disk together: if they waited one by one, a client that types fast would wait
   *  for one commit per keystroke. */
  take(message: Uint8Array): Promise<PendingMessage | null>;
  failed(error: unknown): void;
  end(): void;
}

/** Handles a socket's messages in order, and limits how many bytes may wait. */
export function inOrder(socket: MessageSocket, memory: SocketMemory, handlers: MessageHandlers): void {
  let waitingBytes = 0;
  let last: Promise<void> = Promise.resolve();
  let rests: Promise<void> = Promise.resolve();
  const failed = (error: unknown): void => handlers.failed(error);
  socket.open({
    onMessage: (message) => {
      const bytes = MESSAGE_BYTES + message.length;
      if (waitingBytes > 0 && waitingBytes + bytes > WAITING_BYTES_MAX)
        return socket.close(CLOSE.tryAgainLater, "wait for answers");
      if (!memory.hold(bytes, waitingBytes)) return socket.close(CLOSE.tryAgainLater, NO_MEMORY);
      waitingBytes += bytes;
      const begun = last.then(() => handlers.take(message));
      last = begun.then(() => {}, failed);
      const rest = begun.then(
        (taken) => taken?.rest.catch(failed),
        () => {}, // reported above
      );
      rests = Promise.all([rests, rest]).then(() => {
        waitingBytes -= bytes;
        memory.release(bytes);
      });
    },
    onClose: () => void rests.finally(() => handlers.end()),
  });
}
