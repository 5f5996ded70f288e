import { hasContent, readVarString, readVarUint } from "lib0/decoding";
import { createEncoder, toUint8Array, writeUint8Array, writeVarString, writeVarUint } from "lib0/encoding";
import { z } from "zod";
import {
  type Caller,
  CLOSE,
  callerSchema,
  type Hub,
  type ShardSockets,
  type SocketMemory,
  sendBounded,
} from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { inOrder, type PendingMessage } from "./queue.ts";
import { finalStatus, isBadMessage, reasonOf } from "./refusals.ts";
import { MESSAGE, type Message, reading, readMessage, YjsSession } from "./sync.ts";

const TYPE = { ...MESSAGE, stateless: 5, close: 7, syncStatus: 8, ping: 9, pong: 10 } as const;
const AUTH = { token: 0, denied: 1, authenticated: 2 } as const;
const CLOSED_BY_CLIENT = "provider_initiated";
/** The longest id of a session in an address. It is kept while the document is open. Providers send about ten characters. */
export const SESSION_CHARS_MAX = 1_024;

export interface HocuspocusOptions {
  /** The record to which a document's name belongs. Throws InputError. */
  keyOf(name: string): RowKey;
  /** Checks the token that a client sends for a document. Throws InputError. */
  authorize(key: RowKey, token: string): Caller;
}

/** Serves a client of Hocuspocus' provider. One socket carries many documents. Each message begins with an address: the
 *  document's name and perhaps a session. Responses carry the same address. */
export function serveHocuspocus(
  hub: Hub,
  options: HocuspocusOptions,
  socket: MessageSocket,
  memory: SocketMemory,
): void {
  const sessions = new Map<string, YjsSession>();
  const send = (address: string, type: number, ...rest: (number | string | Uint8Array)[]): void =>
    sendBounded(socket, messageOf(address, type, rest));
  const end = (address: string): void => {
    sessions.get(address)?.end();
    sessions.delete(address);
  };

  async function open(address: string, token: string): Promise<void> {
    end(address);
    hub.mayOpenAfter(sessions.size);
    const key = options.keyOf(nameIn(address));
    const caller = options.authorize(key, token);
    const session = await YjsSession.begin(hub, key, caller, {
      isAskedBack: true,
      send: (message) => sendBounded(socket, sharedMessageOf(address, message)),
      onStored: (isStored) => send(address, TYPE.syncStatus, isStored ? 1 : 0),
      // The protocol can close a single document, but its clients open that one again only on a new connection.
      onClosed: (reason) => socket.close(CLOSE.tryAgainLater, reason),
    });
    sessions.set(address, session);
    send(address, TYPE.auth, AUTH.authenticated, caller.mayWrite ? "read-write" : "readonly");
    await session.greet();
  }

  /** Refuses one document to an editor whose edit can't be accepted. The connection's other documents stay open. */
  function refuse(address: string, session: YjsSession, error: unknown): null {
    if (finalStatus(error) === null) throw error;
    if (sessions.get(address) !== session) return null; // the client has already been notified
    end(address);
    send(address, TYPE.auth, AUTH.denied, reasonOf(error));
    return null;
  }

  async function handleMessage(bytes: Uint8Array): Promise<PendingMessage | null> {
    if (replyIfPing(socket, bytes)) return null;
    const { address, type, token, message } = readAddressed(bytes);
    if (type === TYPE.auth) {
      await open(address, token).catch((error: unknown) => {
        // A client that is denied never retries. So a transient error closes the connection instead, and the client reconnects.
        if (!(error instanceof InputError)) throw error;
        send(address, TYPE.auth, AUTH.denied, error.message);
      });
      return null;
    }
    const session = sessions.get(address);
    if (type === TYPE.close) {
      end(address);
      send(address, TYPE.close, CLOSED_BY_CLIENT);
    }
    if (!session || !message) return null;
    const refused = (error: unknown): null => refuse(address, session, error);
    const pending = await session.take(message).catch(refused);
    return pending && { rest: pending.rest.catch(refused).then(() => {}) };
  }

  inOrder(socket, memory, {
    take: handleMessage,
    failed: (error) => closeFor(socket, error),
    end: () => {
      for (const address of [...sessions.keys()]) end(address);
    },
  });
}

/** The result of checking a token at the node that accepted the client's socket. On a lane, it is sent instead of the token. */
const verdictSchema = z.union([callerSchema, z.object({ denied: z.string() })]);

/** Forwards each message of a client to the lane (the socket to the holder) of its document. Tokens are checked here, and are never
 *  forwarded. A client that is denied opens no lane. */
export function splitHocuspocus(lanes: ShardSockets, options: HocuspocusOptions, socket: MessageSocket): void {
  const send = (address: string, type: number, ...rest: (number | string)[]): void =>
    sendBounded(socket, messageOf(address, type, rest));

  function handleMessage(bytes: Uint8Array): void {
    if (replyIfPing(socket, bytes)) return;
    const { address, type, token } = readAddressed(bytes);
    const key = orRefusal(() => options.keyOf(nameIn(address)));
    const isOpen = !(key instanceof InputError) && lanes.has(key);
    if (type !== TYPE.auth) {
      if (isOpen) lanes.send(key, bytes);
      else if (type === TYPE.close) send(address, TYPE.close, CLOSED_BY_CLIENT);
      return;
    }
    const caller = key instanceof InputError ? key : orRefusal(() => options.authorize(key, token));
    const verdict = caller instanceof InputError ? { denied: caller.message } : caller;
    // The holder must also learn of a denial, because the document may be open there with an earlier token.
    if ("denied" in verdict && !isOpen) send(address, TYPE.auth, AUTH.denied, verdict.denied);
    else if (!(key instanceof InputError))
      lanes.send(key, messageOf(address, TYPE.auth, [AUTH.token, JSON.stringify(verdict)]));
  }

  socket.open({
    onMessage: (bytes) => {
      try {
        handleMessage(bytes);
      } catch (error) {
        closeFor(socket, error);
      }
    },
    onClose: () => {},
  });
}

/** Serves the holder's end of a lane that `splitHocuspocus` fills. */
export function serveHocuspocusLane(
  hub: Hub,
  keyOf: HocuspocusOptions["keyOf"],
  lane: MessageSocket,
  memory: SocketMemory,
): void {
  const authorize = (_: RowKey, text: string): Caller => {
    const verdict = verdictSchema.parse(JSON.parse(text));
    if ("denied" in verdict) throw new InputError("forbidden", verdict.denied);
    return verdict;
  };
  serveHocuspocus(hub, { keyOf, authorize }, lane, memory);
}

function orRefusal<T>(make: () => T): T | InputError {
  try {
    return make();
  } catch (error) {
    if (error instanceof InputError) return error;
    throw error;
  }
}

function closeFor(socket: MessageSocket, error: unknown): void {
  socket.close(isBadMessage(error) ? CLOSE.protocolError : CLOSE.tryAgainLater, reasonOf(error));
}

function replyIfPing(socket: MessageSocket, bytes: Uint8Array): boolean {
  const isPing = bytes.length === 1 && bytes[0] === TYPE.ping;
  if (isPing) sendBounded(socket, Uint8Array.of(TYPE.pong));
  return isPing;
}

interface Addressed {
  readonly address: string;
  readonly type: number;
  readonly token: string;
  readonly message: Message | null;
}

function readAddressed(bytes: Uint8Array): Addressed {
  return reading(bytes, (input) => {
    const address = readVarString(input);
    const type = readVarUint(input);
    if (type !== TYPE.auth) return { address, type, token: "", message: readMessage(type, input) };
    readVarUint(input);
    return { address, type, token: hasContent(input) ? readVarString(input) : "", message: null };
  });
}

/** The token in a message; null if it has none. */
export function tokenIn(bytes: Uint8Array): string | null {
  const token = orRefusal(() =>
    reading(bytes, (input) => {
      readVarString(input);
      return readVarUint(input) === TYPE.auth ? readAddressed(bytes).token : "";
    }),
  );
  return token instanceof InputError || token === "" ? null : token;
}

/** Throws InputError. */
function nameIn(address: string): string {
  const [name = ""] = address.split("\0", 1);
  if (address.length - name.length - 1 > SESSION_CHARS_MAX)
    throw new InputError("bad-message", `the id of a session has at most ${SESSION_CHARS_MAX} characters`);
  return name;
}

const shared = new WeakMap<Uint8Array, Map<string, Uint8Array>>();

/** An update goes to all clients of a document, so it is encoded once for each address under which they know the document. */
function sharedMessageOf(address: string, message: Uint8Array): Uint8Array {
  const byAddress = shared.getOrInsertComputed(message, () => new Map());
  return byAddress.getOrInsertComputed(address, () => messageOf(address, message));
}

/** Writes an address, followed by a whole message of y-protocols, or by a message type and its parts. */
function messageOf(
  address: string,
  first: Uint8Array | number,
  rest: readonly (number | string | Uint8Array)[] = [],
): Uint8Array {
  const out = createEncoder();
  writeVarString(out, address);
  for (const part of [first, ...rest])
    if (typeof part === "number") writeVarUint(out, part);
    else if (typeof part === "string") writeVarString(out, part);
    else writeUint8Array(out, part);
  return toUint8Array(out);
}
