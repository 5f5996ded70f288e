import type { Part, Row } from "../../../crdt/index.ts";
import { documentValue, ENGINES, isDocument } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Timer, Timers } from "../../runtime/env/env.ts";
import type { MemoryAccount } from "../../runtime/env/memory-account.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Judge, ReplicaApi, ReplicaEvent } from "../api.ts";
import { StoreFailedError, Unavailable } from "../api.ts";
import { type DocumentMemory, documentMemoryOf, NoPlaceError } from "./document-memory.ts";
import type { Engine, EngineName } from "./engine.ts";
import { type Engines, engineOf } from "./engines.ts";
import { Room, type RoomHost } from "./room.ts";

// The registry of open documents, so that all editors of one document at this node share one room.

/** How long an unused document stays in memory, so that a client that reconnects finds it there. */
export const IDLE_MS = 30_000;
/** A document that clients keep open but don't use leaves memory after ten times as long. */
export const UNUSED_TICKS = 10;
/** How many documents clients may have open for each one that may be in memory: some clients keep open whatever they
 *  touched. An open document takes some hundred bytes. */
const OPEN_PER_LOADED = 100;
const TOO_MANY = "this node has reached its limit of open documents";

export interface DocumentsOptions {
  readonly replica: ReplicaApi;
  readonly timers: Timers;
  readonly account: MemoryAccount;
  /** Where the libraries run; in this thread if absent. */
  readonly engines?: Engines | undefined;
  readonly limits: { readonly documentBytes: number; readonly openDocuments: number };
}

/** The documents that are open at this node. Each has a room; a key has two rooms if it is open with two libraries. */
export class Documents implements Engines {
  readonly memory: DocumentMemory;
  readonly #options: DocumentsOptions;
  readonly #rooms = new Map<string, Promise<Room>>();
  readonly #open = new Map<string, Room>();
  readonly #idle = new Set<string>();
  /** The rooms in memory, least recently used first, each with the tick at which it was last used. */
  readonly #loaded = new Map<Room, number>();
  #ticks = 0;
  #timer: Timer | null = null;
  readonly #stop: () => void;
  /** Returns the validator for the edits of a key. */
  judgeOf: (key: RowKey) => Judge | undefined = () => undefined;

  constructor(options: DocumentsOptions) {
    this.#options = options;
    this.memory = documentMemoryOf(options.account);
    this.#stop = options.replica.subscribe((event) => this.#onReplicaEvent(event));
  }

  engineOf(name: EngineName): Promise<Engine> {
    return this.#options.engines?.engineOf(name) ?? engineOf(name);
  }

  /** Opens the room of a document, which may not exist yet. Rejects with `wrong-engine`, or with Unavailable if too
   *  many documents are in use. */
  async open(key: RowKey, engine: EngineName): Promise<Room> {
    const id = idOf(key, engine);
    let opening = this.#rooms.get(id);
    if (!opening) {
      if (this.#rooms.size >= OPEN_PER_LOADED * this.#options.limits.openDocuments && !this.#closeUnused())
        throw new NoPlaceError(TOO_MANY);
      opening = this.engineOf(engine).then((loaded) => Room.open(this.#host(engine), loaded, key));
      this.#rooms.set(id, opening);
      opening.then(
        (room) => this.#open.set(id, room),
        () => this.#forget(id),
      );
      this.#timer ??= this.#options.timers.after(IDLE_MS, () => this.#tick());
    }
    const room = await opening;
    if (!room.isClosed) return room;
    if (this.#rooms.get(id) === opening) this.#forget(id);
    return this.open(key, engine);
  }

  /** The room of a document if it is open already, else null. */
  peek(key: RowKey, engine: EngineName): Room | null {
    const room = this.#open.get(idOf(key, engine));
    return room?.isLoaded ? room : null;
  }

  /** Calls `run` with the room of a document, which stays open meanwhile. Rejects like `open`. */
  async use<T>(key: RowKey, engine: EngineName, run: (room: Room) => Promise<T>): Promise<T> {
    const room = await this.open(key, engine);
    if (room.isClosed) return this.use(key, engine, run);
    const leave = room.join({ onUpdate: () => {}, onClosed: () => {} });
    try {
      return await run(room);
    } finally {
      leave();
    }
  }

  /** Marks a room as used. At the limit on their number, the least recently used document is evicted. */
  #enter(room: Room): void {
    if (!this.#loaded.delete(room) && this.#loaded.size >= this.#options.limits.openDocuments && !this.#evictOne())
      throw new NoPlaceError(TOO_MANY);
    this.#loaded.set(room, this.#ticks);
  }

  /** False if all documents in memory are being edited. */
  #evictOne(): boolean {
    for (const room of this.#loaded.keys()) if (this.#unload(room)) return true;
    return false;
  }

  #unload(room: Room): boolean {
    if (!room.isQuiet) return false;
    this.#loaded.delete(room);
    void room.unload();
    return true;
  }

  /** False if all rooms are in use. */
  #closeUnused(): boolean {
    for (const [id, room] of this.#open) {
      if (room.isInUse) continue;
      room.close("others need its place");
      this.#forget(id);
      return true;
    }
    return false;
  }

  /** What a room needs of this node. A client that opens a document with one library sees nothing of another library's
   *  document. */
  #host(engine: EngineName): RoomHost {
    const { replica, limits } = this.#options;
    const isOwn = (part: Part): boolean => part.engine === engine;
    return {
      limits,
      memory: this.memory,
      enter: (room) => this.#enter(room),
      left: (room) => void this.#loaded.delete(room),
      read: async (key) => {
        const read = await replica.documents.read(key);
        checkEngine(read.row, engine);
        return { ...read, parts: read.parts.filter(isOwn) };
      },
      remains: async (key) => {
        const parts = await replica.documents.all(key);
        const { partition } = await replica.read(key);
        const isShown = (part: Part): boolean =>
          isOwn(part) && !replica.historyFloors.hidesWrite(key.bucket, partition, part.dot);
        const dots = [...parts.values()].filter(isShown).map(({ dot }) => dot);
        return documentValue(dots, parts).parts.filter(isShown);
      },
      write: ({ guard, isRevival, ...request }) => {
        const judge = isRevival ? undefined : this.judgeOf(request);
        return replica.write({
          ...request,
          ...(judge && { judge }),
          guard: (row) => {
            checkEngine(row, engine);
            guard?.(row);
          },
        });
      },
    };
  }

  /** Closes rooms that nobody has used since the last tick, and frees the memory of those that have long been
   *  unused. */
  #tick(): void {
    this.#ticks += 1;
    for (const [room, usedAt] of this.#loaded) if (this.#ticks - usedAt > UNUSED_TICKS) this.#unload(room);
    for (const [id, room] of this.#open) {
      if (room.isInUse) this.#idle.delete(id);
      else if (this.#idle.has(id)) room.close("nobody looks at it");
      else this.#idle.add(id);
      if (room.isClosed) this.#forget(id);
    }
    this.#timer = this.#rooms.size === 0 ? null : this.#options.timers.after(IDLE_MS, () => this.#tick());
  }

  #forget(id: string): void {
    this.#rooms.delete(id);
    this.#open.delete(id);
    this.#idle.delete(id);
  }

  #onReplicaEvent(event: ReplicaEvent): void {
    if (this.#rooms.size === 0) return; // a fast path, because this is called for every write
    if (event.kind === "edited")
      for (const part of event.parts)
        this.#notifyRoom(event.key, part.engine, (room) =>
          event.isRepaired ? room.repaired() : room.receive(part, !event.isCarried && this.#isOwn(part)),
        );
    if (event.kind !== "committed") return;
    const { key, row, isThinned } = event;
    for (const engine of ENGINES)
      if (isDocument(row, engine)) {
        if (isThinned) this.#notifyRoom(key, engine, (room) => room.thinnedOut());
      } else if (isDocument(row))
        this.#notifyRoom(key, engine, async (room) => room.close(wrongEngine(engine).message));
      else this.#notifyRoom(key, engine, (room) => room.deleted());
  }

  /** Shows editors an edit that this node wrote without using the document's room. */
  show(key: RowKey, edit: Pick<Part, "engine" | "update">): void {
    this.#notifyRoom(key, edit.engine, (room) => room.receive(edit, false));
  }

  /** True for edits of this run: except for carried ones and those given to `show`, they all came through the room. */
  #isOwn({ dot }: Part): boolean {
    return dot.actor === this.#options.replica.actor();
  }

  #notifyRoom(key: RowKey, engine: EngineName, notify: (room: Room) => Promise<void>): void {
    const notifyOrClose = async (room: Room): Promise<void> => {
      await notify(room).catch((error: unknown) => {
        const isOther = error instanceof InputError && error.slug === "wrong-engine";
        if (room.isClosed) return;
        if (!(isOther || error instanceof Unavailable || error instanceof StoreFailedError)) throw error;
        room.close(error.message); // a client that opens the document again reads its present state
      });
    };
    void this.#rooms.get(idOf(key, engine))?.then(notifyOrClose, () => {}); // the room didn't open, so it has no viewers
  }

  stop(): void {
    this.#stop();
    this.#timer?.cancel();
    for (const opening of this.#rooms.values())
      opening.then(
        (room) => room.close("this node is stopping"),
        () => {},
      );
    this.#rooms.clear();
  }
}

function idOf({ bucket, key }: RowKey, engine: EngineName): string {
  return `${engine} ${bucket}/${key}`;
}

/** Throws `wrong-engine` if the record is a document of another library only. */
function checkEngine(row: Row, engine: EngineName): void {
  if (isDocument(row) && !isDocument(row, engine)) throw wrongEngine(engine);
}

function wrongEngine(engine: EngineName): InputError {
  const other = ENGINES.find((name) => name !== engine);
  return new InputError("wrong-engine", `this document is one of ${other}, not of ${engine}`);
}
