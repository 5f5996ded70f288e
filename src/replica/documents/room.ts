import type { Part, Row } from "../../../crdt/index.ts";
import { dotKey, isDocument } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RowKey } from "../../storage/store.ts";
import type { WriteResult } from "../api.ts";
import type { DocumentMemory } from "./document-memory.ts";
import {
  checkSize,
  closeState,
  type DocumentDisk,
  type DocumentState,
  heapBytesOf,
  isBeyond,
  openDeleted,
  openState,
  readDeleted,
  readParts,
  revive,
  syncTarget,
} from "./document-state.ts";
import {
  type EditBatch,
  type Editor,
  type EditRequest,
  GoneError,
  mayShareEntry,
  REVIVER,
  requestOf,
} from "./edits.ts";
import { type Engine, isComplete, isNoBase, type OpenDocument, updatesOf } from "./engine.ts";

// The editing session of one document: it applies edits, persists them, and then broadcasts them to the viewers.

export interface RoomHost extends DocumentDisk {
  readonly limits: { readonly documentBytes: number };
  readonly memory: DocumentMemory;
  write(request: EditRequest): Promise<WriteResult>;
  /** Called before each use of a room's memory. Throws Unavailable if the node can't load another document. */
  enter(room: Room): void;
  left(room: Room): void;
}

/** A client that has a document open. */
export interface Viewer {
  /** Receives edits that are on this node's disk, in the library's format. */
  onUpdate(update: Uint8Array): void;
  /** The room had to close (part of the document was deleted, for example): open it again, and send what is missing. */
  onClosed(reason: string): void;
}

type Received = Pick<Part, "engine" | "update"> & Partial<Part>;

/** One document that clients have open at this node. Its content is on disk or being written, and nobody sees an edit
 *  before it is on disk (I1). The document may be unloaded from memory and loaded again while its viewers stay. */
export class Room {
  readonly key: RowKey;
  readonly engine: Engine;
  readonly #host: RoomHost;
  readonly #viewers = new Set<Viewer>();
  readonly #lock = new Mutex();
  readonly #writes = new Mutex();
  #memory: DocumentState | null = null;
  /** A summary of what all viewers have, in the library's short format. When the document is loaded again, they get the
   *  rest. */
  #viewersSummary: Uint8Array | null = null;
  #last: EditBatch<Viewer> | null = null;
  #closed: string | null = null;
  #writing = 0;
  /** The jobs that have the lock or wait for it. */
  #jobs = 0;
  /** True if repair has stored parts since the room last read the disk for that reason. One read serves many parts. */
  #hasRepairedParts = false;

  static async open(host: RoomHost, engine: Engine, key: RowKey): Promise<Room> {
    const room = new Room(host, engine, key);
    await room.#withMemory(async () => {});
    return room;
  }

  private constructor(host: RoomHost, engine: Engine, key: RowKey) {
    this.#host = host;
    this.engine = engine;
    this.key = key;
  }

  get isClosed(): boolean {
    return this.#closed !== null;
  }

  get isInUse(): boolean {
    return this.#viewers.size > 0 || !this.isQuiet;
  }

  /** True if no edit is being written. */
  get isQuiet(): boolean {
    return this.#writing === 0;
  }

  /** True if nothing uses the document's memory now. */
  get isIdle(): boolean {
    return this.isQuiet && this.#jobs === 0;
  }

  /** True if the document is in memory. */
  get isLoaded(): boolean {
    return this.#memory?.lost === null;
  }

  join(viewer: Viewer): () => void {
    this.#viewers.add(viewer);
    return () => this.#viewers.delete(viewer);
  }

  // ---- memory

  /** Runs a job under the lock, and then counts what the document takes. */
  #locked<T>(job: () => Promise<T>): Promise<T> {
    this.#jobs += 1;
    return this.#lock.run(async () => {
      try {
        return await job();
      } finally {
        this.#jobs -= 1;
        if (this.#memory?.lost === null) this.#host.memory.weigh(this, heapBytesOf(this.#memory));
      }
    });
  }

  #withMemory<T>(run: (memory: DocumentState) => Promise<T>): Promise<T> {
    return this.#locked(() => this.#load().then(run));
  }

  async #load(): Promise<DocumentState> {
    this.#checkOpen();
    if (this.#memory && this.#memory.lost !== null) this.#drop();
    this.#host.enter(this);
    if (this.#memory) return this.#memory;
    try {
      const memory = await this.#open();
      this.#memory = memory;
      this.#watch(memory, memory.doc);
      if (memory.deletedDoc) this.#watch(memory, memory.deletedDoc);
      await this.#catchUp(memory.doc);
      this.#checkOpen();
      return memory;
    } catch (error) {
      this.#drop();
      throw error;
    }
  }

  #open(): Promise<DocumentState> {
    const { memory } = this.#host;
    return memory.loading(
      () => readParts(this.#host, this.key),
      ({ live, deleted }) => [...live, ...deleted],
      async (parts) => {
        memory.admit(this, [...parts.live, ...parts.deleted]);
        return openState(this.engine, this.key, parts);
      },
    );
  }

  #checkOpen(): void {
    if (this.#closed !== null) throw new InputError("document-closed", this.#closed);
  }

  #watch(memory: DocumentState, doc: OpenDocument): void {
    doc.onLost?.((reason) => this.#invalidate(memory, reason));
  }

  /** Sends viewers what others wrote while the document was not in memory. */
  async #catchUp(doc: OpenDocument): Promise<void> {
    const missing = this.#viewersSummary && this.#viewers.size > 0 ? await doc.encode(this.#viewersSummary) : null;
    this.#viewersSummary = await doc.summary();
    if (missing) for (const viewer of this.#viewers) viewer.onUpdate(missing);
  }

  #drop(): void {
    if (this.#memory) closeState(this.#memory);
    this.#memory = null;
    this.#last = null; // it refers to that memory, too
    this.#host.memory.release(this);
    this.#host.left(this);
  }

  /** The memory differs from the disk, so it must be read again. Viewers stay, except the one whose edit was
   *  refused. */
  #invalidate(memory: DocumentState, reason: string): void {
    if (memory.lost !== null) return;
    memory.lost = reason;
    void this.unload();
  }

  /** Takes the document out of memory once no edit is being written. Viewers stay, and still get the edits of
   *  others. */
  unload(): Promise<void> {
    return this.#locked(async () => {
      const doc = this.#memory?.lost === null ? this.#memory.doc : null;
      // If the library's thread has ended, the old summary stays, and viewers later get somewhat more than they are
      // missing.
      this.#viewersSummary = (await doc?.summary().catch(() => null)) ?? this.#viewersSummary;
      this.#drop();
    });
  }

  // ---- reading

  /** What a client with this `summary` is missing, once all of it is on disk. */
  since(summary?: Uint8Array): Promise<Uint8Array | null> {
    return this.inspect((doc) => doc.encode(summary));
  }

  /** Calls `see` with the document. Resolves once everything that it read is on disk. */
  inspect<T>(see: (doc: OpenDocument) => Promise<T>): Promise<T> {
    return this.#readDurable(({ doc }) => see(doc));
  }

  /** Retries if an edit that it read could not be written. */
  async #readDurable<T>(see: (memory: DocumentState) => Promise<T>, reads = 3): Promise<T> {
    const [memory, seen] = await this.#withMemory(async (now) => [now, await see(now)] as const);
    try {
      await this.#waitUntilWritten(memory);
      return seen;
    } catch (error) {
      if (this.#closed !== null || reads === 1) throw error;
      return this.#readDurable(see, reads - 1);
    }
  }

  async #waitUntilWritten(memory: DocumentState): Promise<void> {
    if (this.#last?.memory === memory) await this.#last.written;
    this.#checkOpen();
    if (memory.lost !== null) throw new InputError("document-closed", memory.lost);
  }

  /** True if this edit would bring nothing new. */
  knows(update: Uint8Array): Promise<boolean> {
    return this.#withMemory(({ doc }) => doc.has(update));
  }

  // ---- local edits

  /** Makes an edit. Resolves when the edit is durable at this node, or with null if it brings nothing new. Rejects with
   *  `no-base` if the client must first send the edits on which this one builds. */
  edit(update: Uint8Array, editor: Editor, from: Viewer | null = null): Promise<WriteResult | null> {
    return this.#runEdit(update.length, (memory) => this.#applyEdit(memory, update, editor, from));
  }

  /** Like `edit`, for clients that use the library's own protocol: their messages may contain edits. A deleted document
   *  responds to them as if it still existed, until somebody edits it. */
  exchange(peer: string, message: Uint8Array, editor: Editor, from: Viewer): Promise<WriteResult | null> {
    return this.#runEdit(message.length, async (memory) => {
      await checkSize(memory, message, this.#host.limits.documentBytes);
      const deletedDoc = memory.isNew ? memory.deletedDoc : null;
      const newEdits = (await syncTarget(memory).receive?.(peer, message)) ?? null;
      if (!deletedDoc || !newEdits) return newEdits && this.#queue(memory, newEdits, editor, from);
      memory.doc.close();
      memory.doc = deletedDoc;
      memory.deletedDoc = null;
      const fullState = await deletedDoc.encode();
      return fullState && this.#queue(memory, fullState, editor, from);
    });
  }

  /** Like `exchange`, for a client that may not edit: it is treated as if it had no edits. Resolves with true if it has
   *  some. */
  follow(peer: string, message: Uint8Array): Promise<boolean> {
    return this.#withMemory(async (memory) => (await syncTarget(memory).follow?.(peer, message)) ?? false);
  }

  /** The next message of that protocol for a client, once its content is on disk. */
  nextFor(peer: string): Promise<Uint8Array | null> {
    return this.#readDurable(async (memory) => (await syncTarget(memory).next?.(peer)) ?? null);
  }

  forget(peer: string): Promise<void> {
    return this.#locked(async () => {
      if (this.#memory?.lost === null) await syncTarget(this.#memory).forget?.(peer);
    });
  }

  /** False if only a deleted document is left. */
  exists(): Promise<boolean> {
    return this.#withMemory(async ({ isNew }) => !isNew);
  }

  async #runEdit(
    editBytes: number,
    apply: (memory: DocumentState) => Promise<EditBatch<Viewer> | null>,
  ): Promise<WriteResult | null> {
    let claim: MemoryClaim | undefined;
    this.#writing += 1;
    try {
      claim = this.#host.memory.forEdit(editBytes);
      const [memory, batch] = await this.#withMemory(async (now) => {
        return [now, await apply(now)] as const;
      });
      if (batch) return await batch.written;
      // The edit is known, but may not be on disk yet: the caller must wait for that.
      await this.#waitUntilWritten(memory);
      return null;
    } finally {
      this.#writing -= 1;
      claim?.release();
    }
  }

  /** Makes an edit from the present document: `make` returns it, or null if nothing has to change. Such an edit may
   *  contain text that was deleted before, because it doesn't come from an editor that stayed open.
   *  @param editBytes about how large the edit may be */
  change(
    make: (doc: OpenDocument) => Promise<Uint8Array | null>,
    editor: Editor,
    editBytes: number,
  ): Promise<WriteResult | null> {
    return this.#runEdit(editBytes, async (memory) => {
      const update = await make(memory.doc);
      if (!update) return null;
      await checkSize(memory, update, this.#host.limits.documentBytes);
      const batch = await this.#add(memory, update, editor, null);
      if (memory.deletedDoc) await isBeyond(memory.deletedDoc, update); // editors that stayed open may send the same edit
      return batch;
    });
  }

  async #applyEdit(
    memory: DocumentState,
    update: Uint8Array,
    editor: Editor,
    from: Viewer | null,
  ): Promise<EditBatch<Viewer> | null> {
    await checkSize(memory, update, this.#host.limits.documentBytes);
    const { deletedDoc } = memory;
    if (deletedDoc && !(await isBeyond(deletedDoc, update))) return null;
    try {
      return await this.#add(memory, update, editor, from);
    } catch (error) {
      if (!deletedDoc || !isNoBase(error)) throw error;
    }
    // An edit of the deleted document restores all of it, unless the deleted document is missing the edit's base too.
    await deletedDoc.apply(update);
    const deletedParts = await this.#host.remains(this.key);
    if (deletedParts.length > 0)
      await this.#add(memory, await this.engine.merge(updatesOf(deletedParts)), REVIVER, null);
    const fullState = await deletedDoc.encode();
    deletedDoc.close();
    memory.deletedDoc = null;
    return fullState && this.#add(memory, fullState, editor, from);
  }

  async #add(
    memory: DocumentState,
    update: Uint8Array,
    editor: Editor,
    from: Viewer | null,
  ): Promise<EditBatch<Viewer> | null> {
    const newEdits = await memory.doc.apply(update).catch((error: unknown) => {
      if (!(error instanceof InputError)) this.#invalidate(memory, "an edit broke it: open it anew"); // a part of it is only in memory
      throw error;
    });
    return newEdits && this.#queue(memory, newEdits, editor, from);
  }

  #queue(memory: DocumentState, update: Uint8Array, editor: Editor, from: Viewer | null): EditBatch<Viewer> {
    const last = this.#last;
    if (last?.memory === memory && last.updates.length > 0 && mayShareEntry(last.editor, editor)) {
      last.updates.push(update);
      last.from.add(from);
      return last;
    }
    const written = this.#writes.run(() => this.#write(batch));
    const batch: EditBatch<Viewer> = { memory, editor, updates: [update], from: new Set([from]), written };
    written.catch(() => {}); // errors reach those that wait for it, and there may be none
    this.#last = batch;
    return batch;
  }

  async #write({ memory, editor, updates, from }: EditBatch<Viewer>): Promise<WriteResult | null> {
    this.#checkOpen();
    if (memory.lost !== null) throw new InputError("document-closed", memory.lost);
    const update = await this.engine.merge(updates.splice(0));
    try {
      const result = await this.#commit(memory, update, editor);
      // The edit was already applied by an earlier request, so this duplicate of it is only in memory.
      if (result.isRepeated) this.#invalidate(memory, "an edit had counted before: open it anew");
      else for (const viewer of this.#viewers) if (from.size > 1 || !from.has(viewer)) viewer.onUpdate(update);
      return result;
    } catch (error) {
      // This edit is in memory but not on disk: others would see it, and build on it.
      this.#invalidate(memory, error instanceof Error ? error.message : String(error));
      throw error;
    }
  }

  async #commit(memory: DocumentState, update: Uint8Array, editor: Editor): Promise<WriteResult> {
    const checkExists = (row: Row): void => {
      if (!isDocument(row, this.engine.name)) throw new GoneError();
    };
    try {
      const request = requestOf(this, update, editor);
      const result = await this.#host.write(memory.isNew ? request : { ...request, guard: checkExists });
      memory.isNew = false;
      return result;
    } catch (error) {
      if (!(error instanceof GoneError)) throw error;
      // The document was deleted by somebody who hadn't seen this edit, so the edit restores the entire document.
      const fullState = await this.#locked(() => revive(memory));
      if (fullState) await this.#host.write(requestOf(this, fullState, REVIVER));
      return this.#host.write(requestOf(this, update, editor));
    }
  }

  // ---- edits and deletions by others

  /** Applies an edit that is on this node's disk. Most of this node's own edits have already passed through the
   *  room. */
  receive(part: Received, isOwn: boolean): Promise<void> {
    const claim = this.#host.memory.account.claim("documents");
    claim.resize(part.update.length);
    return this.#locked(async () => {
      claim.release();
      if (this.#closed !== null) return;
      // If the document is not in memory, its viewers get this edit when it is loaded again.
      if (!this.isLoaded) return void (isOwn || this.#viewers.size === 0 || (await this.#load()));
      const memory = await this.#load();
      if (!isOwn) await this.#show(memory, part);
      if (memory.deletedDoc && part.dot) memory.edits.add(dotKey(part.dot));
    });
  }

  async #show(memory: DocumentState, { update, extends: below }: Received): Promise<void> {
    memory.isNew = false;
    let newEdits: Uint8Array | null;
    try {
      const hasBase = !memory.deletedDoc || below?.every((dot) => memory.edits.has(dotKey(dot)));
      newEdits = hasBase ? await memory.doc.apply(update) : await this.#reload(memory);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      newEdits = await this.#reload(memory);
    }
    if (newEdits) for (const viewer of this.#viewers) viewer.onUpdate(newEdits);
  }

  /** Repair has stored a part. Peers also keep deleted parts, so the room shows only what the row leads to. */
  repaired(): Promise<void> {
    this.#hasRepairedParts = true;
    return this.#locked(async () => {
      if (this.#closed !== null || !this.#hasRepairedParts) return;
      this.#hasRepairedParts = false;
      if (!this.isLoaded) return void (this.#viewers.size === 0 || (await this.#load()));
      const memory = await this.#load();
      const newEdits = await this.#reload(memory);
      if (newEdits) for (const viewer of this.#viewers) viewer.onUpdate(newEdits);
      if (memory.deletedDoc) return;
      // A later edit may extend a deleted part. `#show` looks for that only while there is a deleted document.
      memory.deletedDoc = await this.#host.memory.loading(
        () => readDeleted(this.#host, this.key, memory.edits),
        (parts) => parts,
        (parts) => openDeleted(this.engine, this.key, parts),
      );
      if (memory.deletedDoc) this.#watch(memory, memory.deletedDoc);
    });
  }

  /** Applies all live parts on the disk. Some may be missing in memory: for example, the document was deleted here and
   *  kept elsewhere. */
  #reload(memory: DocumentState): Promise<Uint8Array | null> {
    return this.#host.memory.loading(
      () => this.#host.read(this.key),
      ({ parts }) => parts,
      async ({ parts }) => {
        if (parts.length === 0) return null;
        memory.isNew = false;
        for (const { dot } of parts) memory.edits.add(dotKey(dot));
        return memory.doc.apply(await this.engine.merge(updatesOf(parts)));
      },
    );
  }

  /** The row has no document any more. Clients keep their content until somebody edits the document or opens it
   *  again. */
  deleted(): Promise<void> {
    return this.#locked(async () => {
      const memory = this.#memory;
      if (memory?.lost !== null || memory.isNew) return;
      memory.isNew = true;
      memory.deletedDoc?.close();
      memory.deletedDoc = memory.doc;
      memory.doc = await this.engine.open([], `${this.key.bucket}/${this.key.key}`);
      this.#watch(memory, memory.doc);
      memory.edits.clear();
      memory.bytes = 0;
    });
  }

  /** A deletion removed some edits, but not those that it had not seen. Editors must reopen what remains of the
   *  document. */
  thinnedOut(): Promise<void> {
    return this.#locked(async () => {
      if (this.#closed !== null) return;
      const fullState = this.#memory?.lost === null ? await this.#memory.doc.encode() : null;
      this.close("part of it was deleted");
      await this.#writes.run(async () => {});
      // An edit that was being written meanwhile may build on deleted ones. Then the whole document is kept.
      const isIntact = await this.#host.memory.loading(
        () => this.#host.read(this.key),
        ({ parts }) => parts,
        ({ parts }) => isComplete(this.engine, parts),
      );
      if (fullState && !isIntact) await this.#host.write(requestOf(this, fullState, REVIVER));
    });
  }

  close(reason: string): void {
    if (this.#closed !== null) return;
    this.#closed = reason;
    for (const viewer of [...this.#viewers]) viewer.onClosed(reason);
    this.#viewers.clear();
    this.#drop();
  }
}
