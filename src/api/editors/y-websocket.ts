import { readVarUint } from "lib0/decoding";
import { createEncoder, toUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { type Caller, CLOSE, type Hub, sendBounded } from "../../db/api.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { inOrder } from "./queue.ts";
import { finalStatus, isBadMessage, reasonOf } from "./refusals.ts";
import { MESSAGE, reading, readMessage, Visit } from "./sync.ts";

const DENIED = 0;
/** This plus the HTTP status is the close code. At 4400 to 4499 clients give up and tell their application; at other codes they
 *  connect again. */
const GIVE_UP = 4_000;

/** Serves a client of y-websocket. One socket carries one document, which the URL names. */
export function serveYWebsocket(hub: Hub, key: RowKey, caller: Caller, socket: MessageSocket): void {
  const send = (message: Uint8Array): void => sendBounded(socket, message);
  const close = (error: unknown): void => {
    const status = finalStatus(error);
    const passing = isBadMessage(error) ? CLOSE.protocolError : CLOSE.tryAgainLater;
    socket.close(status === null ? passing : GIVE_UP + status, reasonOf(error));
  };
  let isWarned = false;
  const visiting = Visit.begin(hub, key, caller, {
    send,
    onStored: (isStored) => {
      if (isStored || caller.mayWrite || isWarned) return;
      isWarned = true;
      send(denied("you may read this document, not edit it"));
    },
    onClosed: (reason) => socket.close(CLOSE.tryAgainLater, reason),
  });
  const greeted = visiting.then((visit) => visit.greet());
  inOrder(socket, {
    take: async (bytes) => {
      const message = reading(bytes, (input) => readMessage(readVarUint(input), input));
      await greeted;
      return message && (await visiting).take(message);
    },
    failed: close,
    end: () =>
      void visiting.then(
        (visit) => visit.end(),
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
