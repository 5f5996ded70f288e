import { onlyRemoves } from "../../../crdt/index.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import type { Store } from "../../storage/store.ts";
import type { WriteRequest } from "../types/records.ts";
import type { DiskSpaceLevel } from "../types/status.ts";
import { Unavailable } from "../types/unavailable.ts";

// Watermarks of free disk space, so that a node refuses writes in steps before its disk is full.

const MIB = 2 ** 20;

/** A level begins below the smaller of its two marks (docs/internals/design.md, A full disk). With a share alone, 3 % of a large disk would be
 *  more than a node needs to get out of trouble: a WAL, a checkpoint, and some commits. */
const MARKS: readonly { readonly level: DiskSpaceLevel; readonly share: number; readonly bytes: number }[] = [
  { level: "full", share: 0.03, bytes: 128 * MIB },
  { level: "scarce", share: 0.08, bytes: 512 * MIB },
  { level: "low", share: 0.15, bytes: 1024 * MIB },
];

/** Below the smaller of these marks, the log gives its room to records. The marks lie well above `low`, because pages of a log that was
 *  cut stay in the file until new records fill them. */
const SHORT_LOG_MARK = { share: 0.4, bytes: 2048 * MIB };
/** A short log has this part of its store's size. So the logs of many shards together take this part of their data. */
const SHORT_LOG_PART = 1 / 32;
const SHORT_LOG_BYTES_MIN = MIB / 2;

type Usage = Awaited<ReturnType<Store["usage"]>>;

/** The most bytes that the disk has for the log; Infinity while the disk has room. */
export function logRoomOf({ dataBytes, freeBytes, totalBytes }: Usage): number {
  const isShort = freeBytes < Math.min(SHORT_LOG_MARK.share * totalBytes, SHORT_LOG_MARK.bytes);
  return isShort ? Math.max(SHORT_LOG_BYTES_MIN, Math.ceil(SHORT_LOG_PART * dataBytes)) : Number.POSITIVE_INFINITY;
}

/** How old an answer of the file system may be. While room is short the node asks this often, so that it recovers by itself even if
 *  nobody writes any more. */
const ASK_MS = 1_000;

export function levelOf({ freeBytes, totalBytes }: { freeBytes: number; totalBytes: number }): DiskSpaceLevel {
  return MARKS.find(({ share, bytes }) => freeBytes < Math.min(share * totalBytes, bytes))?.level ?? "ample";
}

/** Watches the free room on the disk, and says which writes it is still enough for. */
export class DiskSpaceMonitor {
  readonly #env: Env;
  readonly #store: Store;
  level: DiskSpaceLevel = "ample";
  /** Null if not known. */
  freeBytes: number | null = null;
  logRoomBytes: number = Number.POSITIVE_INFINITY;
  #askedMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #stopped = false;

  constructor(env: Env, store: Store) {
    this.#env = env;
    this.#store = store;
  }

  /** Throws Unavailable `disk-full` if this write has to wait for room. */
  admit({ ops, settles }: WriteRequest): void {
    this.refresh();
    if (this.level === "ample" || this.level === "low") return;
    const gives = settles === true || ops.every(onlyRemoves);
    if (this.level === "full" || !gives) throw diskFull(this.level);
  }

  /** Like `admit`, but for entries of peers. The peers send them again later. */
  admitEntries(): void {
    this.refresh();
    if (this.level === "full") throw diskFull("full");
  }

  /** A commit found no room, whatever the file system says (a quota, say). */
  noteFull(): void {
    this.#become("full");
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Asks the file system again if its last answer is old. The new answer counts for later callers. */
  refresh(): void {
    if (this.#env.clock.monotonicMs() - this.#askedMs >= ASK_MS) this.#ask();
  }

  #ask(): void {
    if (this.#stopped) return;
    this.#askedMs = this.#env.clock.monotonicMs();
    void this.#store.usage().then(
      (usage) => {
        this.freeBytes = Number.isFinite(usage.freeBytes) ? usage.freeBytes : null;
        this.#noteLogRoom(logRoomOf(usage));
        this.#become(levelOf(usage));
      },
      (error: unknown) => {
        this.freeBytes = null;
        this.#env.log.warn("disk.unknown", { reason: error instanceof Error ? error.message : String(error) });
        this.#become(this.level);
      },
    );
  }

  #noteLogRoom(bytes: number): void {
    if (Number.isFinite(bytes) && !Number.isFinite(this.logRoomBytes))
      this.#env.log.warn("disk.log-shortened", { logBytes: bytes, freeBytes: this.freeBytes });
    this.logRoomBytes = bytes;
  }

  #become(level: DiskSpaceLevel): void {
    if (level !== this.level)
      this.#env.log[level === "ample" ? "info" : "warn"]("disk.room", { room: level, freeBytes: this.freeBytes });
    this.level = level;
    if (level === "ample" || this.#timer || this.#stopped) return;
    this.#timer = this.#env.timers.after(ASK_MS, () => {
      this.#timer = null;
      this.#ask();
    });
  }
}

export function diskFull(level: "scarce" | "full"): Unavailable {
  return new Unavailable(
    "disk-full",
    level === "full"
      ? "this node's disk is full: it only serves reads until there is room again; write to another node"
      : "this node's disk is nearly full: it only takes deletes and settled conflicts; write to another node",
  );
}
