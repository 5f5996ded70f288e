import { onlyRemoves } from "../../../crdt/index.ts";
import type { Env, Timer } from "../../runtime/env/env.ts";
import type { DiskRoom, Store } from "../../storage/store.ts";
import type { ClientWrite } from "../types/records.ts";
import type { DiskSpaceLevel } from "../types/status.ts";
import { Unavailable } from "../types/unavailable.ts";

// Watermarks of free disk space, so that a node refuses writes in steps before its disk is full.

const MIB = 2 ** 20;
const LEVELS: readonly DiskSpaceLevel[] = ["ample", "low", "scarce", "full"];

interface Threshold {
  readonly level: DiskSpaceLevel;
  readonly share: number;
  readonly bytes: number;
}

/** A level begins below the smaller of its two thresholds (docs/internals/storage.md, A full disk). With a share alone,
 *  3 % of a large disk would be more than a node needs to get out of trouble: a WAL, a checkpoint, and some commits. */
export const THRESHOLDS: readonly Threshold[] = [
  { level: "full", share: 0.03, bytes: 128 * MIB },
  { level: "scarce", share: 0.08, bytes: 512 * MIB },
  { level: "low", share: 0.15, bytes: 1024 * MIB },
];

/** Below the smaller of these thresholds, the log is shortened to leave space for records. The thresholds are well
 *  above `low`, because the pages of a truncated log stay in the file until new records fill them. */
const SHORT_LOG_THRESHOLD = { share: 0.4, bytes: 2048 * MIB };
/** A shortened log has this fraction of its store's size. So the logs of many shards together take this fraction of
 *  their data. */
const SHORT_LOG_PART = 1 / 32;
const SHORT_LOG_BYTES_MIN = MIB / 2;

type Usage = Awaited<ReturnType<Store["usage"]>>;

/** The most bytes that the log may take on this disk; Infinity while there is enough space. */
export function logRoomOf({ dataBytes, freeBytes, totalBytes }: Usage): number {
  const isShort = freeBytes < Math.min(SHORT_LOG_THRESHOLD.share * totalBytes, SHORT_LOG_THRESHOLD.bytes);
  return isShort ? Math.max(SHORT_LOG_BYTES_MIN, Math.ceil(SHORT_LOG_PART * dataBytes)) : Number.POSITIVE_INFINITY;
}

/** The maximum age of a free-space reading. While space is low, the node polls this often, so that it recovers even
 *  without writes. */
const POLL_MS = 1_000;

/** The level of the scarcer resource: bytes or inodes. */
export function levelOf(room: DiskRoom): DiskSpaceLevel {
  return isShortOfInodes(room) ? levelOfInodes(room) : levelOfBytes(room);
}

/** Whether the level is due to inodes, so that more free bytes would not raise it. */
export function isShortOfInodes(room: DiskRoom): boolean {
  const [ofInodes, ofBytes] = [levelOfInodes(room), levelOfBytes(room)];
  return ofInodes !== "ample" && LEVELS.indexOf(ofInodes) >= LEVELS.indexOf(ofBytes);
}

/** An inode counts like a MiB. So `low` begins below 15 % of the inodes or 1,024 of them, whichever is less. */
function levelOfInodes({ inodes }: DiskRoom): DiskSpaceLevel {
  return inodes ? levelOfBytes({ freeBytes: inodes.free * MIB, totalBytes: inodes.total * MIB }) : "ample";
}

function levelOfBytes({ freeBytes, totalBytes }: DiskRoom): DiskSpaceLevel {
  return THRESHOLDS.find(({ share, bytes }) => freeBytes < Math.min(share * totalBytes, bytes))?.level ?? "ample";
}

/** Watches free disk space, and decides which writes are still admitted. */
export class DiskSpaceMonitor {
  readonly #env: Env;
  readonly #store: Store;
  level: DiskSpaceLevel = "ample";
  /** Null if not known. */
  freeBytes: number | null = null;
  isShortOfInodes = false;
  logRoomBytes: number = Number.POSITIVE_INFINITY;
  #polledMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #stopped = false;

  constructor(env: Env, store: Store) {
    this.#env = env;
    this.#store = store;
  }

  /** Throws Unavailable `disk-full` if this write has to wait for disk space. */
  admit({ ops, settles }: ClientWrite): void {
    this.refresh();
    if (this.level === "ample" || this.level === "low") return;
    const freesSpace = settles === true || ops.every(onlyRemoves);
    if (this.level === "full" || !freesSpace) throw diskFull(this.level);
  }

  /** Like `admit`, but for entries of peers. The peers send them again later. */
  admitEntries(): void {
    this.refresh();
    if (this.level === "full") throw diskFull("full");
  }

  /** To be called when a commit found the disk full, whatever the file system reports (because of a quota, for
   *  example). */
  noteFull(): void {
    this.#setLevel("full");
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Polls the file system if the last reading is old. Only later callers see the new reading. */
  refresh(): void {
    if (this.#env.clock.monotonicMs() - this.#polledMs >= POLL_MS) this.#poll();
  }

  #poll(): void {
    if (this.#stopped) return;
    this.#polledMs = this.#env.clock.monotonicMs();
    void this.#store.usage().then(
      (usage) => {
        this.freeBytes = Number.isFinite(usage.freeBytes) ? usage.freeBytes : null;
        this.isShortOfInodes = isShortOfInodes(usage);
        this.#noteLogRoom(logRoomOf(usage));
        this.#setLevel(levelOf(usage));
      },
      (error: unknown) => {
        this.freeBytes = null;
        this.#env.log.warn("disk.unknown", { reason: error instanceof Error ? error.message : String(error) });
        this.#setLevel(this.level);
      },
    );
  }

  #noteLogRoom(bytes: number): void {
    if (Number.isFinite(bytes) && !Number.isFinite(this.logRoomBytes))
      this.#env.log.warn("disk.log-shortened", { logBytes: bytes, freeBytes: this.freeBytes });
    this.logRoomBytes = bytes;
  }

  #setLevel(level: DiskSpaceLevel): void {
    if (level !== this.level)
      this.#env.log[level === "ample" ? "info" : "warn"]("disk.room", {
        room: level,
        freeBytes: this.freeBytes,
        ...(this.isShortOfInodes && { shortOf: "inodes" }),
      });
    this.level = level;
    if (level === "ample" || this.#timer || this.#stopped) return;
    this.#timer = this.#env.timers.after(POLL_MS, () => {
      this.#timer = null;
      this.#poll();
    });
  }
}

export function diskFull(level: "scarce" | "full"): Unavailable {
  return new Unavailable(
    "disk-full",
    level === "full"
      ? "this node's disk is full: it only serves reads until space is freed; write to another node"
      : "this node's disk is nearly full: it only accepts deletes and conflict resolutions; write to another node",
  );
}
