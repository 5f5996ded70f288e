import type { Part, Row } from "../../../crdt/index.ts";
import { documentValue, ENGINES, isDocument } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import type { Timer, Timers } from "../../runtime/env/env.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Judge, ReplicaApi, ReplicaEvent } from "../api.ts";
import { StoreFailedError, Unavailable } from "../api.ts";
import type { Engine, EngineName } from "./engine.ts";
import { type Engines, engineOf } from "./engines.ts";
import { Room, type RoomHost } from "./room.ts";

// The registry of open documents, so that all editors of one document at this node share one room.

/** How long an unused document stays in memory, so that a client that reconnects finds it there. */
const IDLE_MS = 30_000;
/** A document that clients keep open but don't use leaves memory after ten times as long. */
const UNUSED_LOOKS = 10;
/** How many documents clients may have open for each one that may be in memory: some clients keep open whatever they touched. An
 *  open document takes some hundred bytes. */
const OPEN_PER_AWAKE = 100;

export interface DocumentsOptions {
  readonly replica: ReplicaApi;
  readonly timers: Timers;
  /** Where the libraries run; in this thread if absent. */
  readonly engines?: Engines | undefined;
  /** Throws an InputError while documents can't be edited. */
  readonly mayEdit: () => void;
  readonly limits: { readonly documentBytes: number; readonly openDocuments: number };
}

/** The documents that are open at this node. Each has a room; a key has two rooms if it is open with two libraries. */
export class Documents implements Engines {
  readonly #o: DocumentsOptions;
  readonly #rooms = new Map<string, Promise<Room>>();
  readonly #open = new Map<string, Room>();
  readonly #idle = new Set<string>();
  /** The rooms in memory, the one that was used longest ago first. The number says at which look a room was last used. */
  readonly #awake = new Map<Room, number>();
  #looks = 0;
  #timer: Timer | null = null;
  readonly #stop: () => void;
  /** Says who checks the edits of a key. */
  judgeOf: (key: RowKey) => Judge | undefined = () => undefined;

  constructor(options: DocumentsOptions) {
    this.#o = options;
    this.#stop = options.replica.subscribe((event) => this.#hear(event));
  }

  engineOf(name: EngineName): Promise<Engine> {
    return this.#o.engines?.engineOf(name) ?? engineOf(name);
  }

  /** Opens the room of a document, which may not exist yet. Rejects with `wrong-engine`, or with Unavailable if too many
   *  documents are in use. */
  async open(key: RowKey, engine: EngineName): Promise<Room> {
    const id = idOf(key, engine);
    let opening = this.#rooms.get(id);
    if (!opening) {
      if (this.#rooms.size >= OPEN_PER_AWAKE * this.#o.limits.openDocuments && !this.#closeUnused())
        throw new NoPlaceError();
      opening = this.engineOf(engine).then((loaded) => Room.open(this.#host(engine), loaded, key));
      this.#rooms.set(id, opening);
      opening.then(
        (room) => this.#open.set(id, room),
        () => this.#forget(id),
      );
      this.#timer ??= this.#o.timers.after(IDLE_MS, () => this.#look());
    }
    const room = await opening;
    if (!room.isClosed) return room;
    if (this.#rooms.get(id) === opening) this.#forget(id);
    return this.open(key, engine);
  }

  /** The room of a document if it is open already, else null. */
  peek(key: RowKey, engine: EngineName): Room | null {
    const room = this.#open.get(idOf(key, engine));
    return room?.isAwake ? room : null;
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

  /** Makes room in memory for one more document: the one that was used longest ago leaves. */
  #enter(room: Room): void {
    if (!this.#awake.delete(room) && this.#awake.size >= this.#o.limits.openDocuments && !this.#makePlace())
      throw new NoPlaceError();
    this.#awake.set(room, this.#looks);
  }

  /** False if all documents in memory are being edited. */
  #makePlace(): boolean {
    for (const room of this.#awake.keys()) if (this.#rest(room)) return true;
    return false;
  }

  #rest(room: Room): boolean {
    if (!room.isQuiet) return false;
    this.#awake.delete(room);
    void room.rest();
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

  /** What a room needs of this node. A client that opens a document with one library sees nothing of another library's document. */
  #host(engine: EngineName): RoomHost {
    const { replica, limits } = this.#o;
    const isOwn = (part: Part): boolean => part.engine === engine;
    return {
      limits,
      mayEdit: this.#o.mayEdit,
      enter: (room) => this.#enter(room),
      left: (room) => void this.#awake.delete(room),
      read: async (key) => {
        const read = await replica.documents.read(key);
        checkEngine(read.row, engine);
        return { ...read, parts: read.parts.filter(isOwn) };
      },
      remains: async (key) => {
        const parts = await replica.documents.all(key);
        const dots = [...parts.values()].filter(isOwn).map(({ dot }) => dot);
        return documentValue(dots, parts).parts.filter(isOwn);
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

  /** Closes rooms that nobody has used since the last look, and frees the memory of those that were not used for long. */
  #look(): void {
    this.#looks += 1;
    for (const [room, usedAt] of this.#awake) if (this.#looks - usedAt > UNUSED_LOOKS) this.#rest(room);
    for (const [id, room] of this.#open) {
      if (room.isInUse) this.#idle.delete(id);
      else if (this.#idle.has(id)) room.close("nobody looks at it");
      else this.#idle.add(id);
      if (room.isClosed) this.#forget(id);
    }
    this.#timer = this.#rooms.size === 0 ? null : this.#o.timers.after(IDLE_MS, () => this.#look());
  }

  #forget(id: string): void {
    this.#rooms.delete(id);
    this.#open.delete(id);
    this.#idle.delete(id);
  }

  #hear(event: ReplicaEvent): void {
    if (this.#rooms.size === 0) return; // each write is told
    if (event.kind === "edited")
      for (const part of event.parts)
        this.#tell(event.key, part.engine, (room) => room.receive(part, !event.isCarried && this.#isOwn(part)));
    if (event.kind !== "committed") return;
    const { key, row, isThinned } = event;
    for (const engine of ENGINES)
      if (isDocument(row, engine)) {
        if (isThinned) this.#tell(key, engine, (room) => room.thinnedOut());
      } else if (isDocument(row)) this.#tell(key, engine, async (room) => room.close(wrongEngine(engine).message));
      else this.#tell(key, engine, (room) => room.deleted());
  }

  /** Shows editors an edit that this node wrote without using the document's room. */
  show(key: RowKey, edit: Pick<Part, "engine" | "update">): void {
    this.#tell(key, edit.engine, (room) => room.receive(edit, false));
  }

  /** True for edits of this run: except for carried ones and those given to `show`, they all came through the room. */
  #isOwn({ dot }: Part): boolean {
    return dot.actor === this.#o.replica.actor();
  }

  #tell(key: RowKey, engine: EngineName, tell: (room: Room) => Promise<void>): void {
    const told = async (room: Room): Promise<void> => {
      await tell(room).catch((error: unknown) => {
        const isOther = error instanceof InputError && error.slug === "wrong-engine";
        if (room.isClosed) return;
        if (!(isOther || error instanceof Unavailable || error instanceof StoreFailedError)) throw error;
        room.close(error.message); // a client that opens the document again reads its present state
      });
    };
    void this.#rooms.get(idOf(key, engine))?.then(told, () => {}); // the room didn't open, so it has no viewers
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

/** Thrown if all documents that a node may have in memory are being edited. */
class NoPlaceError extends Unavailable {
  override name = "NoPlaceError";
  constructor() {
    super("overloaded", "this node has as many documents open as it may; try again shortly");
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
