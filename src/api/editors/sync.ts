import { createDecoder, readVarUint, readVarUint8Array } from "lib0/decoding";
import { createEncoder, toUint8Array, writeVarUint, writeVarUint8Array } from "lib0/encoding";
import type { Caller, Hub, HubSession, Room, Viewer } from "../../db/api.ts";
import { InputError } from "../../kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import type { PendingMessage } from "./queue.ts";
import { isBaseMissing } from "./refusals.ts";

// The part that y-websocket and Hocuspocus share: the sync and awareness messages of y-protocols.

export const MESSAGE = { sync: 0, awareness: 1, auth: 2, queryAwareness: 3 } as const;
const SYNC = { step1: 0, step2: 1, update: 2 } as const;

export interface YjsSessionHandlers {
  /** True if the client expects the server's sync step 1 after each step 1 of its own. Otherwise the server sends step 1 once, when
   *  the client connects. */
  readonly isAskedBack?: boolean;
  send(message: Uint8Array): void;
  /** Called once for each edit and each step 1 of the client: with true when everything that the client had sent by then is on
   *  disk, with false when an edit was refused. */
  onStored?(isStored: boolean): void;
  onClosed(reason: string): void;
}

/** One client that has one document open. */
export class YjsSession implements Viewer {
  readonly #room: Room;
  readonly #presence: HubSession;
  readonly #caller: Caller;
  readonly #handlers: YjsSessionHandlers;
  readonly #leave: () => void;
  #pendingStep1: Promise<void> | null = null;
  /** The number of the client's messages that will be acknowledged once its edits are on disk. */
  #pendingAcks = 0;

  /** Opens a document for a client. Rejects with an InputError, or with Unavailable. */
  static async begin(hub: Hub, key: RowKey, caller: Caller, handlers: YjsSessionHandlers): Promise<YjsSession> {
    const room = await hub.open(key, "yjs");
    return new YjsSession(hub, room, caller, handlers);
  }

  private constructor(hub: Hub, room: Room, caller: Caller, handlers: YjsSessionHandlers) {
    this.#room = room;
    this.#caller = caller;
    this.#handlers = handlers;
    this.#leave = room.join(this);
    this.#presence = hub.meet(room.key, (update) => this.#sendPresence(update));
  }

  /** Requests the client's missing edits (sync step 1), and sends it the presence of the other clients. */
  async greet(): Promise<void> {
    if (!this.#handlers.isAskedBack) await this.#sendStep1();
    this.#sendPresence(this.#presence.all());
  }

  async #sendStep1(): Promise<void> {
    this.#send(SYNC.step1, await this.#room.inspect((doc) => doc.summary()));
  }

  #send(step: number, bytes: Uint8Array): void {
    this.#handlers.send(messageOf([MESSAGE.sync, step], bytes));
  }

  #sendPresence(update: Uint8Array | null): void {
    if (update) this.#handlers.send(sharedMessageOf([MESSAGE.awareness], update));
  }

  onUpdate(update: Uint8Array): void {
    this.#handlers.send(sharedMessageOf([MESSAGE.sync, SYNC.update], update));
  }

  onClosed(reason: string): void {
    this.#handlers.onClosed(reason);
  }

  /** Resolves when the message is handled; for an edit, `rest` resolves once it is on disk. Rejects with an InputError if the connection
   *  should be closed. */
  async take(message: Message): Promise<PendingMessage | null> {
    switch (message.kind) {
      case "step1": {
        const missingEdits = await this.#room.since(message.bytes);
        if (missingEdits) this.#send(SYNC.step2, missingEdits);
        if (!this.#handlers.isAskedBack) return null;
        this.#pendingAcks = 1; // the client forgets what it had sent before
        await this.#sendStep1();
        return null;
      }
      case "update": {
        // Clients that may only read send their content, too. It is refused only if it contains new edits.
        const { mayWrite } = this.#caller;
        const stored = mayWrite ? this.#edit(message.bytes) : this.#room.knows(message.bytes);
        return { rest: stored.then((isStored) => this.#acknowledge(isStored, message.isAnswer)) };
      }
      case "awareness":
        this.#presence.take(message.bytes);
        return null;
      case "query-awareness":
        this.#sendPresence(this.#presence.all());
        return null;
    }
  }

  #acknowledge(isStored: boolean, isAnswer: boolean): void {
    let count = 1;
    if (isStored && isAnswer) {
      count = this.#pendingAcks;
      this.#pendingAcks = 0;
    }
    for (let i = 0; i < count; i++) this.#handlers.onStored?.(isStored);
  }

  async #edit(update: Uint8Array): Promise<boolean> {
    try {
      await this.#room.edit(update, this.#caller.editor, this);
      return true;
    } catch (error) {
      if (!isBaseMissing(error) || this.#room.isClosed) throw error;
      // The client then sends everything that this node is missing. One request is enough, even if more such edits arrive meanwhile.
      this.#pendingAcks += 1;
      this.#pendingStep1 ??= this.#sendStep1().finally(() => {
        this.#pendingStep1 = null;
      });
      await this.#pendingStep1;
      return false;
    }
  }

  end(): void {
    this.#leave();
    this.#presence.leave();
  }
}

function messageOf(types: readonly number[], bytes: Uint8Array): Uint8Array {
  const out = createEncoder();
  for (const type of types) writeVarUint(out, type);
  writeVarUint8Array(out, bytes);
  return toUint8Array(out);
}

const shared = new WeakMap<Uint8Array, Uint8Array>();

/** An update goes to all clients of a document, so it is encoded once. */
function sharedMessageOf(types: readonly number[], update: Uint8Array): Uint8Array {
  const message = shared.get(update) ?? messageOf(types, update);
  shared.set(update, message);
  return message;
}

export type Message =
  | { readonly kind: "step1" | "awareness"; readonly bytes: Uint8Array }
  /** An edit, or the client's response to our step 1 with everything that we were missing. */
  | { readonly kind: "update"; readonly bytes: Uint8Array; readonly isAnswer: boolean }
  | { readonly kind: "query-awareness" };

/** Reads a message of the given type. Null if the type is not one of these. */
export function readMessage(type: number, input: Decoder): Message | null {
  switch (type) {
    case MESSAGE.sync: {
      const step = readVarUint(input);
      if (step > SYNC.update) throw new InputError("bad-message", `there is no step ${step} of sync`);
      const bytes = readVarUint8Array(input);
      return step === SYNC.step1 ? { kind: "step1", bytes } : { kind: "update", bytes, isAnswer: step === SYNC.step2 };
    }
    case MESSAGE.awareness:
      return { kind: "awareness", bytes: readVarUint8Array(input) };
    case MESSAGE.queryAwareness:
      return { kind: "query-awareness" };
    default:
      return null;
  }
}

/** Reads a message in lib0's encoding. Throws InputError `bad-message` if it is truncated. */
export function reading<T>(message: Uint8Array, read: (input: Decoder) => T): T {
  try {
    return read(createDecoder(message));
  } catch (error) {
    if (error instanceof InputError) throw error;
    throw new InputError("bad-message", "this message is cut short, or of another protocol");
  }
}

type Decoder = ReturnType<typeof createDecoder>;
