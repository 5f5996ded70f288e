import type { GroupChange } from "../../core/raft/configuration.ts";
import { bootstrapState, NOTHING_SAVED, type Saved } from "../../core/raft/core.ts";
import type { LostLogError } from "../../core/raft/log.ts";
import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import { closeAll } from "../../storage/close-all.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RaftIdentity, RaftLoad, RaftStore, WholeRaftLoad } from "../../storage/raft-store.ts";
import { DiskFullError } from "../../storage/store.ts";
import type { Outcome } from "./proposals.ts";
import { RaftNode } from "./raft-node.ts";
import { DISK_FULL_RETRY_MS, type Snapshotted } from "./ready-loop.ts";
import { RaftRefusal } from "./refusal.ts";
import type { RaftSettings } from "./settings.ts";
import type { StateMachine } from "./state-machine.ts";
import { RaftStats } from "./stats.ts";
import { figuresOf, type HostState, type RaftMeasurements, type RaftStatus, statusOf } from "./status.ts";
import { decodeMessage } from "./wire.ts";

// The life cycle of a Raft member, around the pure core in core/raft.

export interface RaftHostOptions<Result> {
  readonly env: Env;
  readonly identity: Omit<RaftIdentity, "instance">;
  /** The host owns the store from now on: `stop` closes it. */
  readonly store: RaftStore;
  readonly machine: StateMachine<Result>;
  readonly settings: RaftSettings;
  /** Sends a message to another member, without a delivery guarantee. Reports the outcome of each snapshot later, by `snapshotEnded`. */
  readonly send: (message: Message) => void;
  /** Whether to accept messages from a node that isn't in this node's view of the group. A lagging member must accept a leader that has
   *  joined in the meantime, but not a node that was permanently removed. */
  readonly allow: (node: Id) => boolean;
  /** A committed index that this node knows of outside its log, or 0. No node is elected with a log that ends before it. */
  readonly knownCommitted?: () => number;
  /** True while this node must neither request votes nor grant one. Candidates retry. */
  readonly holdsVotes?: () => boolean;
  /** True if this node may participate with this log; otherwise the reason why not. Called when the log is loaded, and by `reconsider`. */
  readonly mayTakePart: (log: LoadedLog) => true | string;
  /** Called when a write failed or a state was impossible: the process must stop (I13). */
  readonly onFailure: (reason: string) => void;
}

export interface LoadedLog {
  readonly instance: string;
  /** True if the log has neither a snapshot nor entries. */
  readonly isEmpty: boolean;
}

export type LeaderListener = (leader: Id | null, term: number) => void;

/** Drives one member of a Raft group on an Env. Owns the log, and runs a `RaftNode` while the member may participate with that log. */
export class RaftHost<Result> {
  readonly node: Id;
  readonly #options: RaftHostOptions<Result>;
  #state: HostState = "empty";
  #reason: string | null = null;
  /** Instance of the log here; null if there is none, or if it is damaged. */
  #instance: string | null = null;
  /** In state `aside`: the loaded log, or null while the store is changing it. */
  #loaded: WholeRaftLoad | null = null;
  /** The latest run. It is active while the state is `running`. */
  #run: RaftNode<Result> | null = null;
  /** Queues calls to the store, which takes one at a time. */
  readonly #storeMutex = new Mutex();
  readonly #stats = new RaftStats();
  readonly #listeners = new Set<LeaderListener>();

  /** Loads the log from disk, and runs if the member may participate with it. Rejects with InputError if the log belongs to another node.
   *  A node with a full disk still starts, because its data can be read; only its Raft member waits for disk space. */
  static async open<Result>(options: RaftHostOptions<Result>): Promise<RaftHost<Result>> {
    const host = new RaftHost(options);
    try {
      await host.#withStore(() => host.#load());
    } catch (error) {
      await closeAll([() => options.store.close()], [error]);
      throw error;
    }
    return host;
  }

  private constructor(options: RaftHostOptions<Result>) {
    this.#options = options;
    this.node = options.identity.node;
  }

  // ---- the log

  /** Runs a job after the writes of the last run and after earlier jobs for the store. */
  #withStore(job: () => Promise<void>): Promise<void> {
    return this.#storeMutex.run(async () => {
      await this.#run?.loop.idle();
      await job();
    });
  }

  async #load(): Promise<void> {
    const { store, env } = this.#options;
    try {
      const load = await store.load();
      if (!this.#hasEnded) this.#onLoaded(load);
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      if (this.#hasEnded) return;
      this.#setState("waiting", "the disk is full: this member resumes when disk space is available");
      env.log.warn("raft.no-room", { retryMs: DISK_FULL_RETRY_MS });
      env.timers.after(DISK_FULL_RETRY_MS, () => this.#inBackground(() => this.#load()));
    }
  }

  /** Runs a job that nobody waits for. */
  #inBackground(job: () => Promise<void>): void {
    this.#withStore(async () => {
      if (!this.#hasEnded) await job();
    }).catch((error: unknown) => this.#fail(error));
  }

  #onLoaded(load: RaftLoad): void {
    if (load.kind === "nothing") this.#setState("empty", "this node has not bootstrapped or joined a Raft group yet");
    else if (load.kind === "damaged") {
      this.#setState("damaged", damagedReason(load.reason));
      this.#options.env.log.error("raft.damaged", { reason: load.reason });
    } else {
      const { cluster, node } = this.#options.identity;
      const { identity } = load;
      if (identity.node !== node || identity.cluster !== cluster)
        throw new InputError(
          "raft-identity",
          `the Raft log in this data directory belongs to node ${identity.node} of cluster ${identity.cluster}, not to ` +
            `${node} of ${cluster}: give this node its own data directory`,
        );
      this.#consider(load);
    }
  }

  /** Starts a run if the member may participate with this log; otherwise sets the log aside, unchanged. */
  #consider(load: WholeRaftLoad): void {
    const { instance } = load.identity;
    const isEmpty = load.saved.snapshot === null && load.saved.entries.length === 0;
    const verdict = this.#options.mayTakePart({ instance, isEmpty });
    if (verdict === true) {
      this.#begin(load);
      return;
    }
    if (this.#state !== "aside") this.#options.env.log.info("raft.aside", { instance, reason: verdict });
    this.#setState("aside", verdict);
    this.#instance = instance;
    this.#loaded = load;
  }

  #begin(log: WholeRaftLoad): void {
    const onLeader: LeaderListener = (leader, term) => this.#onLeader(leader, term);
    const onLost = (lost: LostLogError): void => this.#onLogLost(lost);
    const onFailure = (error: unknown): void => this.#fail(error);
    try {
      this.#run = new RaftNode(
        { ...this.#options, node: this.node, stats: this.#stats, onLeader, onLost, onFailure },
        log,
      );
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#fail(error); // a snapshot of a later release: stops the Raft member, but the node can serve data without it
      return;
    }
    this.#setState("running", null);
    this.#instance = log.identity.instance;
    this.#run.begin();
  }

  /** Calls `mayTakePart` again. A log that is `aside` starts running if it is now allowed to; a running log is set aside if it no longer
   *  is. Resolves when that is done and pending writes have finished. */
  async reconsider(): Promise<void> {
    if (this.#state === "aside" && this.#loaded !== null) this.#consider(this.#loaded);
    else if (this.#state === "running") await this.#reconsiderRun();
    else await this.#withStore(async () => {});
  }

  async #reconsiderRun(): Promise<void> {
    const { raft } = this.#currentRun();
    const instance = present(this.#instance, "a log that runs has one");
    const verdict = this.#options.mayTakePart({ instance, isEmpty: raft.indexes.last === 0 });
    if (verdict === true) return;
    this.#options.env.log.info("raft.aside", { instance, reason: verdict });
    this.#setState("aside", verdict);
    this.#instance = instance;
    // Reloading gives the log a new `life`, so that ids of proposals and reads are never reused.
    await this.#changeLog(() => this.#load());
  }

  /** Stops the Raft member, but not the node: serving data needs no Raft log. */
  #onLogLost({ message }: LostLogError): void {
    const { store, env } = this.#options;
    this.#setState("damaged", damagedReason(message));
    env.log.error("raft.damaged", { reason: message });
    this.#inBackground(async () => {
      for (let isDone = false; !isDone && !this.#hasEnded;) {
        try {
          await store.giveUp(message);
          isDone = true;
        } catch (error) {
          if (!(error instanceof DiskFullError)) throw error;
          await sleep(env.timers, DISK_FULL_RETRY_MS);
        }
      }
    });
  }

  /** Bootstraps a group with these voters. Each voter gets the same initial state, and `data` is the state machine's first snapshot.
   *  Possible only once: rejects with InputError if a log exists, intact or damaged, or if the instance is malformed; with RaftRefusal
   *  `no-room` if the disk is full. A rejected call changes nothing. */
  async found(voters: readonly Id[], data: Uint8Array, instance: string): Promise<void> {
    if (!voters.includes(this.node))
      throw new InputError("bad-voters", `${this.node} must be a voter of the group that it bootstraps`);
    if (new Set(voters).size !== voters.length)
      throw new InputError("bad-voters", "each voter must be listed only once");
    await this.#create(bootstrapState(voters, data), instance);
  }

  /** Creates an empty log. The node then waits until a leader of its group replicates to it. Possible only once, like `found`. */
  async join(instance: string): Promise<void> {
    await this.#create(NOTHING_SAVED, instance);
  }

  async #create(saved: Saved, instance: string): Promise<void> {
    const { store, identity } = this.#options;
    await this.#changeLog(async () => {
      if (this.#state === "running" || this.#state === "aside")
        throw new InputError(
          "raft-exists",
          "this node already belongs to a group: to bootstrap or join another group, give it an empty data directory",
        );
      if (this.#state !== "empty") throw this.#notRunning();
      await store.create({ ...identity, instance }, saved);
      await this.#load();
    });
  }

  /** Replaces the local log, which may be missing or damaged, with an empty log. The node forgets the votes and acknowledgements in the old
   *  log, so no member may still rely on them. Rejects with RaftRefusal if this member is running, waits for disk space or has ended, or if
   *  the disk is full; with InputError if the instance is malformed. A rejected call changes nothing. */
  async renew(instance: string): Promise<void> {
    const { store, identity } = this.#options;
    await this.#changeLog(async () => {
      if (this.#state === "running")
        throw new RaftRefusal("raft-running", "the Raft log can't be replaced while this member is using it", null);
      if (this.#state === "waiting" || this.#hasEnded) throw this.#notRunning();
      await store.replace({ ...identity, instance }, NOTHING_SAVED);
      await this.#load();
    });
  }

  /** Runs a change of the log. Meanwhile `reconsider` ignores the current log. */
  async #changeLog(change: () => Promise<void>): Promise<void> {
    try {
      await this.#withStore(async () => {
        const previous = this.#loaded;
        this.#loaded = null;
        try {
          await change();
        } catch (error) {
          this.#loaded = previous;
          throw error;
        }
        if (this.#hasEnded) throw this.#notRunning();
      });
    } catch (error) {
      if (error instanceof DiskFullError)
        throw new RaftRefusal("no-room", "the disk is full: free some space and try again", DISK_FULL_RETRY_MS);
      if (!(error instanceof InputError)) this.#fail(error);
      throw error;
    }
  }

  // ---- requests

  /** Proposes a command on the leader, or forwards it. Resolves when exactly this entry was applied here. Rejects with RaftRefusal if the
   *  proposal definitely had no effect, and with OutcomeUnknown if it may have had one. */
  async propose(bytes: Uint8Array, timeoutMs: number): Promise<Outcome<Result>> {
    return this.#currentRun().propose(bytes, timeoutMs, (data) => ({ kind: "command", data }));
  }

  /** Like `propose`, for a change of the group itself. The state machine gets `bytes` with it. */
  async changeGroup(change: GroupChange, timeoutMs: number, bytes = EMPTY_BYTES): Promise<Outcome<Result>> {
    return this.#currentRun().propose(bytes, timeoutMs, (data) => ({ kind: "change", change, data }));
  }

  /** A linearizable read. Resolves to an index that is applied here and covers everything that any member had acknowledged before this call.
   *  Rejects with RaftRefusal. */
  async read(timeoutMs: number): Promise<number> {
    return this.#currentRun().reads.read(timeoutMs);
  }

  /** Replaces the applied log entries by a snapshot now, whatever the settings say. Rejects with RaftRefusal. */
  async snapshot(): Promise<Snapshotted> {
    return this.#currentRun().loop.snapshotNow();
  }

  /** Transfers leadership to another voter, if it catches up within an election timeout. `onLeader` reports it. Throws RaftRefusal. */
  transfer(to: Id): void {
    this.#currentRun().transfer(to);
  }

  /** Calls `listener` with each new leader (null: none is known), until the returned function is called. */
  onLeader(listener: LeaderListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #onLeader(leader: Id | null, term: number): void {
    this.#options.env.log.info("raft.leader", { leader, term });
    for (const listener of this.#listeners) listener(leader, term);
  }

  // ---- incoming messages

  /** Processes a message from the authenticated peer `from`. If this node refuses the message, counts that and throws InputError. */
  receive(from: Id, bytes: Uint8Array): void {
    this.#stats.counts.messagesReceived += 1;
    try {
      const message = decodeMessage(bytes);
      this.#currentRun().receive(message, from);
    } catch (error) {
      if (error instanceof InputError) this.#stats.counts.messagesRefused += 1;
      throw error;
    }
  }

  /** Called when an established link to `node` breaks: the node may be down. */
  linkBroke(node: Id): void {
    if (this.#state === "running") this.#run?.step((core) => core.linkBroke(node));
  }

  /** Reports whether a snapshot that was given to `send` arrived. */
  snapshotEnded(to: Id, arrived: boolean): void {
    if (this.#state === "running") this.#currentRun().step((core) => core.snapshotEnded(to, arrived));
  }

  // ---- state

  #currentRun(): RaftNode<Result> {
    if (this.#state !== "running") throw this.#notRunning();
    return present(this.#run, "a running host has its parts");
  }

  get #hasEnded(): boolean {
    return this.#state === "failed" || this.#state === "stopped";
  }

  #notRunning(): RaftRefusal {
    return new RaftRefusal("raft-not-running", this.#reason ?? `this member is ${this.#state}`, null);
  }

  /** The only place where the state changes. Any state after `running` ends the run. */
  #setState(state: HostState, reason: string | null): void {
    const wasRunning = this.#state === "running";
    this.#state = state;
    this.#reason = reason;
    this.#instance = null;
    this.#loaded = null;
    if (wasRunning) this.#run?.end();
  }

  #fail(error: unknown): void {
    if (this.#hasEnded) return;
    const reason = error instanceof Error ? error.message : String(error);
    this.#setState("failed", reason);
    this.#options.env.log.error("raft.failed", { reason });
    this.#options.onFailure(reason);
  }

  /** Stops after running writes have ended. */
  async stop(): Promise<void> {
    if (this.#state === "stopped") return;
    this.#setState("stopped", "this node is stopping");
    await this.#withStore(() => this.#options.store.close());
  }

  /** Cheaper than `status()`, which sorts latency samples. Called for each proposal. */
  get isRunning(): boolean {
    return this.#state === "running";
  }

  status(): RaftStatus {
    const run = this.#run;
    return {
      state: this.#state,
      reason: this.#reason,
      instance: this.#instance,
      node: this.node,
      ...statusOf(this.#state === "running" ? run : null),
      figures: figuresOf(this.#stats, run),
    };
  }

  measurements(): RaftMeasurements {
    return { seconds: this.#stats.seconds, group: this.isRunning ? this.#currentRun().measurements() : null };
  }
}

function damagedReason(reason: string): string {
  return (
    `this node's Raft log is damaged: ${reason}. The node stays out of the group, because it may have lost votes or acknowledged ` +
    "entries: it needs a new log, under a new instance that the cluster has agreed on"
  );
}
