import { InputError } from "../../core/kernel/assert.ts";
import type { Clock } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { PeerHint, ReplicaApi } from "../api.ts";
import type { Documents } from "./documents.ts";
import type { Editor } from "./edits.ts";
import type { EngineName } from "./engine.ts";
import { Presence } from "./presence.ts";
import type { Room } from "./room.ts";

// The meeting point of collaborative editing, independent of the editors' protocols.

/** The default for how many documents one connection may have open. Most of them are only on disk, not in memory. */
const DOCUMENTS_MAX = 10_000;

export interface HubOptions {
  readonly documents: Documents;
  readonly replica: Pick<ReplicaApi, "hint" | "subscribe">;
  readonly clock: Clock;
  /** Documents that one connection may have open; 10,000 if absent. */
  readonly documentsMax?: number;
}

/** Hears who else has a document open. */
export type Listener = (update: Uint8Array) => void;

interface Meeting {
  readonly presence: Presence;
  readonly listeners: Set<Listener>;
}

/** Holds the open documents, and knows which clients have them open, here and at other nodes. */
export class Hub {
  readonly #o: HubOptions;
  readonly #meetings = new Map<string, Meeting>();
  readonly #relays = new Map<string, Set<Listener>>();
  readonly #stop: () => void;

  constructor(options: HubOptions) {
    this.#o = options;
    this.#stop = options.replica.subscribe((event) => {
      if (event.kind === "hint") this.#hear(event.hint);
    });
  }

  /** Throws an InputError if a connection that has `count` documents open may not open another one. */
  mayOpenAfter(count: number): void {
    const { documentsMax = DOCUMENTS_MAX } = this.#o;
    if (count >= documentsMax)
      throw new InputError("too-many", `one connection has at most ${documentsMax} documents open`);
  }

  open(key: RowKey, engine: EngineName): Promise<Room> {
    return this.#o.documents.open(key, engine);
  }

  /** Adds a client to a document. It hears at once who else is there at this node; clients of other nodes answer when they hear
   *  of it. */
  meet(key: RowKey, listener: Listener): HubSession {
    const id = idOf(key);
    let meeting = this.#meetings.get(id);
    if (!meeting) {
      meeting = { presence: new Presence(), listeners: new Set() };
      this.#meetings.set(id, meeting);
      this.#o.replica.hint({ ...key, presence: null });
    }
    const { presence, listeners } = meeting;
    listeners.add(listener);
    const editors = new Set<number>();
    const nowMs = (): number => this.#o.clock.monotonicMs();
    const tell = (update: Uint8Array): void => {
      // The sender gets its own message, too: clients take silence for a dead connection, and this echo keeps them connected.
      for (const each of listeners) each(update);
      this.#o.replica.hint({ ...key, presence: update });
    };
    return {
      all: () => presence.all(nowMs()),
      take: (update) => {
        const taken = presence.take(update, nowMs());
        for (const editor of taken.editors) editors.add(editor);
        if (taken.editors.length > 0) tell(taken.update);
        else listener(taken.update); // the sender needs some answer, at least
      },
      leave: () => {
        listeners.delete(listener);
        const gone = presence.leave(editors, nowMs());
        if (gone) tell(gone);
        if (listeners.size === 0 && this.#meetings.get(id) === meeting) this.#meetings.delete(id);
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
        this.#o.replica.hint({ ...key, presence: message });
      },
      leave: () => {
        listeners.delete(listener);
        if (listeners.size === 0 && this.#relays.get(id) === listeners) this.#relays.delete(id);
      },
    };
  }

  #hear({ bucket, key, presence: update }: PeerHint): void {
    if (update) for (const listener of this.#relays.get(idOf({ bucket, key })) ?? []) listener(update);
    const meeting = this.#meetings.get(idOf({ bucket, key }));
    if (!meeting) return;
    const nowMs = this.#o.clock.monotonicMs();
    if (update === null) {
      const all = meeting.presence.all(nowMs);
      if (all) this.#o.replica.hint({ bucket, key, presence: all });
      return;
    }
    try {
      const taken = meeting.presence.take(update, nowMs);
      if (taken.editors.length > 0) for (const listener of meeting.listeners) listener(taken.update);
    } catch (error) {
      if (!(error instanceof InputError)) throw error; // the sender may have another version; presence is only hearsay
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

/** A client's place among those that have a document open. */
export interface HubSession {
  /** The states of all editors that are present; null if there are none. */
  all(): Uint8Array | null;
  /** Takes what the client tells about itself. Throws InputError `bad-message`. */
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
