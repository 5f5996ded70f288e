import type { AgreedTable } from "../../../core/metadata/tables.ts";
import { Mutex, type Semaphore } from "../../../storage/mutex.ts";
import { sqliteCode } from "../../../storage/sqlite/connection.ts";
import { SecureDelete, type SecureDeleteOptions } from "../../../storage/sqlite/secure-delete.ts";
import { TableDamaged } from "../backend.ts";
import { SqliteRows } from "./table-rows.ts";

// Keeps a table's file open only while it is in use, so that an idle table has no file descriptors, page cache or timer. A write of rows
// opens the file and starts its eraser. The file is closed when the eraser has nothing left to do.

export interface WriterOptions extends Pick<SecureDeleteOptions, "path" | "onFailure" | "everyMs"> {
  readonly table: AgreedTable;
  /** Limits the closed files that are opened at once, because all idle tables write their watermarks at the same time. */
  readonly reopenings: Semaphore;
  /** True while a copier writes with a connection of its own, which would fail on the database lock of `SecureDelete`. */
  readonly isCopying: () => boolean;
}

/** The connection that writes a table's file. Jobs and the eraser take turns on it. */
export class TableWriter {
  readonly #options: WriterOptions;
  readonly #lock = new Mutex();
  #rows: SqliteRows | null;
  #eraser: SecureDelete | null = null;
  #changes = 0;
  #isClosed = false;

  /** @param rows the open file. It is erased once, because the last process may have left deleted values in it */
  constructor(options: WriterOptions, rows: SqliteRows) {
    this.#options = options;
    this.#rows = rows;
    this.#startEraser(rows);
  }

  /** Runs a job that may overwrite or delete users' data. */
  change<T>(job: (rows: SqliteRows) => Promise<T>): Promise<T> {
    return this.#run((rows) => {
      this.#changes += 1;
      (this.#eraser ?? this.#startEraser(rows)).noteWrite();
      return job(rows);
    }, true);
  }

  /** Runs a job that leaves nothing to erase. */
  use<T>(job: (rows: SqliteRows) => Promise<T>): Promise<T> {
    return this.#run(job, false);
  }

  /** @param isChange a change keeps the file open, and may have a query waiting for it, so it doesn't queue behind other tables */
  #run<T>(job: (rows: SqliteRows) => Promise<T>, isChange: boolean): Promise<T> {
    const run = async (): Promise<T> => {
      if (this.#isClosed) throw new Error("the table's file is closed");
      this.#rows ??= await this.#reopen();
      try {
        return await job(this.#rows);
      } finally {
        if (!this.#eraser) await this.#release();
      }
    };
    return this.#lock.run(() => (this.#rows || isChange ? run() : this.#options.reopenings.run(run)));
  }

  /** Runs a last job, whose failure is ignored, and closes the file for good. */
  async close(lastJob: (rows: SqliteRows) => Promise<void>): Promise<void> {
    await this.#eraser?.stop();
    await this.use(lastJob).catch(() => {});
    this.#isClosed = true;
    await this.#lock.run(() => this.#release());
  }

  async #reopen(): Promise<SqliteRows> {
    const { path, table } = this.#options;
    try {
      return new SqliteRows(await SqliteRows.connect(path, "write"), table);
    } catch (error) {
      throw /CANTOPEN|CORRUPT|NOTADB/.test(sqliteCode(error) ?? "") ? new TableDamaged(String(error)) : error;
    }
  }

  #startEraser({ connection }: SqliteRows): SecureDelete {
    const { path, onFailure, everyMs, isCopying } = this.#options;
    const inTurn: SecureDeleteOptions["inTurn"] = (job) => this.#lock.run(async () => !isCopying() && job());
    const onIdle = (): void => {
      const changes = this.#changes;
      // Without a change since, the eraser doesn't wait for the lock, so it can be stopped under the lock.
      this.#lock.run(async () => (changes === this.#changes ? this.#release() : undefined)).catch(onFailure);
    };
    this.#eraser = new SecureDelete({ path, onFailure, everyMs, writer: connection, inTurn, onIdle });
    return this.#eraser;
  }

  async #release(): Promise<void> {
    const [rows, eraser] = [this.#rows, this.#eraser];
    [this.#rows, this.#eraser] = [null, null];
    await eraser?.stop();
    await rows?.connection.close();
    await eraser?.close();
  }
}
