import { readVarUint } from "lib0/decoding";
import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { type Caller, CLOSE, type Hub, type SocketMemory, sendBounded } from "../../db/api.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { inOrder } from "./queue.ts";
import { finalStatus, isBadMessage, reasonOf } from "./refusals.ts";
import { MESSAGE, reading, readMessage, YjsSession } from "./sync.ts";

const DENIED = 0;
/** The close code is this plus the HTTP status. For 4400 to 4499, clients give up and notify their application; for other codes they
 *  reconnect. */
const GIVE_UP = 4_000;

/** Serves a client of y-websocket. One socket carries one document, which the URL names. */
export function serveYWebsocket(
  hub: Hub,
  key: RowKey,
  caller: Caller,
  socket: MessageSocket,
  memory: SocketMemory,
): void {
  const send = (message: Uint8Array): void => sendBounded(socket, message);
  const close = (error: unknown): void => {
    const status = finalStatus(error);
    const retryCode = isBadMessage(error) ? CLOSE.protocolError : CLOSE.tryAgainLater;
    socket.close(status === null ? retryCode : GIVE_UP + status, reasonOf(error));
  };
  let isWarned = false;
  const opening = YjsSession.begin(hub, key, caller, {
    send,
    onStored: (isStored) => {
      if (isStored || caller.mayWrite || isWarned) return;
      isWarned = true;
      send(denied("you may read this document, not edit it"));
    },
    onClosed: (reason) => socket.close(CLOSE.tryAgainLater, reason),
  });
  const greeted = opening.then((session) => session.greet());
  inOrder(socket, memory, {
    take: async (bytes) => {
      const message = reading(bytes, (input) => readMessage(readVarUint(input), input));
      await greeted;
      return message && (await opening).take(message);
    },
    failed: close,
    end: () =>
      void opening.then(
        (session) => session.end(),
        () => {},
      ),
  });
  greeted.catch((error: unknown) => {
    send(denied(reasonOf(error)));
    close(error);
  });
}

function denied(reason: string): Uint8Array {
  const out = createEncoder();
  writeVarUint(out, MESSAGE.auth);
  writeVarUint(out, DENIED);
  writeVarString(out, reason);
  return toUint8Array(out);
}
