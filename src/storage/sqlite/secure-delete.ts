import { type FileHandle, open } from "node:fs/promises";
import { BackgroundSleep } from "./background-sleep.ts";
import { type Connection, isFull, sqliteCode } from "./connection.ts";
import { sizeOf } from "./files.ts";
import { PageFile } from "./page-file.ts";

// Secure deletion, so that erased values can't be read from the file's free space.

/** The pause between two rounds (docs/operate/security.md, Erasure of deleted data). */
export const ERASE_EVERY_MS = 60_000;
/** A round that was blocked by a reader is retried after this fraction of the pause. */
const RETRY_PART = 1 / 6;
/** Bytes read per round. More: deleted data leaves a large file sooner; less: less disk I/O and less use of the kernel's page cache. */
const ROUND_BYTES = 64 * 2 ** 20;
/** Pages wiped at a time. Writes wait meanwhile. */
const WIPE_PAGES = 256;
/** Writes also wait while the eraser waits for readers of the WAL. */
const READERS_TIMEOUT_MS = 100;

export interface SecureDeleteOptions {
  /** A file in WAL mode with `auto_vacuum`. */
  readonly path: string;
  /** The connection that writes, with `secure_delete` on. */
  readonly writer: Connection;
  /** Runs a job while nothing else uses the writer. Resolves to false if the job must not run now. */
  readonly inTurn: (job: () => Promise<boolean>) => Promise<boolean>;
  /** A write or an fsync of the file has failed. The eraser has stopped then. */
  readonly onFailure: (error: unknown) => void;
  /** Called after each pause in which nothing was written, if the whole file has been erased. */
  readonly onIdle?: () => void;
  readonly everyMs?: number | undefined;
}

/** Removes deleted data from a SQLite file where `secure_delete` leaves it: in the WAL, in unused parts of pages, and in whatever was freed
 *  while that setting was off. It is idle while nothing is written. */
export class SecureDelete {
  readonly #options: SecureDeleteOptions;
  readonly #pauses = new BackgroundSleep();
  readonly #running: Promise<void>;
  #file: FileHandle | undefined;
  #isWritten = true;
  #nextPage = 1;
  /** The pages that are left to check before the whole file has been checked since the last write. */
  #pagesLeft = 0;

  constructor(options: SecureDeleteOptions) {
    this.#options = options;
    this.#running = this.#keepErasing().catch(options.onFailure);
  }

  /** Call this for each transaction, while it holds the writer or afterwards. */
  noteWrite(): void {
    this.#isWritten = true;
  }

  /** Resolves when the eraser no longer uses the writer. */
  stop(): Promise<void> {
    this.#pauses.stop();
    return this.#running;
  }

  /** Closing a file releases all of this process's locks on it, so the connections must be closed first. */
  async close(): Promise<void> {
    await this.#file?.close();
  }

  async #keepErasing(): Promise<void> {
    const { everyMs = ERASE_EVERY_MS } = this.#options;
    for (let isDone = true; await this.#pauses.pause(isDone ? everyMs : everyMs * RETRY_PART);)
      isDone = await this.#round().catch((error: unknown) => {
        if (isFull(error) || sqliteCode(error) === "SQLITE_BUSY") return false;
        throw error;
      });
  }

  /** Returns false if the round must be repeated. */
  async #round(): Promise<boolean> {
    if (!this.#isWritten && this.#pagesLeft === 0) {
      this.#options.onIdle?.();
      return true;
    }
    // If the open fails, for example because no file descriptor is free, the next round retries.
    this.#file ??= await open(this.#options.path, "r+").catch(() => undefined);
    const file = this.#file;
    if (!file) return false;
    const isEmptied = await this.#withEmptyWal(async () => {
      if (this.#isWritten) this.#pagesLeft = Number.POSITIVE_INFINITY;
      this.#isWritten = false;
    });
    return isEmptied && this.#wipeNext(file);
  }

  async #wipeNext(file: FileHandle): Promise<boolean> {
    const pageFile = await PageFile.of(file);
    const { pages = 0, pageBytes = 1 } = pageFile?.header ?? {};
    this.#pagesLeft = Math.min(this.#pagesLeft, pages);
    for (let budget = Math.min(this.#pagesLeft, ROUND_BYTES / pageBytes); pageFile && budget > 0;) {
      if (this.#nextPage > pages) this.#nextPage = 1;
      const count = Math.min(budget, pages + 1 - this.#nextPage);
      const suspects = await pageFile.suspects(this.#nextPage, count);
      for (let at = 0; at < suspects.length; at += WIPE_PAGES)
        if (!(await this.#wipe(file, suspects.slice(at, at + WIPE_PAGES)))) return false;
      this.#nextPage += count;
      this.#pagesLeft -= count;
      budget -= count;
    }
    return true;
  }

  #wipe(file: FileHandle, pages: readonly number[]): Promise<boolean> {
    return this.#withEmptyWal(async () => {
      await (await PageFile.of(file))?.wipe(pages);
      // The writer would write the old bytes again from its cache.
      await this.#options.writer.exec("PRAGMA shrink_memory");
    });
  }

  /** Runs a job while the WAL is empty and no connection of any process can change the file. Returns false if that isn't possible now. */
  #withEmptyWal(job: () => Promise<void>): Promise<boolean> {
    const { writer, path, inTurn } = this.#options;
    return inTurn(async () => {
      if (this.#pauses.isStopped) return false;
      const { timeout } = await writer.one<{ timeout: number }>("PRAGMA busy_timeout");
      await writer.exec(`PRAGMA busy_timeout = ${READERS_TIMEOUT_MS}`);
      try {
        await writer.all("PRAGMA wal_checkpoint(TRUNCATE)");
        await writer.run("BEGIN IMMEDIATE");
      } finally {
        await writer.exec(`PRAGMA busy_timeout = ${timeout}`);
      }
      try {
        if ((await sizeOf(`${path}-wal`)) !== 0) return false;
        await job();
        return true;
      } finally {
        await writer.run("ROLLBACK");
      }
    });
  }
}
