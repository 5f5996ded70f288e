import { type Connection, sqliteCode } from "./connection.ts";

// Background checkpoints of the WAL, so that commits don't stall for them.

/** Pages at which the writer waits for a checkpoint (64 MiB). This bounds the WAL: a checkpoint beside a running writer
 *  never catches up quite, and the WAL can only start over when one has (seen: 1.4 GB). Larger: longer recovery and colder
 *  pages; smaller: commits wait for checkpoints more often. */
const BACKSTOP_PAGES = 16_384;
const BACKSTOP_PAGES_MIN = 256;
/** What the WAL may take of a small disk. */
const DISK_SHARE_MAX = 1 / 8;
/** What the WALs of 16 shards may take besides. */
const SHARDS_DISK_SHARE_MAX = 1 / 16;
// Pages written since the last checkpoint at which the next one runs beside the writer. Larger: long stalls when its
// fsync comes (p99 of commits 50 ms at 16,000); smaller: pages are copied again and again (p99 32 ms, 5 % slower at 2,000).
const CHECKPOINT_PAGES = 8192;
export const PAGE_BYTES = 4096;
// Free pages are reused; a file that is a quarter holes gives some back with each flush: a MiB for each of its commits.
/** The free pages that a file may keep in any case, as a part of the WAL's limit: 8 MiB, and less for a shard or on a small disk. */
const FREE_PART_MIN = 1 / 8;
const FREE_SHARE_MIN = 0.25;
const VACUUM_PAGES = 256;

/** The limit of the WAL in pages, on a disk of this size.
 *  @param part the store gets only this part of the limit: 16 stands for a sixteenth */
export function backstopPages(diskBytes: number, part = 1): number {
  const share = Math.floor(((part > 1 ? SHARDS_DISK_SHARE_MAX : DISK_SHARE_MAX) * diskBytes) / PAGE_BYTES);
  return Math.max(BACKSTOP_PAGES_MIN, Math.floor(Math.min(BACKSTOP_PAGES, share) / part));
}

/** Copies as much of the WAL into the database as possible. A connection that writes must do this itself, with SQLite's
 *  `wal_autocheckpoint` off, because that reports no failures, not even of an fsync. Returns null if the disk is full or the file is
 *  busy: then everything is still in the WAL, and the caller can try again. After any other failure, pages may be lost that the kernel
 *  treats as written. */
export async function checkpoint(connection: Connection): Promise<{ log: number; checkpointed: number } | null> {
  try {
    return await connection.one<{ log: number; checkpointed: number }>("PRAGMA wal_checkpoint(PASSIVE)");
  } catch (error) {
    const code = sqliteCode(error);
    if (code === "SQLITE_FULL" || code === "SQLITE_BUSY") return null;
    throw error;
  }
}

export async function freePagesOf(connection: Connection): Promise<number> {
  return (await connection.one<{ freelist_count: number }>("PRAGMA freelist_count")).freelist_count;
}

/** Copies the WAL into the database on a connection of its own, while the writer goes on. */
export class Checkpoints {
  readonly #connection: Connection;
  readonly #backstop: number;
  readonly #everyPages: number;
  readonly #isWriting: () => boolean;
  readonly #onFailure: (error: unknown) => void;
  #pagesSince = 0;
  /** What the WAL had when the last checkpoint began, or after it if it could not start over. */
  #pagesThen = 0;
  #running: Promise<void> | undefined;
  #hasManyFreePages = false;

  /** @param isWriting is a transaction running now? It writes after the pages that the WAL has */
  constructor(connection: Connection, backstop: number, isWriting: () => boolean, onFailure: (error: unknown) => void) {
    this.#connection = connection;
    this.#isWriting = isWriting;
    this.#backstop = backstop;
    // Before the writer has to wait.
    this.#everyPages = Math.min(CHECKPOINT_PAGES, backstop / 2);
    this.#onFailure = onFailure;
  }

  /** Must be called after each transaction, with about as many pages as it has written. */
  noteTransaction(pages: number): void {
    this.#pagesSince += pages;
    if (this.#pagesSince >= this.#everyPages && !this.#running && !this.isOverdue) void this.#run();
  }

  /** The number of free pages that a flush of so many commits should give back. */
  vacuumPages(commits: number): number {
    const pagesMax = Math.max(VACUUM_PAGES, Math.floor(this.#backstop / 4));
    return this.#hasManyFreePages ? Math.min(pagesMax, commits * VACUUM_PAGES) : 0;
  }

  /** Has the WAL reached its limit? */
  get isOverdue(): boolean {
    return this.#pagesThen + this.#pagesSince >= this.#backstop;
  }

  /** Runs a checkpoint while nobody writes. */
  async catchUp(): Promise<void> {
    while (this.#running) await this.#running;
    await this.#run();
  }

  #run(): Promise<void> {
    this.#pagesThen += this.#pagesSince;
    this.#pagesSince = 0;
    this.#running = this.#checkpoint().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async close(): Promise<void> {
    await this.#running;
    await this.#connection.close();
  }

  async #checkpoint(): Promise<void> {
    try {
      const found = await checkpoint(this.#connection);
      if (found === null) return;
      this.#pagesThen = found.checkpointed < found.log || this.#isWriting() ? found.log : 0;
      const free = await freePagesOf(this.#connection);
      const { page_count: pages } = await this.#connection.one<{ page_count: number }>("PRAGMA page_count");
      this.#hasManyFreePages = free >= FREE_PART_MIN * this.#backstop && free >= FREE_SHARE_MIN * pages;
    } catch (error) {
      // Nothing may be written after it.
      this.#onFailure(error);
    }
  }
}
