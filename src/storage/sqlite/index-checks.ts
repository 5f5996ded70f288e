import type { Connection } from "./connection.ts";
import { checkStep, countKeys, TABLES, type Table } from "./indexes.ts";

// Scrubbing of indexes; indexes.ts has the checks and the rebuild.

/** The pause after a step in the background, in which 2,000 rows were checked. */
const STEP_PAUSE_MS = 200;
/** The pause between two passes over all indexes. */
const PASS_PAUSE_MS = 10 * 60_000;

/** How long a scan waits for a count of the keys. A larger store goes on counting behind the scan. */
const COUNT_WAIT_MS = 250;
/** A count holds for this many times as long as it took, and at least for COUNT_HOLDS_MS. */
const COUNT_HOLDS_TIMES = 200;
const COUNT_HOLDS_MS = 1_000;

export interface IndexChecksOptions {
  /** Runs a read. If it finds a damaged index, the index is rebuilt and the read is repeated. */
  readonly readOn: <T>(read: (connection: Connection) => Promise<T>) => Promise<T>;
  readonly nowMs: () => number;
  /** Resolves to false if the store closes. */
  readonly pause: (ms: number) => Promise<boolean>;
}

/** Compares the indexes of a store with their tables: when it is asked to, and slowly in the background. */
export class IndexChecks {
  readonly #o: IndexChecksOptions;
  /** Tables whose indexes were rebuilt before anybody listened. */
  readonly #untold = new Set<string>();
  #listener = (table: string): void => void this.#untold.add(table);
  #running: Promise<unknown> | undefined;
  #checkedMs = Number.NEGATIVE_INFINITY;
  #counting: Promise<unknown> | undefined;
  #counted = { atMs: Number.NEGATIVE_INFINITY, holdsMs: COUNT_HOLDS_MS };

  constructor(options: IndexChecksOptions) {
    this.#o = options;
  }

  /** Does what `StoreChecks.indexes` says, without pauses. */
  async all(maxAgeMs = 0): Promise<void> {
    if (Math.abs(this.#o.nowMs() - this.#checkedMs) < maxAgeMs) return;
    this.#running ??= this.#pass(TABLES, async () => true).finally(() => {
      this.#running = undefined;
    });
    await this.#running;
    this.#checkedMs = this.#o.nowMs();
  }

  /** No scan can see that an entry is missing. So it first lets the entries be counted, unless that was done a moment ago. */
  async beforeScan(): Promise<void> {
    const isCounted = Math.abs(this.#o.nowMs() - this.#counted.atMs) < this.#counted.holdsMs;
    if (!isCounted && !this.#counting) {
      const counted = this.#count().finally(() => {
        this.#counting = undefined;
      });
      this.#counting = Promise.race([counted, this.#o.pause(COUNT_WAIT_MS)]);
    }
    await this.#counting;
  }

  async #count(): Promise<void> {
    const startMs = this.#o.nowMs();
    await this.#o.readOn(countKeys);
    const atMs = this.#o.nowMs();
    this.#counted = { atMs, holdsMs: Math.max(COUNT_HOLDS_MS, (atMs - startMs) * COUNT_HOLDS_TIMES) };
  }

  async one(table: Table): Promise<void> {
    await this.#pass([table], async () => true);
  }

  /** Checks all tables again and again, until the store closes. */
  async keepChecking(): Promise<void> {
    const { pause } = this.#o;
    while (await this.#pass(TABLES, () => pause(STEP_PAUSE_MS))) if (!(await pause(PASS_PAUSE_MS))) return;
  }

  async #pass(tables: readonly Table[], goesOn: () => Promise<boolean>): Promise<boolean> {
    for (const table of tables)
      for (let afterId: number | null = 0; afterId !== null; ) {
        if (!(await goesOn())) return false;
        const after: number = afterId;
        afterId = await this.#o.readOn((connection) => checkStep(connection, table, after));
      }
    return true;
  }

  listen(listener: (table: string) => void): void {
    this.#listener = listener;
    for (const table of this.#untold) listener(table);
    this.#untold.clear();
  }

  noteRebuilt(tables: readonly Table[]): void {
    for (const table of tables) this.#listener(table);
  }
}
