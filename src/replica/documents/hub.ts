import { InputError } from "../../kernel/assert.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { PeerHint, ReplicaApi } from "../api.ts";
import type { Documents } from "./documents.ts";
import type { Editor } from "./edits.ts";
import type { EngineName } from "./engine.ts";
import { Presence, STATES_MAX } from "./presence.ts";
import type { Room } from "./room.ts";

// Connects the clients that edit a document, and exchanges their presence across nodes, independent of the editors'
// protocols.

/** The default for how many documents one connection may have open. Most of them are only on disk, not in memory. */
export const DOCUMENTS_MAX = 10_000;

export interface HubOptions {
  readonly documents: Documents;
  readonly replica: Pick<ReplicaApi, "hint" | "subscribe">;
  readonly clock: Clock;
  /** Documents that one connection may have open; 10,000 if absent. */
  readonly documentsMax?: number;
}

/** Receives presence updates, which say who else has a document open. */
export type Listener = (update: Uint8Array) => void;

interface PresenceGroup {
  readonly presence: Presence;
  readonly listeners: Set<Listener>;
}

/** Holds the open documents, and knows which clients have them open, here and at other nodes. */
export class Hub {
  readonly #options: HubOptions;
  readonly #groups = new Map<string, PresenceGroup>();
  readonly #relays = new Map<string, Set<Listener>>();
  readonly #stop: () => void;

  constructor(options: HubOptions) {
    this.#options = options;
    this.#stop = options.replica.subscribe((event) => {
      if (event.kind === "hint") this.#onHint(event.hint);
    });
  }

  /** Throws an InputError if a connection that has `count` documents open may not open another one. */
  mayOpenAfter(count: number): void {
    const { documentsMax = DOCUMENTS_MAX } = this.#options;
    if (count >= documentsMax)
      throw new InputError("too-many", `one connection has at most ${documentsMax} documents open`);
  }

  open(key: RowKey, engine: EngineName): Promise<Room> {
    return this.#options.documents.open(key, engine);
  }

  /** Adds a client to a document. The client learns at once who else is present at this node; other nodes send their
   *  clients' presence when they receive the hint. */
  meet(key: RowKey, listener: Listener): HubSession {
    const id = idOf(key);
    let group = this.#groups.get(id);
    if (!group) {
      group = {
        presence: new Presence(this.#options.documents.memory.account.claim("documents")),
        listeners: new Set(),
      };
      this.#groups.set(id, group);
      this.#options.replica.hint({ ...key, presence: null });
    }
    const { presence, listeners } = group;
    listeners.add(listener);
    const editors = new Set<number>();
    const nowMs = (): number => this.#options.clock.monotonicMs();
    const broadcast = (update: Uint8Array): void => {
      // The sender gets its own message, too: clients take silence for a dead connection, and this echo keeps them
      // connected.
      for (const each of listeners) each(update);
      this.#options.replica.hint({ ...key, presence: update });
    };
    return {
      all: () => presence.all(nowMs()),
      take: (update) => {
        const accepted = presence.take(update, nowMs());
        // An editor that is not remembered here expires, instead of leaving with this client.
        for (const editor of accepted.editors) if (editors.size < STATES_MAX) editors.add(editor);
        if (accepted.editors.length > 0) broadcast(accepted.update);
        else listener(accepted.update); // the sender still needs a response
      },
      leave: () => {
        listeners.delete(listener);
        const gone = presence.leave(editors, nowMs());
        if (gone) broadcast(gone);
        if (listeners.size > 0) return;
        presence.clear();
        if (this.#groups.get(id) === group) this.#groups.delete(id);
      },
    };
  }

  /** Passes messages between clients without reading them, here and at other nodes. */
  relay(key: RowKey, listener: Listener): Relay {
    const id = idOf(key);
    const listeners = this.#relays.get(id) ?? new Set();
    this.#relays.set(id, listeners.add(listener));
    return {
      tell: (message) => {
        for (const each of listeners) if (each !== listener) each(message);
        this.#options.replica.hint({ ...key, presence: message });
      },
      leave: () => {
        listeners.delete(listener);
        if (listeners.size === 0 && this.#relays.get(id) === listeners) this.#relays.delete(id);
      },
    };
  }

  #onHint({ bucket, key, presence: update }: PeerHint): void {
    if (update) for (const listener of this.#relays.get(idOf({ bucket, key })) ?? []) listener(update);
    const group = this.#groups.get(idOf({ bucket, key }));
    if (!group) return;
    const nowMs = this.#options.clock.monotonicMs();
    if (update === null) {
      const all = group.presence.all(nowMs);
      if (all) this.#options.replica.hint({ bucket, key, presence: all });
      return;
    }
    try {
      const accepted = group.presence.take(update, nowMs);
      if (accepted.editors.length > 0) for (const listener of group.listeners) listener(accepted.update);
    } catch (error) {
      if (!(error instanceof InputError)) throw error; // the sender may have another version, and presence is only best effort
    }
  }

  stop(): void {
    this.#stop();
  }
}

export interface Relay {
  tell(message: Uint8Array): void;
  leave(): void;
}

/** A client's membership among the clients that have a document open. */
export interface HubSession {
  /** The states of all editors that are present; null if there are none. */
  all(): Uint8Array | null;
  /** Applies the client's own presence update. Throws InputError `bad-message`. */
  take(update: Uint8Array): void;
  leave(): void;
}

function idOf({ bucket, key }: RowKey): string {
  return `${bucket}/${key}`;
}

/** The author of a client's edits, and whether it may write. */
export interface Caller {
  readonly editor: Editor;
  readonly mayWrite: boolean;
}
