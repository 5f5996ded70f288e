import { Decoder, Encoder } from "cbor-x";
import { z } from "zod";
import { ABORT_EARLY } from "../../core/kernel/abort-early.ts";
import { InputError } from "../../core/kernel/assert.ts";
import {
  type Caller,
  CLOSE,
  type Hub,
  type Relay,
  type Room,
  type ShardSockets,
  sendBounded,
  type Viewer,
} from "../../db/api.ts";
import type { MessageSocket } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import { inOrder } from "./queue.ts";
import { finalStatus, hasNoPlace, isBadMessage, lacksBase, reasonOf } from "./refusals.ts";

const FORM = { useRecords: false, tagUint8Array: false } as const;
const encoder = new Encoder(FORM);
const decoder = new Decoder(FORM);
const VERSION = "1";
/** The most documents of one connection that are tried again without a new request. */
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
  /** The names of this node. Clients store under them what they know of the node. */
  readonly peerId: string;
  readonly storageId: string;
  /** Throws InputError, also for a document that the caller may not read. */
  keyOf(documentId: string): RowKey;
  readonly caller: Caller;
  /** Of a caller that may write: the keys, or beginnings of keys, on which it may. Absent or null: all. */
  readonly writes?: readonly { readonly prefix: string; readonly isExact: boolean }[] | null | undefined;
  /** On a lane: the name of the client, which has joined at the node that took its socket. */
  readonly joinedBy?: string;
}

interface Visit extends Viewer {
  readonly room: Room;
  readonly leave: () => void;
  readonly relay: Relay;
  /** True if the client was told that its edits are refused. It can go on reading. */
  isRefused: boolean;
  readonly mayWrite: boolean;
}

/** Serves a client of automerge-repo's WebSocket adapter. One socket carries many documents; each is synced by Automerge's own
 *  protocol. */
export function serveAutomergeRepo(hub: Hub, options: AutomergeRepoOptions, socket: MessageSocket): void {
  new Connection(hub, options, socket).open();
}

/** Lets a client join, and then gives each of its messages to the lane of its document.
 *  @param lanesOf makes the lanes for the client with this name */
export function splitAutomergeRepo(
  lanesOf: (joinedBy: string) => ShardSockets,
  options: AutomergeRepoOptions,
  socket: MessageSocket,
): void {
  const client = new Client(options, socket);
  let lanes: ShardSockets | null = null;

  function take(received: Uint8Array): void {
    const body = decode(received);
    if (!lanes) {
      lanes = lanesOf(client.join(body));
      return;
    }
    const told = parse(message, body);
    if (!("documentId" in told)) return;
    const { type, documentId } = told;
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

/** What a node says to one client, whatever the document. */
class Client {
  readonly #o: AutomergeRepoOptions;
  readonly #socket: MessageSocket;
  /** Null until the client has joined. */
  name: string | null;

  constructor(options: AutomergeRepoOptions, socket: MessageSocket) {
    this.#o = options;
    this.#socket = socket;
    this.name = options.joinedBy ?? null;
  }

  send(body: { readonly type: string; readonly [name: string]: unknown }): void {
    const addressed = { senderId: this.#o.peerId, ...(this.name !== null && { targetId: this.name }), ...body };
    sendBounded(this.#socket, encoder.encode(addressed));
  }

  /** Takes the client's first message, and returns the client's name. */
  join(body: unknown): string {
    const { senderId, supportedProtocolVersions = [VERSION] } = parse(joinMessage, body);
    if (!supportedProtocolVersions.includes(VERSION))
      throw new InputError("bad-message", `this node speaks version ${VERSION} of the protocol`);
    this.name = senderId;
    const peerMetadata = { storageId: this.#o.storageId, isEphemeral: false };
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

let opened = 0;

class Connection {
  readonly #hub: Hub;
  readonly #o: AutomergeRepoOptions;
  readonly #socket: MessageSocket;
  readonly #visits = new Map<string, Promise<Visit>>();
  /** The name under which the engine stores how much this client has. Each connection gets a new one: if a client came back to
   *  its old state, both sides would wait for each other. */
  readonly #stateId = `connection ${opened++}`;
  /** Documents for which there was no place in memory. They are tried again when the client sends something. */
  readonly #waiting = new Set<string>();
  readonly #client: Client;

  constructor(hub: Hub, options: AutomergeRepoOptions, socket: MessageSocket) {
    this.#hub = hub;
    this.#o = options;
    this.#socket = socket;
    this.#client = new Client(options, socket);
  }

  open(): void {
    inOrder(this.#socket, {
      take: async (received) => {
        await this.#take(received);
        return null;
      },
      failed: (error) => this.#client.fail(error),
      end: () => {
        for (const id of [...this.#visits.keys()]) this.#end(id);
      },
    });
  }

  async #take(received: Uint8Array): Promise<void> {
    const body = decode(received);
    if (this.#client.name === null) return void this.#client.join(body);
    const told = parse(message, body);
    if (told.type === "sync" || told.type === "request") return this.#sync(told.documentId, told.data, told.type);
    if (told.type !== "ephemeral") return;
    const visit = await this.#visits.get(told.documentId);
    visit?.relay.tell(received);
  }

  async #sync(documentId: string, data: Uint8Array, type: "sync" | "request"): Promise<void> {
    const isServed = await this.#serve(documentId, async (visit) => {
      if (type === "request" && !(await visit.room.exists())) this.#client.refuse(documentId);
      await this.#exchange(documentId, visit, data);
    });
    const [waiting] = this.#waiting;
    if (!isServed || waiting === undefined) return;
    this.#waiting.delete(waiting);
    await this.#serve(waiting, async () => {});
  }

  /** Serves one document. Its errors are reported for this document only, because the client has others on the same connection. */
  async #serve(documentId: string, take: (visit: Visit) => Promise<void>): Promise<boolean> {
    try {
      const visit = await this.#visit(documentId);
      await take(visit);
      await this.#answer(documentId, visit.room);
      return true;
    } catch (error) {
      if (!this.#giveUp(documentId, error)) throw error;
      return false;
    }
  }

  /** Returns false if the error concerns more than this document. */
  #giveUp(documentId: string, error: unknown): boolean {
    if (!hasNoPlace(error) && finalStatus(error) === null) return false;
    if (hasNoPlace(error) && this.#waiting.size < WAITING_MAX) this.#waiting.add(documentId);
    this.#end(documentId);
    this.#client.refuse(documentId);
    return true;
  }

  async #exchange(documentId: string, visit: Visit, data: Uint8Array): Promise<void> {
    const { room, mayWrite } = visit;
    const { editor } = this.#o.caller;
    if (mayWrite && !visit.isRefused)
      try {
        await room.exchange(this.#stateId, data, editor, visit);
        return;
      } catch (error) {
        // The next answer asks for everything that the client has and this node lacks.
        if (lacksBase(error) && !room.isClosed) return;
        if (finalStatus(error) === null) throw error;
      }
    const hasEdits = await room.follow(this.#stateId, data);
    if (hasEdits && !visit.isRefused) this.#client.refuse(documentId);
    visit.isRefused ||= hasEdits;
  }

  async #answer(documentId: string, room: Room): Promise<void> {
    const data = await room.nextFor(this.#stateId);
    if (data) this.#client.send({ type: "sync", documentId, data });
  }

  #visit(documentId: string): Promise<Visit> {
    const known = this.#visits.get(documentId);
    if (known) return known;
    this.#hub.mayOpenAfter(this.#visits.size);
    const coming = this.#come(documentId);
    this.#visits.set(documentId, coming);
    coming.catch(() => this.#visits.delete(documentId));
    return coming;
  }

  async #come(documentId: string): Promise<Visit> {
    const key = this.#o.keyOf(documentId);
    const room = await this.#hub.open(key, "automerge");
    const viewer: Viewer = {
      // The protocol itself finds the edits that this client lacks.
      onUpdate: () =>
        void this.#answer(documentId, room).catch((error: unknown) => {
          if (!this.#giveUp(documentId, error)) this.#socket.close(CLOSE.tryAgainLater, reasonOf(error));
        }),
      onClosed: (reason) => this.#socket.close(CLOSE.tryAgainLater, reason),
    };
    const relay = this.#hub.relay(key, (told) =>
      this.#client.send({ ...ephemeral(told), targetId: this.#client.name }),
    );
    const { caller, writes } = this.#o;
    const isCovered =
      writes?.some(({ prefix, isExact }) => (isExact ? key.key === prefix : key.key.startsWith(prefix))) ?? true;
    const mayWrite = caller.mayWrite && isCovered;
    return Object.assign(viewer, { room, relay, leave: room.join(viewer), isRefused: false, mayWrite });
  }

  #end(documentId: string): void {
    const visit = this.#visits.get(documentId);
    this.#visits.delete(documentId);
    visit?.then(
      ({ leave, relay, room }) => {
        leave();
        relay.leave();
        room.forget(this.#stateId).catch(() => {}); // if the library has ended, this state went with it
      },
      () => {},
    );
  }
}

function ephemeral(told: Uint8Array): { readonly type: string } {
  return { ...parse(z.looseObject({ type: z.string() }), decode(told)) };
}

function decode(received: Uint8Array): unknown {
  try {
    return decoder.decode(received);
  } catch {
    throw new InputError("bad-message", "this is not CBOR");
  }
}

function parse<T>(schema: z.ZodType<T>, body: unknown): T {
  const result = schema.safeParse(body, ABORT_EARLY);
  if (result.success) return result.data;
  throw new InputError("bad-message", "this is no message of automerge-repo's protocol");
}
