import type { HardState, Saved } from "../../core/raft/core.ts";
import type { Entry, Snapshot } from "../../core/raft/log.ts";
import { sizeOf } from "../../core/raft/log.ts";
import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import type { Raft, Ready } from "../../core/raft/raft.ts";
import { present } from "../../kernel/assert.ts";
import type { Histogram } from "../../kernel/histogram.ts";
import { failedWith } from "../../kernel/span.ts";
import { nextTurn, sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RaftSave, RaftStore } from "../../storage/raft-store.ts";
import { DiskFullError } from "../../storage/store.ts";
import type { LinearizableReads } from "./linearizable-reads.ts";
import { type Proposals, unframe } from "./proposals.ts";
import { RaftRefusal } from "./refusal.ts";
import { Sender } from "./sender.ts";
import type { RaftSettings } from "./settings.ts";
import type { StateMachine } from "./state-machine.ts";
import type { RaftStats } from "./stats.ts";

// The Ready loop of Raft, which orders persisting, sending and applying.

/** Delay before the next try to write to a full disk. */
export const DISK_FULL_RETRY_MS = 1_000;

export interface ReadyLoopOptions<Result> {
  readonly env: Env;
  readonly raft: Raft;
  readonly store: RaftStore;
  readonly machine: StateMachine<Result>;
  readonly settings: RaftSettings;
  readonly proposals: Proposals<Result>;
  readonly reads: LinearizableReads;
  readonly send: (message: Message) => void;
  readonly stats: RaftStats;
  /** Called between batches, each of which may have changed the core. */
  readonly observe: () => void;
  readonly onLeader: (leader: Id | null, term: number) => void;
  readonly onFailure: (error: unknown) => void;
}

/** The snapshot that replaces applied log entries. */
export interface Snapshotted {
  /** Index of the last entry that the snapshot covers. */
  readonly index: number;
  readonly bytes: number;
  /** False if nothing was applied since the last snapshot, which is then kept. */
  readonly isNew: boolean;
}

/** A pending snapshot request, shared by all callers that request a snapshot before it is taken. */
interface SnapshotRequest {
  readonly promise: Promise<Snapshotted>;
  readonly resolve: (done: Snapshotted) => void;
  readonly reject: (error: Error) => void;
}

/** Executes the core's Ready batches, one at a time. Messages that don't depend on durable state are sent immediately. Committed entries
 *  are applied during the batch's durable write, and votes and acknowledgements are sent only after it (Ongaro 2014, §10.2.1). */
export class ReadyLoop<Result> {
  readonly #options: ReadyLoopOptions<Result>;
  readonly sender: Sender;
  #isBusy = false;
  #isStopped = false;
  #idle: Promise<void> = Promise.resolve();
  #leader: Id | null = null;
  #term: number;
  /** Term and vote as they are on disk. The rest of the hard state on disk may be older. */
  #persisted: Pick<HardState, "term" | "vote">;
  /** Hard state whose commit index isn't worth a separate write: a member that restarts learns the index again. */
  #unsaved: HardState | null = null;
  #bytesSinceSnapshot = 0;
  /** Next index at which to check whether the log should be compacted. */
  #compactFrom = 0;
  #snapshotRequest: SnapshotRequest | null = null;
  /** Last index that the state machine has seen. The core counts a snapshot as applied as soon as it arrives. */
  applied: number;
  snapshotBytes: number;
  oversizedBytes: number | null = null;

  constructor(options: ReadyLoopOptions<Result>, saved: Saved) {
    this.#options = options;
    this.sender = new Sender(options.env.timers, options.send);
    this.#term = options.raft.term;
    this.#persisted = saved.hardState;
    this.snapshotBytes = saved.snapshot?.data.length ?? 0;
    this.applied = options.raft.indexes.applied;
  }

  /** Starts processing at the end of this turn of the event loop, and continues until nothing is left. Does nothing if the loop is
   *  already running. The delay batches writes: many proposals and messages arrive in one turn, and starting with the first would make all
   *  others wait for its write. */
  run(): void {
    if (this.#isBusy || this.#isStopped) return;
    this.#isBusy = true;
    this.#idle = this.#drain();
  }

  stop(): void {
    this.#isStopped = true;
    this.sender.flush(); // these messages were due before the stop
    this.#finishSnapshotRequest((request) =>
      request.reject(new RaftRefusal("raft-not-running", "this node has left the Raft group", null)),
    );
  }

  /** Replaces the applied entries by a snapshot, even if the settings don't ask for one yet. Rejects with RaftRefusal if the
   *  state is too large, or if this member ends. */
  snapshotNow(): Promise<Snapshotted> {
    this.#snapshotRequest ??= newSnapshotRequest();
    const { promise } = this.#snapshotRequest;
    this.run();
    return promise;
  }

  /** Resolves when nothing is being written. */
  idle(): Promise<void> {
    return this.#idle;
  }

  async #drain(): Promise<void> {
    const { raft, onFailure, env } = this.#options;
    await nextTurn(env.timers);
    try {
      for (;;) {
        this.#reportLeaderChange();
        if (this.#isStopped) return;
        this.#options.observe();
        if (raft.hasReady) await this.#processReady(raft.ready());
        else if (this.#snapshotRequest !== null || this.#isCompactionDue()) await this.#compact();
        else return;
      }
    } catch (error) {
      onFailure(error);
    } finally {
      this.#isBusy = false;
    }
  }

  async #processReady(ready: Ready): Promise<void> {
    const { raft } = this.#options;
    this.sender.send(ready.messages);
    if (changesGroup(ready)) this.sender.flush();
    // Committed entries are on a majority's disks, so they can be applied during the local write. That write is awaited even on an error.
    const saving = this.#save(ready);
    try {
      this.#apply(ready);
    } finally {
      await saving;
    }
    if (this.#isStopped) return;
    raft.durable();
    this.sender.send(ready.afterDurable.filter((message) => message.to !== raft.id));
  }

  async #save(ready: Ready): Promise<void> {
    const { store, env, stats } = this.#options;
    const save = this.#saveOf(ready);
    if (!save) return;
    const startMs = env.clock.monotonicMs();
    await this.#retryWhileDiskFull(() => store.save(save));
    if (!this.#isStopped) stats.saveMs.add(env.clock.monotonicMs() - startMs);
  }

  /** Retries a write while the disk is full. Earlier writes are still intact, so this member only stays silent until there is space. The
   *  other members continue without it. */
  async #retryWhileDiskFull(write: () => Promise<void>): Promise<void> {
    const { env } = this.#options;
    for (let tries = 0; !this.#isStopped; tries++) {
      try {
        await write();
        return;
      } catch (error) {
        if (!(error instanceof DiskFullError)) throw error;
        if (tries === 0) env.log.warn("raft.no-room", { retryMs: DISK_FULL_RETRY_MS });
      }
      await sleep(env.timers, DISK_FULL_RETRY_MS);
    }
  }

  /** What to write to disk. Null if only the commit index moved, unless it moved past a configuration change: after a restart the member
   *  would count votes by the old configuration, which may include a member that is gone. */
  #saveOf(ready: Ready): RaftSave | null {
    const { hardState, snapshot, entries } = ready;
    const newest = hardState ?? this.#unsaved;
    const isTermOrVoteChanged =
      hardState !== null && (hardState.term !== this.#persisted.term || hardState.vote !== this.#persisted.vote);
    const isGroupChange = newest !== null && changesGroup(ready);
    if (!isTermOrVoteChanged && snapshot === null && entries.length === 0 && !isGroupChange) {
      this.#unsaved = newest;
      return null;
    }
    this.#unsaved = null;
    if (newest) this.#persisted = newest;
    return { hardState: newest, snapshot, entries };
  }

  #apply({ snapshot, committed, reads }: Ready): void {
    const { raft, reads: waiting } = this.#options;
    if (snapshot) this.#restore(snapshot);
    for (const entry of committed) this.#applyOne(entry);
    this.applied = raft.indexes.applied;
    waiting.answered(reads);
    waiting.applied(this.applied);
  }

  #applyOne(entry: Entry): void {
    const { machine, proposals, env, stats } = this.#options;
    const { index, term, payload } = entry;
    this.#bytesSinceSnapshot += sizeOf(entry);
    if (payload.kind === "nothing") return;
    const { id, data } = unframe(payload.data);
    const change = payload.kind === "change" ? payload.change : null;
    const startMs = env.clock.monotonicMs();
    const result = machine.apply({ index, term, data, change });
    stats.seconds.apply.note((env.clock.monotonicMs() - startMs) / 1_000);
    proposals.settle(id, index, result);
  }

  /** Reports a new leader, or a new term of the same leader. */
  #reportLeaderChange(): void {
    const { raft, onLeader, stats } = this.#options;
    const { leader, term } = raft;
    const hasChanged = leader !== this.#leader || (leader !== null && term !== this.#term);
    this.#term = term;
    this.#leader = leader;
    if (!hasChanged) return;
    if (leader !== null) stats.counts.leaders += 1;
    onLeader(leader, term);
  }

  // ---- snapshots

  #isCompactionDue(): boolean {
    const { settings, raft } = this.#options;
    const { applied, first } = raft.indexes;
    if (applied < first || applied < this.#compactFrom) return false;
    return applied + 1 - first >= settings.compactEntries || this.#bytesSinceSnapshot >= settings.compactBytes;
  }

  /** Takes a snapshot between batches, so that the state machine has seen exactly the applied entries. */
  async #compact(): Promise<void> {
    const { machine, raft, settings, store, env, stats } = this.#options;
    const { applied, first } = raft.indexes;
    if (applied < first) {
      this.#finishSnapshotRequest((request) =>
        request.resolve({ index: first - 1, bytes: this.snapshotBytes, isNew: false }),
      );
      return;
    }
    const span = env.spans?.begin("raft snapshot take");
    const startMs = env.clock.monotonicMs();
    const data = machine.snapshot();
    const attributes = { index: applied, bytes: data.length };
    this.oversizedBytes = data.length > settings.snapshotBytesMax ? data.length : null;
    if (this.oversizedBytes !== null) {
      env.log.error("raft.state-too-large", { bytes: data.length, limit: settings.snapshotBytesMax });
      span?.end({ ...attributes, "error.type": "snapshot-too-large" });
      this.#compactFrom = applied + settings.compactEntries;
      this.#finishSnapshotRequest((request) => request.reject(tooLarge(data.length, settings.snapshotBytesMax)));
      return;
    }
    this.#bytesSinceSnapshot = 0;
    const snapshot = raft.compact(applied, data);
    try {
      await this.#retryWhileDiskFull(() => store.compact(snapshot));
    } catch (error) {
      span?.end({ ...attributes, ...failedWith(error) });
      throw error;
    }
    span?.end(this.#isStopped ? { ...attributes, "error.type": "raft-not-running" } : attributes);
    if (this.#isStopped) return;
    this.#noteSnapshot(stats.seconds.takeSnapshot, data.length, startMs);
    stats.counts.snapshotsTaken += 1;
    this.#finishSnapshotRequest((request) => request.resolve({ ...attributes, isNew: true }));
  }

  #restore({ index, data }: Snapshot): void {
    const { machine, env, stats } = this.#options;
    const span = env.spans?.begin("raft snapshot restore");
    const startMs = env.clock.monotonicMs();
    const attributes = { index, bytes: data.length };
    try {
      machine.restore(data, index);
    } catch (error) {
      span?.end({ ...attributes, ...failedWith(error) });
      throw error;
    }
    span?.end(attributes);
    this.#noteSnapshot(stats.seconds.restoreSnapshot, data.length, startMs);
    stats.counts.snapshotsRestored += 1;
    this.#bytesSinceSnapshot = 0;
  }

  #finishSnapshotRequest(finish: (request: SnapshotRequest) => void): void {
    const request = this.#snapshotRequest;
    this.#snapshotRequest = null;
    if (request) finish(request);
  }

  #noteSnapshot(seconds: Histogram, bytes: number, startMs: number): void {
    this.snapshotBytes = bytes;
    const ms = this.#options.env.clock.monotonicMs() - startMs;
    this.#options.stats.snapshotMs.add(ms);
    seconds.note(ms / 1_000);
  }
}

/** Whether the batch commits a configuration change. Other members can't elect a leader under the new configuration until they know that
 *  the change is committed. */
function changesGroup({ committed }: Ready): boolean {
  return committed.some(({ payload }) => payload.kind === "change");
}

function newSnapshotRequest(): SnapshotRequest {
  let settle: Pick<SnapshotRequest, "resolve" | "reject"> | null = null;
  const promise = new Promise<Snapshotted>((resolve, reject) => {
    settle = { resolve, reject };
  });
  return {
    promise,
    ...present<Pick<SnapshotRequest, "resolve" | "reject">>(settle, "a promise's parts are there at once"),
  };
}

function tooLarge(bytes: number, limit: number): RaftRefusal {
  return new RaftRefusal("snapshot-too-large", `the state has ${bytes} bytes; a snapshot has at most ${limit}`, null);
}
