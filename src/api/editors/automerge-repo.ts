import { z } from "zod";
import {
  type Caller,
  CLOSE,
  type Hub,
  type Relay,
  type Room,
  type ShardSockets,
  type SocketMemory,
  sendBounded,
  type Viewer,
} from "../../db/api.ts";
import { ABORT_EARLY } from "../../kernel/abort-early.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { decodeCbor, encodeCbor } from "./cbor.ts";
import { inOrder } from "./queue.ts";
import { finalStatus, hasNoPlace, isBadMessage, isBaseMissing, reasonOf } from "./refusals.ts";

// The server side of automerge-repo's WebSocket protocol. A "lane" is a socket to the holder of a document's shard.

const VERSION = "1";
/** The maximum number of a connection's documents that are retried without a new request. */
const WAITING_MAX = 1_000;

const text = z.string().min(1).max(256);
const bytes = z.custom<Uint8Array>((value) => value instanceof Uint8Array);
const joinMessage = z.object({
  type: z.literal("join"),
  senderId: text,
  supportedProtocolVersions: z.array(text).optional(),
});
const message = z.discriminatedUnion("type", [
  z.object({ type: z.enum(["sync", "request"]), documentId: text, data: bytes }),
  z.looseObject({ type: z.literal("ephemeral"), documentId: text }),
  z.object({ type: z.enum(["doc-unavailable", "remote-subscription-change", "remote-heads-changed", "leave"]) }),
]);

export interface AutomergeRepoOptions {
  /** This node's ids. Clients store what they know of the node under these ids. */
  readonly peerId: string;
  readonly storageId: string;
  /** Throws InputError, also for a document that the caller may not read. */
  keyOf(documentId: string): RowKey;
  readonly caller: Caller;
  /** For a caller that may write: the keys or key prefixes that it may write. Absent or null: all. */
  readonly writes?: readonly { readonly prefix: string; readonly isExact: boolean }[] | null | undefined;
  /** On a lane: the name of the client, which has already joined at the node that accepted its socket. */
  readonly joinedBy?: string;
}

interface DocumentSession extends Viewer {
  readonly room: Room;
  readonly leave: () => void;
  readonly relay: Relay;
  /** True if the client was told that its edits are refused. It can continue to read. */
  isRefused: boolean;
  readonly mayWrite: boolean;
}

/** Serves a client of automerge-repo's WebSocket adapter. One socket carries many documents; each is synced by Automerge's own
 *  protocol. */
export function serveAutomergeRepo(
  hub: Hub,
  options: AutomergeRepoOptions,
  socket: MessageSocket,
  memory: SocketMemory,
): void {
  new Connection(hub, options, socket).open(memory);
}

/** Lets a client join, and then forwards each of its messages to the lane of its document.
 *  @param lanesOf makes the lanes for the client with this name */
export function splitAutomergeRepo(
  lanesOf: (joinedBy: string) => ShardSockets,
  options: AutomergeRepoOptions,
  socket: MessageSocket,
): void {
  const client = new Client(options, socket);
  let lanes: ShardSockets | null = null;

  function take(received: Uint8Array): void {
    const body = decodeCbor(received);
    if (!lanes) {
      lanes = lanesOf(client.join(body));
      return;
    }
    const parsed = parse(message, body);
    if (!("documentId" in parsed)) return;
    const { type, documentId } = parsed;
    try {
      const key = options.keyOf(documentId);
      if (type !== "ephemeral" || lanes.has(key)) lanes.send(key, received);
    } catch (error) {
      if (finalStatus(error) === null) throw error;
      if (type !== "ephemeral") client.refuse(documentId);
    }
  }

  socket.open({
    onMessage: (received) => {
      try {
        take(received);
      } catch (error) {
        client.fail(error);
      }
    },
    onClose: () => {},
  });
}

/** The messages to one client that need no open document: the handshake, refusals and errors. */
class Client {
  readonly #options: AutomergeRepoOptions;
  readonly #socket: MessageSocket;
  /** Null until the client has joined. */
  name: string | null;

  constructor(options: AutomergeRepoOptions, socket: MessageSocket) {
    this.#options = options;
    this.#socket = socket;
    this.name = options.joinedBy ?? null;
  }

  send(body: { readonly type: string; readonly [name: string]: unknown }): void {
    const addressed = { senderId: this.#options.peerId, ...(this.name !== null && { targetId: this.name }), ...body };
    sendBounded(this.#socket, encodeCbor(addressed));
  }

  /** Handles the client's first message, and returns the client's name. */
  join(body: unknown): string {
    const { senderId, supportedProtocolVersions = [VERSION] } = parse(joinMessage, body);
    if (!supportedProtocolVersions.includes(VERSION))
      throw new InputError("bad-message", `this node speaks version ${VERSION} of the protocol`);
    this.name = senderId;
    const peerMetadata = { storageId: this.#options.storageId, isEphemeral: false };
    this.send({ type: "peer", selectedProtocolVersion: VERSION, peerMetadata });
    return senderId;
  }

  /** Refuses one document. The protocol has no other message for that. Clients keep the content that they have. */
  refuse(documentId: string): void {
    this.send({ type: "doc-unavailable", documentId });
  }

  fail(error: unknown): void {
    const reason = reasonOf(error);
    this.send({ type: "error", message: reason });
    this.#socket.close(isBadMessage(error) ? CLOSE.protocolError : CLOSE.tryAgainLater, reason);
  }
}

let connectionCount = 0;

class Connection {
  readonly #hub: Hub;
  readonly #options: AutomergeRepoOptions;
  readonly #socket: MessageSocket;
  readonly #sessions = new Map<string, Promise<DocumentSession>>();
  /** The name under which the engine stores how much this client has. Each connection gets a new one: if a client came back to
   *  its old state, both sides would wait for each other. */
  readonly #stateId = `connection ${connectionCount++}`;
  /** Documents that didn't fit into memory. They are retried when the client sends something. */
  readonly #waiting = new Set<string>();
  readonly #client: Client;

  constructor(hub: Hub, options: AutomergeRepoOptions, socket: MessageSocket) {
    this.#hub = hub;
    this.#options = options;
    this.#socket = socket;
    this.#client = new Client(options, socket);
  }

  open(memory: SocketMemory): void {
    inOrder(this.#socket, memory, {
      take: async (received) => {
        await this.#handleMessage(received);
        return null;
      },
      failed: (error) => this.#client.fail(error),
      end: () => {
        for (const id of [...this.#sessions.keys()]) this.#end(id);
      },
    });
  }

  async #handleMessage(received: Uint8Array): Promise<void> {
    const body = decodeCbor(received);
    if (this.#client.name === null) return void this.#client.join(body);
    const parsed = parse(message, body);
    if (parsed.type === "sync" || parsed.type === "request")
      return this.#sync(parsed.documentId, parsed.data, parsed.type);
    if (parsed.type !== "ephemeral") return;
    const session = await this.#sessions.get(parsed.documentId);
    session?.relay.tell(received);
  }

  async #sync(documentId: string, data: Uint8Array, type: "sync" | "request"): Promise<void> {
    const isServed = await this.#serve(documentId, async (session) => {
      if (type === "request" && !(await session.room.exists())) this.#client.refuse(documentId);
      await this.#exchange(documentId, session, data);
    });
    const [waiting] = this.#waiting;
    if (!isServed || waiting === undefined) return;
    this.#waiting.delete(waiting);
    await this.#serve(waiting, async () => {});
  }

  /** Serves one document. Its errors are reported for this document only, because the client has others on the same connection. */
  async #serve(documentId: string, take: (session: DocumentSession) => Promise<void>): Promise<boolean> {
    try {
      const session = await this.#sessionFor(documentId);
      await take(session);
      await this.#sendSync(documentId, session.room);
      return true;
    } catch (error) {
      if (!this.#dropDocument(documentId, error)) throw error;
      return false;
    }
  }

  /** Returns false if the error concerns more than this document. */
  #dropDocument(documentId: string, error: unknown): boolean {
    if (!hasNoPlace(error) && finalStatus(error) === null) return false;
    if (hasNoPlace(error) && this.#waiting.size < WAITING_MAX) this.#waiting.add(documentId);
    this.#end(documentId);
    this.#client.refuse(documentId);
    return true;
  }

  async #exchange(documentId: string, session: DocumentSession, data: Uint8Array): Promise<void> {
    const { room, mayWrite } = session;
    const { editor } = this.#options.caller;
    if (mayWrite && !session.isRefused)
      try {
        await room.exchange(this.#stateId, data, editor, session);
        return;
      } catch (error) {
        // The next sync message requests everything that the client has and this node is missing.
        if (isBaseMissing(error) && !room.isClosed) return;
        if (finalStatus(error) === null) throw error;
      }
    const hasEdits = await room.follow(this.#stateId, data);
    if (hasEdits && !session.isRefused) this.#client.refuse(documentId);
    session.isRefused ||= hasEdits;
  }

  async #sendSync(documentId: string, room: Room): Promise<void> {
    const data = await room.nextFor(this.#stateId);
    if (data) this.#client.send({ type: "sync", documentId, data });
  }

  #sessionFor(documentId: string): Promise<DocumentSession> {
    const known = this.#sessions.get(documentId);
    if (known) return known;
    this.#hub.mayOpenAfter(this.#sessions.size);
    const opening = this.#openSession(documentId);
    this.#sessions.set(documentId, opening);
    opening.catch(() => this.#sessions.delete(documentId));
    return opening;
  }

  async #openSession(documentId: string): Promise<DocumentSession> {
    const key = this.#options.keyOf(documentId);
    const room = await this.#hub.open(key, "automerge");
    const viewer: Viewer = {
      // The protocol itself finds the edits that this client is missing.
      onUpdate: () =>
        void this.#sendSync(documentId, room).catch((error: unknown) => {
          if (!this.#dropDocument(documentId, error)) this.#socket.close(CLOSE.tryAgainLater, reasonOf(error));
        }),
      onClosed: (reason) => this.#socket.close(CLOSE.tryAgainLater, reason),
    };
    const relay = this.#hub.relay(key, (payload) =>
      this.#client.send({ ...ephemeral(payload), targetId: this.#client.name }),
    );
    const { caller, writes } = this.#options;
    const isCovered =
      writes?.some(({ prefix, isExact }) => (isExact ? key.key === prefix : key.key.startsWith(prefix))) ?? true;
    const mayWrite = caller.mayWrite && isCovered;
    return Object.assign(viewer, { room, relay, leave: room.join(viewer), isRefused: false, mayWrite });
  }

  #end(documentId: string): void {
    const session = this.#sessions.get(documentId);
    this.#sessions.delete(documentId);
    session?.then(
      ({ leave, relay, room }) => {
        leave();
        relay.leave();
        room.forget(this.#stateId).catch(() => {}); // if the engine has stopped, this state is already gone
      },
      () => {},
    );
  }
}

function ephemeral(payload: Uint8Array): { readonly type: string } {
  return { ...parse(z.looseObject({ type: z.string() }), decodeCbor(payload)) };
}

function parse<T>(schema: z.ZodType<T>, body: unknown): T {
  const result = schema.safeParse(body, ABORT_EARLY);
  if (result.success) return result.data;
  throw new InputError("bad-message", "this is no message of automerge-repo's protocol");
}
