import { type ChangedKeys, type KeyParts, listedBytes, type TakenKeys } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import type { Page, StreamMemory } from "../stream-memory.ts";

/** The keys of a reader are counted in steps of this size. The first step is a part of its fixed cost. */
const STEP_BYTES = 2 ** 12;
/** A reader may keep this much however short memory is, because reading the log instead costs much more time. */
const KEPT_BYTES_MIN = 2 ** 14;
/** After this many reads of the log, a reader lets others that wait have a turn. */
const READS_IN_TURN = 64;

/** Keeps the keys that a reader has yet to get within the streams' memory. Keys of commits that don't fit are dropped, and found in the
 *  log later. Keys from the log are taken in parts. */
export class CountedKeys implements KeyParts {
  readonly #memory: StreamMemory;
  readonly #changes: ChangedKeys;
  readonly #waiting: Page;
  readonly #taken: Page;
  #waitingBytes = 0;
  #countedBytes = 0;
  #isFromStore = false;
  #isClosed = false;

  constructor(memory: StreamMemory, changes: ChangedKeys) {
    this.#memory = memory;
    this.#changes = changes;
    this.#waiting = memory.page();
    this.#taken = memory.page();
  }

  /** True if the keys that were taken last are a backlog. */
  get isFromStore(): boolean {
    return this.#isFromStore;
  }

  noteCommit(key: RowKey): void {
    const before = this.#changes.waitingCount;
    this.#changes.noteCommit(key);
    if (before === 0 || this.#changes.waitingCount === 0) this.#forgetWaiting();
    if (this.#changes.waitingCount > before) this.#waitingBytes += listedBytes(key);
    if (this.#waitingBytes < this.#countedBytes + STEP_BYTES) return;
    if (this.#waitingBytes > Math.max(KEPT_BYTES_MIN, this.#memory.stepBytes())) {
      this.#changes.catchUpFromLog();
      this.#forgetWaiting();
    } else {
      this.#countedBytes = this.#waitingBytes;
      this.#waiting.holdBytes(this.#countedBytes);
    }
  }

  /** Takes the changed keys, or the next part of them. They count until the next call, or until `release`. */
  async take(more?: TakenKeys["more"]): Promise<TakenKeys> {
    this.#isFromStore = false;
    if (!more) this.#forgetWaiting();
    const taken = await (more ? more() : this.#changes.take(this));
    const bytes = taken.keys.reduce((sum, key) => sum + listedBytes(key), 0);
    this.#taken.holdBytes(bytes, this.#isFromStore ? "log" : undefined);
    return taken;
  }

  begin(): Promise<void> | null {
    this.#isFromStore = true;
    return this.#taken.turn("log");
  }

  isFull(keyBytes: number, reads: number): boolean {
    return (
      this.#isClosed ||
      keyBytes >= this.#memory.stepBytes() ||
      (reads >= READS_IN_TURN && this.#memory.isAwaited("log"))
    );
  }

  release(): void {
    this.#taken.release();
  }

  close(): void {
    this.#isClosed = true;
    this.#waiting.close();
    this.#taken.close();
  }

  #forgetWaiting(): void {
    [this.#waitingBytes, this.#countedBytes] = [0, 0];
    this.#waiting.release();
  }
}
