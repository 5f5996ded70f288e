import type { Connection } from "./connection.ts";
import { checkStep, countKeys, lastRowId, someStepStart, TABLES, type Table } from "./indexes.ts";

// Scrubbing of indexes; indexes.ts has the checks and the rebuild.

/** The pause after each background step, which checks 2,000 rows: a multiple of the step's duration, within these bounds. So the check takes
 *  about a hundredth of a core, and still ends on a busy machine. */
const STEP_PAUSE = { factor: 100, minMs: 200, maxMs: 5_000 };
/** The pause between two passes over all indexes. */
const PASS_PAUSE_MS = 10 * 60_000;

/** How long scans wait for the first count of the keys. In a larger store, the count continues in the background. */
const COUNT_WAIT_MS = 250;
/** A count stays valid for this many times as long as it took, and at least for COUNT_VALID_MS. */
const COUNT_VALID_FACTOR = 200;
const COUNT_VALID_MS = 1_000;

export interface IndexChecksOptions {
  /** Runs a read. If it finds a damaged index, the index is rebuilt and the read is repeated. */
  readonly readOn: <T>(read: (connection: Connection) => Promise<T>) => Promise<T>;
  readonly nowMs: () => number;
  /** Resolves to false if the store closes. */
  readonly pause: (ms: number) => Promise<boolean>;
}

/** Compares the indexes of a store with their tables: on demand, and slowly in the background. */
export class IndexChecks {
  readonly #options: IndexChecksOptions;
  /** Tables whose indexes were rebuilt before a listener was set. */
  readonly #unreported = new Set<string>();
  #listener = (table: string): void => void this.#unreported.add(table);
  #running: Promise<unknown> | undefined;
  #checkedMs = Number.NEGATIVE_INFINITY;
  #isCounting = false;
  #firstCount: Promise<unknown> | undefined;
  #counted = { atMs: Number.NEGATIVE_INFINITY, holdsMs: COUNT_VALID_MS };

  constructor(options: IndexChecksOptions) {
    this.#options = options;
  }

  /** Implements `StoreChecks.indexes`, without pauses. */
  async all(maxAgeMs = 0): Promise<void> {
    if (Math.abs(this.#options.nowMs() - this.#checkedMs) < maxAgeMs) return;
    this.#running ??= this.#pass(TABLES, async () => true).finally(() => {
      this.#running = undefined;
    });
    await this.#running;
    this.#checkedMs = this.#options.nowMs();
  }

  /** A scan can't detect a missing index entry. So a scan starts a count of the entries, unless a recent count is still valid. Scans wait
   *  only for the first count, which covers damage from the time when the store was closed. */
  async beforeScan(): Promise<void> {
    const isCounted = Math.abs(this.#options.nowMs() - this.#counted.atMs) < this.#counted.holdsMs;
    if (!isCounted && !this.#isCounting) {
      // A read that finds the file broken reports that itself. After any other error, the next scan counts again.
      const counted = this.#count().catch(() => {});
      this.#firstCount ??= Promise.race([counted, this.#options.pause(COUNT_WAIT_MS)]);
    }
    await this.#firstCount;
  }

  async #count(): Promise<void> {
    const startMs = this.#options.nowMs();
    this.#isCounting = true;
    await this.#options.readOn(countKeys).finally(() => {
      this.#isCounting = false;
    });
    const atMs = this.#options.nowMs();
    this.#counted = { atMs, holdsMs: Math.max(COUNT_VALID_MS, (atMs - startMs) * COUNT_VALID_FACTOR) };
  }

  async one(table: Table): Promise<void> {
    await this.#pass([table], async () => true);
  }

  /** Checks all tables repeatedly, until the store closes. */
  async keepChecking(): Promise<void> {
    const { pause, readOn, nowMs } = this.#options;
    const { factor, minMs, maxMs } = STEP_PAUSE;
    const rest = (stepMs: number): Promise<boolean> => pause(Math.min(maxMs, Math.max(minMs, factor * stepMs)));
    // A pass over a large store takes hours. If each run began at the first row, a node that restarts often would never check the last.
    const startId = someStepStart(await readOn(lastRowId), nowMs());
    if (startId > 0 && !(await this.#pass(["rows"], rest, startId))) return;
    while (await this.#pass(TABLES, rest)) if (!(await pause(PASS_PAUSE_MS))) return;
  }

  /** @param shouldContinue is called before each step, with the duration of the previous one */
  async #pass(
    tables: readonly Table[],
    shouldContinue: (stepMs: number) => Promise<boolean>,
    startId = 0,
  ): Promise<boolean> {
    const { readOn, nowMs } = this.#options;
    let stepMs = 0;
    for (const table of tables)
      for (let afterId: number | null = startId; afterId !== null;) {
        if (!(await shouldContinue(stepMs))) return false;
        const [after, startMs]: [number, number] = [afterId, nowMs()];
        afterId = await readOn((connection) => checkStep(connection, table, after));
        stepMs = nowMs() - startMs;
      }
    return true;
  }

  listen(listener: (table: string) => void): void {
    this.#listener = listener;
    for (const table of this.#unreported) listener(table);
    this.#unreported.clear();
  }

  noteRebuilt(tables: readonly Table[]): void {
    for (const table of tables) this.#listener(table);
  }
}
