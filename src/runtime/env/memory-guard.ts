import type { Timer, Timers } from "./env.ts";
import type { MemoryAccount, MemoryClaim } from "./memory-account.ts";

// Keeps the real size of a small node's process in line with its account.
//
// The account counts what work holds, but released memory stays in the process until a garbage collection. V8 allows for
// 64 MB of dead buffers, whatever the memory limit. So the guard measures the process whenever the account has granted a
// few more MiB, and collects if it is large. If it stays too large, the excess is charged to the account as `overhead`,
// so that the node accepts less work.

const MIB = 2 ** 20;
/** The process is measured after this many granted bytes. */
const MEASURE_BYTES = MIB;
/** A refusal counts like a grant of this size, because the refused work may have loaded its values already. */
const REFUSAL_BYTES = MIB / 2;
/** Young garbage is collected whenever the buffers have grown by this part of the limit. V8 wouldn't, because they are outside its heap. */
const SCAVENGE_SHARE = 1 / 32;
/** Above this part of the memory limit, all garbage is collected. */
const COLLECT_SHARE = 0.62;
/** Between two collections the process may grow up to this part of the limit. A collection takes about 100 ms, however little it frees. */
const GOAL_SHARE = 0.76;
/** But by at least and at most these parts. */
const GROWTH_SHARE = { min: 1 / 32, max: 1 / 8 };
/** Its buffers may grow by this part more. The allocator keeps the space of freed buffers, so new ones don't enlarge
 *  the process until they have filled that space. If only the process's growth counted, it would rise with each collection. */
const BUFFER_EXTRA_SHARE = 1 / 32;
/** A full collection follows if a scavenge leaves more than this part of the growth. */
const LEFT_SHARE = 3 / 4;
/** Above this part, the excess is overhead. The rest is for the program's files, and for the SQL process. */
const EXCESS_SHARE = 0.68;
/** The allocator may keep freed memory for reuse, which looks like overhead. So half of the account stays usable. */
const OVERHEAD_SHARE = 1 / 2;
/** Above this part of the limit, that half shrinks too, twice as fast as the process grows. */
const CRITICAL_SHARE = 0.76;
/** Background threads return the freed pages of the heap shortly after a collection. */
const SETTLE_MS = 100;

export interface GuardedProcess {
  readonly limitBytes: number;
  /** The memory that the system can't take from the process without ending it. */
  usedBytes(): number;
  /** The size of all buffers and strings outside the heap, dead or alive. */
  bufferBytes(): number;
  /** Collects the young garbage, which costs much less than `collect`. */
  scavenge(): void;
  /** Collects all garbage. */
  collect(): void;
  /** If tight, V8 collects sooner by itself. Only that limits the garbage of work between two checks. */
  setHeapGrowth(isTight: boolean): void;
}

export class MemoryGuard {
  readonly #process: GuardedProcess;
  readonly #account: MemoryAccount;
  readonly #timers: Timers;
  readonly #overhead: MemoryClaim;
  #grantedBytes = 0;
  #releasedBytes = 0;
  /** True if work has caused a measurement since the overhead was last charged. */
  #isBusy = false;
  /** The least that the process has used since the last collection. */
  #leastBytes = 0;
  #leastBufferBytes = 0;
  /** The same since the last scavenge. */
  #scavengedBufferBytes = 0;
  #timer: Timer | null = null;

  constructor(process: GuardedProcess, account: MemoryAccount, timers: Timers) {
    this.#process = process;
    this.#account = account;
    this.#timers = timers;
    this.#overhead = account.claim("overhead");
    account.onChange = (part, bytes) => {
      if (part !== "overhead") this.#note(bytes);
    };
    account.onRefusal = () => this.#note(REFUSAL_BYTES);
  }

  /** Measures the process, and collects if it has grown. To be called regularly, for work that takes no new claims. */
  check(): void {
    const bufferBytes = this.#process.bufferBytes();
    this.#scavengedBufferBytes = Math.min(this.#scavengedBufferBytes, bufferBytes);
    const hasNewBuffers = bufferBytes - this.#scavengedBufferBytes > SCAVENGE_SHARE * this.#process.limitBytes;
    const isLarge = this.#hasGrown(1);
    if (!hasNewBuffers && !isLarge) return;
    this.#process.scavenge();
    if (isLarge && this.#hasGrown(LEFT_SHARE)) this.#collect();
    this.#scavengedBufferBytes = this.#process.bufferBytes();
  }

  #note(bytes: number): void {
    if (bytes < 0) this.#releasedBytes -= bytes;
    else this.#grantedBytes += bytes;
    if (this.#grantedBytes < MEASURE_BYTES) return;
    this.#grantedBytes = 0;
    this.#isBusy = true;
    this.check();
  }

  /** Whether the process is large, and has used this part of the growth that is allowed between two collections. */
  #hasGrown(part: number): boolean {
    const { limitBytes } = this.#process;
    const usedBytes = this.#measure();
    const bufferBytes = this.#process.bufferBytes();
    this.#leastBufferBytes = Math.min(this.#leastBufferBytes, bufferBytes);
    const isTight = usedBytes > COLLECT_SHARE * limitBytes;
    this.#process.setHeapGrowth(isTight);
    if (!isTight) return false;
    const share = Math.min(GROWTH_SHARE.max, Math.max(GROWTH_SHARE.min, GOAL_SHARE - this.#leastBytes / limitBytes));
    return (
      usedBytes > this.#leastBytes + part * share * limitBytes ||
      bufferBytes > this.#leastBufferBytes + part * (share + BUFFER_EXTRA_SHARE) * limitBytes
    );
  }

  #measure(): number {
    const usedBytes = this.#process.usedBytes();
    this.#leastBytes = Math.min(this.#leastBytes, usedBytes);
    return usedBytes;
  }

  #collect(): void {
    this.#process.collect();
    this.#releasedBytes = 0;
    this.#leastBytes = this.#process.usedBytes();
    this.#leastBufferBytes = this.#process.bufferBytes();
    // Not only at the timer: an overloaded node can admit thousands of requests in one turn of its event loop.
    if (this.#overheadBytes > this.#overhead.bytes) this.#overhead.resize(this.#overheadBytes);
    this.#timer ??= this.#timers.after(SETTLE_MS, () => this.#chargeOverhead());
  }

  get #overheadBytes(): number {
    const { limitBytes } = this.#process;
    const { bytesMax } = this.#account;
    const above = (share: number): number => Math.max(0, Math.ceil(this.#leastBytes - share * limitBytes));
    const excess = Math.min(above(EXCESS_SHARE), Math.floor(OVERHEAD_SHARE * bytesMax));
    return Math.min(excess + 2 * above(CRITICAL_SHARE), bytesMax);
  }

  #chargeOverhead(): void {
    this.#timer = null;
    const { limitBytes } = this.#process;
    this.#measure();
    this.#overhead.resize(this.#overheadBytes);
    const wasBusy = this.#isBusy;
    this.#isBusy = false;
    if (this.#overhead.bytes === 0) return;
    // Work that has ended since may have left garbage, and no further work may come to start a collection.
    if (!wasBusy && (this.#releasedBytes > GROWTH_SHARE.min * limitBytes || this.#hasGrown(1))) this.#collect();
    this.#timer ??= this.#timers.after(SETTLE_MS, () => this.#chargeOverhead());
  }
}
