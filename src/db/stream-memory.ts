import { ProblemError } from "../kernel/problem-error.ts";
import { SharedBuffers } from "../kernel/shared-buffers.ts";
import { Pace } from "../runtime/async/pace.ts";
import { StallWatch } from "../runtime/async/stall-watch.ts";
import type { Env } from "../runtime/env/env.ts";
import type { MemoryAccount, MemoryClaim } from "../runtime/env/memory-account.ts";

// How streams share their part of the node's account. A stream counts a fixed cost, and each page until its client has taken the page.
//
// A page has at least one record, and the size of a record is known only after it was read. So a reservation can't bound the pages of a
// thousand readers. Instead, streams take turns: a few build a page at a time, and a turn begins only while there is room.
//
// Each kind of page has its own lane, so that a small change doesn't wait behind snapshots. A lane always has room for `LANE_BYTES_MIN`,
// even if other work has filled the account. So only the lane's own clients can hold it up, and those that stall lose their stream.

/** `live`: changes as they happen. `backlog`: snapshots and missed changes. `log`: the keys of missed changes. `forwarded`: pages that
 *  holders have sent. */
const LANES = ["live", "backlog", "log", "export", "forwarded"] as const;
export type LaneName = (typeof LANES)[number];

const LANE_BYTES_MIN = 2 ** 20;
/** A lane has one turn at a time for this much of the streams' memory: a record of the largest default size, with its copies. */
const TURN_BYTES = 12 * 2 ** 20;
/** A page exists as rows, as text and as bytes while it is built. */
export const PAGE_COPIES = 3;
/** Smaller pages would save little beside a stream's fixed cost. */
const PAGE_BYTES_MIN = 2 ** 13;
/** Pages leave this part of the streams' memory free, for new streams. */
const NEW_STREAMS_SHARE = 1 / 32;
/** While others wait, stalled clients lose their streams until this part is free. */
const RELIEF_SHARE = 1 / 8;
/** Holders send without asking. Their pages may overdraw the streams' memory by this part. */
const OVERDRAFT_SHARE = 1 / 4;

interface Lane {
  readonly buffers: SharedBuffers;
  /** Memory besides the buffers. */
  bytes: number;
  turns: number;
  /** In the order of arrival. Each begins its turn. */
  readonly waiting: Set<() => void>;
}

/** What one part of a stream holds. Each of its methods first releases what it held before, and ends its turn. */
export interface Page {
  /** Returns null if the turn begins at once. The wait also ends when the page is closed.
   *  @param bytes counted during the turn */
  turn(lane: LaneName, bytes?: number): Promise<void> | null;
  /** Counts buffers. A buffer that other pages hold, too, counts once.
   *  @param lane if absent, each buffer stays in the lane in which it is */
  hold(buffers: readonly Uint8Array[], lane?: LaneName): void;
  /** Counts buffers that wait for no client, so that they hold up no lane. */
  cache(buffers: readonly Uint8Array[]): void;
  holdBytes(bytes: number, lane?: LaneName): void;
  release(): void;
  /** Releases the page for good: it counts nothing and gets no turn any more. */
  close(): void;
}

export function noStreamMemory(): ProblemError {
  return new ProblemError(
    "too-many-streams",
    "this node has no memory left for another stream: retry shortly, use another node, or give this one more memory",
  );
}

export class StreamMemory {
  readonly stalls: StallWatch;
  readonly #account: MemoryAccount;
  readonly #pace: Pace;
  /** For all pages together. */
  readonly #claim: MemoryClaim;
  readonly #buffers = new SharedBuffers();
  #bytes = 0;
  readonly #lanes = Object.fromEntries(
    LANES.map((name) => [name, { buffers: new SharedBuffers(), bytes: 0, turns: 0, waiting: new Set() }]),
  ) as Record<LaneName, Lane>;
  readonly #allLanes = Object.values(this.#lanes);

  constructor(env: Pick<Env, "account" | "clock" | "timers">) {
    this.#account = env.account;
    this.#claim = env.account.claim("streams");
    this.#pace = new Pace(env);
    this.stalls = new StallWatch(env.timers, () => this.#freeShare < RELIEF_SHARE);
    this.stalls.onTick = () => this.#grantTurns();
  }

  get bytesMax(): number {
    return this.#account.bytesMaxOf("streams");
  }

  /** Claims a fixed cost, which the caller must release. Null if it doesn't fit. */
  tryClaim(bytes: number): MemoryClaim | null {
    const claim = this.#account.claim("streams");
    if (claim.tryResize(bytes)) return claim;
    this.stalls.noteShortage();
    return null;
  }

  /** How much a stream may keep now, up to `wanted`. */
  stepBytes(wanted: number = Number.POSITIVE_INFINITY): number {
    return Math.max(Math.min(wanted, PAGE_BYTES_MIN), this.#account.stepBytes("streams", wanted));
  }

  /** The size for a page that is built now. */
  pageBytes(wanted: number): number {
    return Math.max(Math.min(wanted, PAGE_BYTES_MIN), Math.floor(this.stepBytes(PAGE_COPIES * wanted) / PAGE_COPIES));
  }

  isAwaited(lane: LaneName): boolean {
    return this.#lanes[lane].waiting.size > 0;
  }

  /** False if a page that a holder has sent must be dropped. */
  mayReceive(): boolean {
    if (this.#hasRoom(this.#lanes.forwarded)) return true;
    this.stalls.noteShortage();
    return this.#freeShare > -OVERDRAFT_SHARE;
  }

  /** Returns an empty page, which the caller must release or close. */
  page(): Page {
    return new StreamMemory.#Page(this);
  }

  get #freeShare(): number {
    return this.#account.freeBytes("streams") / this.bytesMax;
  }

  #hasRoom({ buffers, bytes }: Lane): boolean {
    return buffers.bytes + bytes < LANE_BYTES_MIN || this.#freeShare > NEW_STREAMS_SHARE;
  }

  #mayBegin(lane: Lane): boolean {
    if (this.#hasRoom(lane)) return lane.turns < Math.max(2, Math.floor(this.bytesMax / TURN_BYTES));
    this.stalls.noteShortage();
    return false;
  }

  #recount(): void {
    const bytes = this.#buffers.bytes + this.#bytes;
    if (bytes !== this.#claim.bytes) this.#claim.resize(bytes);
  }

  #grantTurns(): void {
    for (const lane of this.#allLanes)
      for (const begin of lane.waiting) {
        if (!this.#mayBegin(lane)) break;
        begin();
      }
  }

  static readonly #Page = class implements Page {
    readonly #memory: StreamMemory;
    /** Undoes what the page holds or waits for. */
    #undo: (() => void) | null = null;
    #isClosed = false;

    constructor(memory: StreamMemory) {
      this.#memory = memory;
    }

    turn(name: LaneName, bytes = 0): Promise<void> | null {
      const memory = this.#memory;
      const lane = memory.#lanes[name];
      this.release();
      if (this.#isClosed) return null;
      const take = (): void => {
        lane.turns += 1;
        memory.#bytes += bytes;
        this.#undo = () => {
          lane.turns -= 1;
          memory.#bytes -= bytes;
        };
        memory.#recount();
      };
      if (memory.#mayBegin(lane) && lane.waiting.size === 0) {
        take();
        return null;
      }
      return new Promise((resume) => {
        const begin = (): void => {
          lane.waiting.delete(begin);
          take();
          // One turn may follow another without any I/O, and a long queue must not block the event loop.
          memory.#pace.addOrRun(resume);
        };
        lane.waiting.add(begin);
        this.#undo = () => {
          lane.waiting.delete(begin);
          resume();
        };
      });
    }

    hold(buffers: readonly Uint8Array[], name?: LaneName): void {
      const memory = this.#memory;
      const laneOf = (buffer: Uint8Array): Lane | undefined =>
        memory.#allLanes.find((lane) => lane.buffers.has(buffer)) ?? (name && memory.#lanes[name]);
      this.#holdIn(buffers, laneOf);
    }

    cache(buffers: readonly Uint8Array[]): void {
      this.#holdIn(buffers, () => undefined);
    }

    holdBytes(bytes: number, name?: LaneName): void {
      if (this.#isClosed) return;
      const add = (more: number): void => {
        this.#memory.#bytes += more;
        if (name) this.#memory.#lanes[name].bytes += more;
      };
      add(bytes);
      this.#replace(() => add(-bytes));
    }

    release(): void {
      if (this.#undo) this.#replace(null);
    }

    close(): void {
      this.#isClosed = true;
      this.release();
    }

    #holdIn(buffers: readonly Uint8Array[], laneOf: (buffer: Uint8Array) => Lane | undefined): void {
      if (this.#isClosed) return;
      const all = this.#memory.#buffers;
      const held = buffers.map((buffer) => ({ buffer, lane: laneOf(buffer) }));
      for (const { buffer, lane } of held) {
        all.add(buffer);
        lane?.buffers.add(buffer);
      }
      this.#replace(() => {
        for (const { buffer, lane } of held) {
          all.remove(buffer);
          lane?.buffers.remove(buffer);
        }
      });
    }

    #replace(undo: (() => void) | null): void {
      this.#undo?.();
      this.#undo = undo;
      this.#memory.#recount();
      this.#memory.#grantTurns();
    }
  };
}
