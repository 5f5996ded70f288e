import type { ActorId } from "../../../kernel/ids.ts";
import type { HighWater } from "../../check-commit.ts";
import { type Commit, DiskFullError, withoutPackedEntries } from "../../store.ts";
import { type CommitLog, LogUnavailableError } from "../commit-log/commit-log.ts";
import type { FlushPosition, Stream } from "../commit-log/streams.ts";
import type { Failure } from "../failure.ts";
import type { FileState, WriterState } from "../writer-state.ts";
import { decodeCommit, type EncodedCommit, encodeCommit } from "./commit-codec.ts";
import { Memtable, memtablesFrom } from "./memtable.ts";

// Write-behind: a commit is durable once the commit log has it. It waits in a memtable, which a flush writes to SQLite in the
// background. Each flush is one transaction, so the file alone always has a consistent state, though an earlier one.

export interface FlushLimits {
  /** A memtable is flushed at this many keys, or bytes. Commits wait when it has twice as much. */
  readonly keysMax: number;
  readonly bytesMax: number;
  /** A memtable is also flushed this long after its first commit. That bounds recovery time, and how long deleted values stay on disk. */
  readonly afterMs: number;
}

/** The store's SQLite file. */
export interface FlushTarget {
  /** Runs a job (a "turn") with exclusive use of the writer, in the order of the calls. */
  inTurn<T>(job: () => Promise<T>): Promise<T>;
  /** Writes one durable transaction. Must run in a turn. Rejects like `Store.commit`. */
  write(memtable: Memtable, position: FlushPosition | null): Promise<FileState>;
  /** Runs a checkpoint if the WAL has reached its limit. Must run in a turn. */
  catchUp(): Promise<void>;
  /** Whether the disk has space for flushes, with a wide margin. */
  hasRoom(): boolean;
}

export interface WriteBehindOptions {
  readonly log: CommitLog;
  /** The store's folder, relative to the node's data directory. */
  readonly folder: string;
  readonly state: WriterState;
  readonly limits: FlushLimits;
  readonly file: FlushTarget;
  readonly failure: Failure;
}

export class WriteBehind {
  readonly #options: WriteBehindOptions;
  /** Null before the first logged commit: a store that is only read writes nothing. */
  #stream: Stream | null = null;
  /** Receives new commits. It is the last memtable of the list that begins with `#oldest`. */
  #active = new Memtable();
  #oldest = this.#active;
  #highWater: HighWater;
  /** How many actors are in the file or in a durable commit. */
  #durableActors: number;
  #timer: NodeJS.Timeout | undefined;
  #flushing: Promise<void> = Promise.resolve();
  #nextFlush: Promise<void> | null = null;
  /** Counts the beginnings and the ends of commits that go straight to the file. */
  #directWrites = 0;
  #isClosing = false;

  constructor(options: WriteBehindOptions) {
    this.#options = options;
    this.#highWater = options.state.file.counters;
    this.#durableActors = options.state.file.actors;
  }

  /** Fills the memtable with the commits that are missing from the file. Throws DamagedError if the commit log has lost some of them.
   *  @param recent commits of a version without a commit log */
  recover(recent: readonly Commit[]): void {
    const { log, folder, state } = this.#options;
    this.#stream = log.claim(folder, state.file.position, () => void this.flush());
    for (const commit of recent) this.#replay(this.#encode(commit), 0);
    this.#active.hasRecent = recent.length > 0;
    for (const { payload, seq } of this.#stream?.unflushed ?? []) this.#replay(decodeCommit(payload), seq);
  }

  #replay(commit: EncodedCommit, seq: number): void {
    this.#numberActors(commit.rest?.actors ?? []);
    this.#add(commit, seq);
    if (this.#active.hasRemovals) this.#freeze();
  }

  get highWater(): HighWater {
    return this.#highWater;
  }

  /** The memtables that have commits, the oldest first. */
  get unflushed(): Memtable[] {
    return memtablesFrom(this.#oldest).filter(({ commits }) => commits > 0);
  }

  /** The first memtable of the list; it may be empty. */
  get oldest(): Memtable {
    return this.#oldest;
  }

  /** Runs a read that merges the file with the memtables (merged-reads.ts). A commit that goes straight to the file is in no memtable, so
   *  the read is repeated if it may have merged such a commit with others. */
  async read<T>(merge: (oldest: Memtable) => Promise<T>): Promise<T> {
    for (;;) {
      const oldest = this.#oldest;
      const directWrites = this.#directWrites;
      const result = await merge(oldest);
      if (directWrites === this.#directWrites || (oldest.commits === 0 && !oldest.next)) return result;
    }
  }

  /** Implements `Store.commit`. The caller waits for each commit before the next. */
  async commit(commit: Commit): Promise<void> {
    const { limits, file, failure } = this.#options;
    if (this.#fullness >= 2) await this.flush();
    failure.throwIfUnwritable();
    this.#active.checkOrder(commit.log);
    const encoded = this.#encode(withoutPackedEntries(commit));
    const mayBuffer = encoded.payload.length <= limits.bytesMax && this.#oldest.isFlushable && file.hasRoom();
    try {
      // Packed vectors must become durable together with the schema version that makes earlier releases refuse the file.
      if (!mayBuffer || commit.packed) return await this.#writeDirectly(encoded);
      const stream = this.#stream ?? (await this.#beginStream());
      await this.#options.log.append(stream, encoded.payload);
      this.#add(encoded, stream.lastSeq);
      this.#active.noteOrder(commit.log);
      this.#active.freedBytes += commit.freedBytes ?? 0;
    } catch (error) {
      if (!(error instanceof LogUnavailableError)) throw error;
      return await this.#writeDirectly(encoded);
    }
    if (this.#active.hasRemovals) this.#flushing = this.afterFlush(async () => {});
    else if (this.#fullness >= 1) void this.flush();
  }

  /** The active memtable's share of its limits. */
  get #fullness(): number {
    const { keysMax, bytesMax } = this.#options.limits;
    const { keys, sizeBytes, freedBytes } = this.#active;
    return Math.max(keys / keysMax, sizeBytes / bytesMax, freedBytes / bytesMax);
  }

  #encode(commit: Commit): EncodedCommit {
    const { actorNames, actorNumbers } = this.#options.state;
    for (const list of [commit.log, commit.vectors, commit.floors])
      for (const { actor } of list) if (!actorNumbers.has(actor)) this.#numberActors([actor]);
    const isNew = actorNames.size > this.#durableActors;
    return encodeCommit(commit, actorNumbers, isNew ? [...actorNames.values()].slice(this.#durableActors) : []);
  }

  #numberActors(actors: readonly ActorId[]): void {
    const { actorNames, actorNumbers } = this.#options.state;
    for (const actor of actors) {
      if (actorNumbers.has(actor)) continue;
      actorNames.set(actorNames.size + 1, actor);
      actorNumbers.set(actor, actorNames.size);
    }
  }

  #add(commit: EncodedCommit, seq: number): void {
    this.#active.add(commit);
    this.#active.seq = seq;
    this.#noteDurable(commit);
    this.#flushLater();
  }

  #noteDurable({ lastPos, rest }: EncodedCommit): void {
    this.#durableActors = this.#options.state.actorNames.size;
    this.#highWater = {
      lastPos: lastPos || this.#highWater.lastPos,
      lastJournalSeq: rest?.journal.at(-1)?.seq ?? this.#highWater.lastJournalSeq,
    };
  }

  #flushLater(): void {
    if (this.#isClosing) return;
    this.#timer ??= setTimeout(() => void this.flush(), this.#options.limits.afterMs).unref();
  }

  /** The order matters: the log declares the stream, then the file's flush position names it, and only then does the
   *  log get its first commit. */
  async #beginStream(): Promise<Stream> {
    const { log, folder, file, state } = this.#options;
    const stream = await log.begin(folder, () => void this.flush());
    return file.inTurn(async () => {
      try {
        state.file = await file.write(new Memtable(), { stream: stream.id, seq: 0 });
      } catch (error) {
        if (error instanceof DiskFullError) log.end(stream);
        else stream.flushSoon = null;
        throw error;
      }
      this.#stream = stream;
      return stream;
    });
  }

  /** Bypasses the commit log: for a commit that is too large for a memtable, or when the disk may have no space for a later flush. */
  #writeDirectly(commit: EncodedCommit): Promise<void> {
    const { file, state, failure } = this.#options;
    return this.afterFlush(async (isFlushed) => {
      failure.throwIfUnwritable();
      if (!isFlushed) throw new DiskFullError();
      const memtable = new Memtable();
      memtable.add(commit);
      this.#directWrites += 1;
      try {
        state.file = await file.write(memtable, this.#stream && state.file.position);
      } finally {
        this.#directWrites += 1;
      }
      this.#noteDurable(commit);
      void file.inTurn(() => file.catchUp());
    });
  }

  /** Flushes all commits so far. Callers share a flush that has not begun. Never rejects: if the disk is full the memtables are kept, and
   *  any other error fails the store. */
  flush(): Promise<void> {
    if (this.#isEmpty) return Promise.resolve();
    this.#nextFlush ??= this.#flushing.then(() => {
      this.#nextFlush = null;
      this.#flushing = this.afterFlush(async () => {});
      return this.#flushing;
    });
    return this.#nextFlush;
  }

  get #isEmpty(): boolean {
    return this.#oldest === this.#active && this.#active.commits === 0;
  }

  /** Runs a job in a turn in which the file has exactly the commits so far, unless the flush has failed. */
  afterFlush<T>(job: (isFlushed: boolean) => Promise<T>): Promise<T> {
    const end = this.#freeze();
    return this.#options.file.inTurn(async () => job(await this.#flushUpTo(end)));
  }

  /** Returns the memtable that takes the commits from now on. */
  #freeze(): Memtable {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#active.commits === 0) return this.#active;
    this.#active.next = new Memtable();
    this.#active = this.#active.next;
    return this.#active;
  }

  /** Must run in a turn. Returns false if a memtable before `end` is left. */
  async #flushUpTo(end: Memtable): Promise<boolean> {
    const { log, file, failure } = this.#options;
    while (this.#oldest !== end) {
      if (failure.hasHappened) return false;
      try {
        await log.flushes.run(() => this.#flushOldest().then(() => file.catchUp()));
      } catch (error) {
        if (error instanceof DiskFullError) this.#flushLater();
        else failure.fail(error);
        this.#oldest.isFlushable = false;
        return false;
      }
    }
    return true;
  }

  async #flushOldest(): Promise<void> {
    const { log, file, state } = this.#options;
    const memtable = this.#oldest;
    const stream = this.#stream;
    const position = stream && { stream: stream.id, seq: memtable.seq };
    // These change together, so that no reader counts a record twice.
    state.file = await file.write(memtable, position);
    this.#oldest = memtable.next ?? this.#active;
    if (stream) log.flushed(stream, memtable.seq);
  }

  /** Flushes everything and removes the flush position, so that the file opens without the commit log. If
   *  that fails, the commit log keeps the commits for the next start. */
  async close(): Promise<void> {
    const { log, file, state, failure } = this.#options;
    this.#isClosing = true;
    await this.#nextFlush;
    await this.afterFlush(async (isFlushed) => {
      const stream = this.#stream;
      if (stream) stream.flushSoon = null;
      if (!isFlushed || failure.hasHappened || !state.file.position) return;
      try {
        state.file = await file.write(new Memtable(), null);
        if (stream) log.end(stream);
      } catch (error) {
        if (!(error instanceof DiskFullError)) failure.fail(error);
      }
    });
  }
}
