import { Mutex } from "../../../storage/mutex.ts";
import type { Notes, TableFile } from "../backend.ts";
import type { TableRow } from "../rows.ts";

// Group commit for the feeds that write to one table.

/** How many keys are mapped to their shards in one turn of the event loop. */
const PAGE_KEYS = 1_000;

export interface Change {
  readonly rows: readonly TableRow[];
  readonly gone: readonly string[];
  readonly notes: Notes;
}

/** The file of a table that all shards of a home write to. Changes that wait together share a transaction. After one failure all calls
 *  fail, because later notes would claim that the file contains the lost rows. */
export class SharedFile {
  readonly #file: TableFile;
  readonly #shardOf: (key: string) => number;
  readonly #lock = new Mutex();
  readonly #clearings = new Mutex();
  readonly #changes: Change[] = [];
  readonly #toClear = new Set<number>();
  #writing: Promise<void> | null = null;
  #clearing: Promise<void> | null = null;
  #failure: { readonly error: unknown } | null = null;

  constructor(file: TableFile, shardOf: (key: string) => number) {
    this.#file = file;
    this.#shardOf = shardOf;
  }

  /** A shard waits for one change before it writes the next. */
  write(change: Change): Promise<void> {
    this.#changes.push(change);
    this.#writing ??= this.#withLock(() => {
      this.#writing = null;
      const all = this.#changes.splice(0);
      const notes = new Map(all.flatMap((pending) => [...pending.notes]));
      return this.#file.writeNoted(
        all.flatMap(({ rows }) => rows),
        all.flatMap(({ gone }) => gone),
        notes,
      );
    });
    return this.#writing;
  }

  /** Deletes all rows of a shard. A row's shard can only be computed from its key, so shards that wait together share one scan of keys. */
  clear(shard: number): Promise<void> {
    this.#toClear.add(shard);
    this.#clearing ??= this.#clearings.run(async () => {
      this.#clearing = null;
      const shards = new Set(this.#toClear);
      this.#toClear.clear();
      for (let after: string | null | undefined = null; after !== undefined;) {
        const from: string | null = after;
        const keys: readonly string[] = await this.#withLock(() => this.#file.keys(from, PAGE_KEYS));
        const gone = keys.filter((key) => shards.has(this.#shardOf(key)));
        if (gone.length > 0) await this.write({ rows: [], gone, notes: new Map() });
        after = keys.at(-1);
      }
    });
    return this.#clearing;
  }

  index(): Promise<void> {
    return this.#withLock(() => this.#file.index());
  }

  /** Calls that still wait fail. Never rejects. */
  close(): Promise<void> {
    this.#failure ??= { error: new Error("the table's file is closed") };
    return this.#lock.run(() => this.#file.close()).catch(() => {}); // closing writes nothing that is needed
  }

  #withLock<T>(job: () => Promise<T>): Promise<T> {
    return this.#lock.run(async () => {
      if (this.#failure) throw this.#failure.error;
      try {
        return await job();
      } catch (error) {
        this.#failure ??= { error };
        throw error;
      }
    });
  }
}
