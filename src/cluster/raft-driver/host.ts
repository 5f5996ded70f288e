import { InputError, present } from "../../core/kernel/assert.ts";
import { EMPTY_BYTES } from "../../core/kernel/bytes.ts";
import type { GroupChange } from "../../core/raft/configuration.ts";
import { founded, NOTHING_SAVED, type Saved } from "../../core/raft/core.ts";
import type { LostLogError } from "../../core/raft/log.ts";
import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import { closeAll } from "../../storage/close-all.ts";
import { Mutex } from "../../storage/mutex.ts";
import type { RaftIdentity, RaftLoad, RaftStore, WholeRaftLoad } from "../../storage/raft-store.ts";
import { DiskFullError } from "../../storage/store.ts";
import type { Outcome } from "./proposals.ts";
import { RaftNode } from "./raft-node.ts";
import { ROOM_RETRY_MS, type Snapshotted } from "./ready-loop.ts";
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
  /** Sends a message to another member, or loses it. Reports the end of each snapshot by calling `snapshotEnded` later. */
  readonly send: (message: Message) => void;
  /** Whether to accept messages from a node that isn't in the group as this node knows it. A member that is behind must hear a leader that joined
   *  meanwhile, but not a node that was removed for good. */
  readonly allow: (node: Id) => boolean;
  readonly mayBeElected?: (lastIndex: number, isTransfer: boolean) => boolean;
  /** Whether this node may take part with this log; otherwise the reason why not. Called when the log is loaded, and by `reconsider`. */
  readonly mayTakePart: (log: LogInHand) => true | string;
  /** Called when a write failed or a state was impossible: the process must stop (I13). */
  readonly onFailure: (reason: string) => void;
}

export interface LogInHand {
  readonly instance: string;
  /** True if the log has neither a snapshot nor entries. */
  readonly isEmpty: boolean;
}

export type LeaderListener = (leader: Id | null, term: number) => void;

/** Drives one member of a Raft group on an Env. Holds its log, decides whether the member may take part with it, and runs a `RaftNode` while it may. */
export class RaftHost<Result> {
  readonly node: Id;
  readonly #o: RaftHostOptions<Result>;
  #state: HostState = "empty";
  #reason: string | null = null;
  /** Instance of the log here; null if there is none, or if it is damaged. */
  #instance: string | null = null;
  /** In state `aside`: the log that was loaded; null while the store works on it. */
  #loaded: WholeRaftLoad | null = null;
  /** The latest run. It goes on while the state is `running`. */
  #run: RaftNode<Result> | null = null;
  /** Queues calls to the store, which takes one at a time. */
  readonly #turns = new Mutex();
  readonly #stats = new RaftStats();
  readonly #listeners = new Set<LeaderListener>();

  /** Loads the log from disk, and runs if that log may take part. Rejects with InputError if it is another node's. A node with a full disk starts
   *  all the same, because its data can be read: its seat waits for room. */
  static async open<Result>(options: RaftHostOptions<Result>): Promise<RaftHost<Result>> {
    const host = new RaftHost(options);
    try {
      await host.#inTurn(() => host.#load());
    } catch (error) {
      await closeAll([() => options.store.close()], [error]);
      throw error;
    }
    return host;
  }

  private constructor(options: RaftHostOptions<Result>) {
    this.#o = options;
    this.node = options.identity.node;
  }

  // ---- its log

  /** Runs a job after the writes of the last run and after earlier jobs for the store. */
  #inTurn(job: () => Promise<void>): Promise<void> {
    return this.#turns.run(async () => {
      await this.#run?.loop.idle();
      await job();
    });
  }

  async #load(): Promise<void> {
    const { store, env } = this.#o;
    try {
      const load = await store.load();
      if (!this.#hasEnded) this.#take(load);
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      if (this.#hasEnded) return;
      this.#be("waiting", "the disk is full: this member takes part again when there is room");
      env.log.warn("raft.no-room", { retryMs: ROOM_RETRY_MS });
      env.timers.after(ROOM_RETRY_MS, () => this.#later(() => this.#load()));
    }
  }

  /** Runs a job that nobody waits for. */
  #later(job: () => Promise<void>): void {
    this.#inTurn(async () => {
      if (!this.#hasEnded) await job();
    }).catch((error: unknown) => this.#fail(error));
  }

  #take(load: RaftLoad): void {
    if (load.kind === "nothing") this.#be("empty", "no group was founded or joined here yet");
    else if (load.kind === "damaged") {
      this.#be("damaged", damagedReason(load.reason));
      this.#o.env.log.error("raft.damaged", { reason: load.reason });
    } else {
      const { cluster, node } = this.#o.identity;
      const { identity } = load;
      if (identity.node !== node || identity.cluster !== cluster)
        throw new InputError(
          "raft-identity",
          `the Raft log in this data directory is that of node ${identity.node} of cluster ${identity.cluster}, not of ` +
            `${node} of ${cluster}: give this node its own data directory`,
        );
      this.#consider(load);
    }
  }

  /** Runs the log if it may take part; otherwise leaves its content alone. */
  #consider(load: WholeRaftLoad): void {
    const { instance } = load.identity;
    const isEmpty = load.saved.snapshot === null && load.saved.entries.length === 0;
    const answer = this.#o.mayTakePart({ instance, isEmpty });
    if (answer === true) {
      this.#begin(load);
      return;
    }
    if (this.#state !== "aside") this.#o.env.log.info("raft.aside", { instance, reason: answer });
    this.#be("aside", answer);
    this.#instance = instance;
    this.#loaded = load;
  }

  #begin(log: WholeRaftLoad): void {
    const onLeader: LeaderListener = (leader, term) => this.#onLeader(leader, term);
    const onLost = (lost: LostLogError): void => this.#lost(lost);
    const onFailure = (error: unknown): void => this.#fail(error);
    try {
      this.#run = new RaftNode({ ...this.#o, node: this.node, stats: this.#stats, onLeader, onLost, onFailure }, log);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#fail(error); // a later version's snapshot: ends the seat, not the node, whose data needs no log
      return;
    }
    this.#be("running", null);
    this.#instance = log.identity.instance;
    this.#run.begin();
  }

  /** Asks `mayTakePart` again. A log that is `aside` runs if it may now; a running log is laid aside if it no longer may. Resolves when that is
   *  done and running writes have ended. */
  async reconsider(): Promise<void> {
    if (this.#state === "aside" && this.#loaded !== null) this.#consider(this.#loaded);
    else if (this.#state === "running") await this.#reconsiderRun();
    else await this.#inTurn(async () => {});
  }

  async #reconsiderRun(): Promise<void> {
    const { raft } = this.#present();
    const instance = present(this.#instance, "a log that runs has one");
    const answer = this.#o.mayTakePart({ instance, isEmpty: raft.indexes.last === 0 });
    if (answer === true) return;
    this.#o.env.log.info("raft.aside", { instance, reason: answer });
    this.#be("aside", answer);
    this.#instance = instance;
    // Another life begins with it: ids of proposals and reads are never used twice.
    await this.#changing(() => this.#load());
  }

  /** Ends this member's part in the group, not the node: serving data needs no log. */
  #lost({ message }: LostLogError): void {
    const { store, env } = this.#o;
    this.#be("damaged", damagedReason(message));
    env.log.error("raft.damaged", { reason: message });
    this.#later(async () => {
      for (let isDone = false; !isDone && !this.#hasEnded; ) {
        try {
          await store.giveUp(message);
          isDone = true;
        } catch (error) {
          if (!(error instanceof DiskFullError)) throw error;
          await sleep(env.timers, ROOM_RETRY_MS);
        }
      }
    });
  }

  /** Founds a group with these voters. Its first state is the same on each of them, and `data` is what the state machine begins with. Possible only
   *  once: rejects with InputError if there is a log here, whole or damaged, or if the instance is malformed; with RaftRefusal `no-room` if the
   *  disk is full. Then nothing has happened. */
  async found(voters: readonly Id[], data: Uint8Array, instance: string): Promise<void> {
    if (!voters.includes(this.node)) throw new InputError("bad-voters", `${this.node} founds no group without itself`);
    if (new Set(voters).size !== voters.length) throw new InputError("bad-voters", "each voter is named once");
    await this.#create(founded(voters, data), instance);
  }

  /** Creates an empty log. The node then waits until a leader that has it in its group sends everything. Possible only once, like `found`. */
  async join(instance: string): Promise<void> {
    await this.#create(NOTHING_SAVED, instance);
  }

  async #create(saved: Saved, instance: string): Promise<void> {
    const { store, identity } = this.#o;
    await this.#changing(async () => {
      if (this.#state === "running" || this.#state === "aside")
        throw new InputError(
          "raft-exists",
          "this node belongs to a group already: to let it found or join another one, give it an empty data directory",
        );
      if (this.#state !== "empty") throw this.#notRunning();
      await store.create({ ...identity, instance }, saved);
      await this.#load();
    });
  }

  /** Replaces the log here, if any, by an empty one; it may be damaged. This node forgets whatever it promised with the old log, so nobody may rely
   *  on that any more. Rejects with RaftRefusal if this member runs, waits for room or has ended, or if there is no room; with InputError if the
   *  instance is malformed. Then nothing has happened. */
  async renew(instance: string): Promise<void> {
    const { store, identity } = this.#o;
    await this.#changing(async () => {
      if (this.#state === "running")
        throw new RaftRefusal("raft-running", "this member takes part with its log: that is not replaced", null);
      if (this.#state === "waiting" || this.#hasEnded) throw this.#notRunning();
      await store.replace({ ...identity, instance }, NOTHING_SAVED);
      await this.#load();
    });
  }

  /** Runs a change of the log. Meanwhile `reconsider` leaves the present log alone. */
  async #changing(change: () => Promise<void>): Promise<void> {
    try {
      await this.#inTurn(async () => {
        const before = this.#loaded;
        this.#loaded = null;
        try {
          await change();
        } catch (error) {
          this.#loaded = before;
          throw error;
        }
        if (this.#hasEnded) throw this.#notRunning();
      });
    } catch (error) {
      if (error instanceof DiskFullError)
        throw new RaftRefusal("no-room", "the disk is full: try again when there is room", ROOM_RETRY_MS);
      if (!(error instanceof InputError)) this.#fail(error);
      throw error;
    }
  }

  // ---- what is asked of it

  /** Proposes a command on the leader, or forwards it. Resolves when exactly this entry was applied here. Rejects with RaftRefusal if nothing has
   *  happened, and with OutcomeUnknown if nobody can tell. */
  async propose(bytes: Uint8Array, timeoutMs: number): Promise<Outcome<Result>> {
    return this.#present().propose(bytes, timeoutMs, (data) => ({ kind: "command", data }));
  }

  /** Like `propose`, for a change of the group itself. The state machine gets `bytes` with it. */
  async changeGroup(change: GroupChange, timeoutMs: number, bytes = EMPTY_BYTES): Promise<Outcome<Result>> {
    return this.#present().propose(bytes, timeoutMs, (data) => ({ kind: "change", change, data }));
  }

  /** A linearizable read. Resolves to an index that is applied here and covers everything that any member had acknowledged before this call.
   *  Rejects with RaftRefusal. */
  async read(timeoutMs: number): Promise<number> {
    return this.#present().reads.read(timeoutMs);
  }

  /** Replaces the applied log entries by a snapshot now, whatever the settings say. Rejects with RaftRefusal. */
  async snapshot(): Promise<Snapshotted> {
    return this.#present().loop.snapshotNow();
  }

  /** Hands leadership to another voter, if that voter catches up within an election's time. `onLeader` shows whether it did. Throws RaftRefusal. */
  transfer(to: Id): void {
    this.#present().transfer(to);
  }

  /** Calls `listener` with each new leader (null: none is known), until the returned function is called. */
  onLeader(listener: LeaderListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  #onLeader(leader: Id | null, term: number): void {
    this.#o.env.log.info("raft.leader", { leader, term });
    for (const listener of this.#listeners) listener(leader, term);
  }

  // ---- what comes in

  /** Takes a message from a peer that has proved to be `from`. Throws InputError if this node doesn't accept the message, and counts it. */
  receive(from: Id, bytes: Uint8Array): void {
    this.#stats.counts.messagesReceived += 1;
    try {
      const message = decodeMessage(bytes);
      this.#present().receive(message, from);
    } catch (error) {
      if (error instanceof InputError) this.#stats.counts.messagesRefused += 1;
      throw error;
    }
  }

  /** Called when a link to that node broke that was up: the node may be gone. */
  linkBroke(node: Id): void {
    if (this.#state === "running") this.#run?.step((core) => core.linkBroke(node));
  }

  /** Reports whether a snapshot that was given to `send` arrived. */
  snapshotEnded(to: Id, arrived: boolean): void {
    if (this.#state === "running") this.#present().step((core) => core.snapshotEnded(to, arrived));
  }

  // ---- what it is

  #present(): RaftNode<Result> {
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
  #be(state: HostState, reason: string | null): void {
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
    this.#be("failed", reason);
    this.#o.env.log.error("raft.failed", { reason });
    this.#o.onFailure(reason);
  }

  /** Stops after running writes have ended. */
  async stop(): Promise<void> {
    if (this.#state === "stopped") return;
    this.#be("stopped", "this node is stopping");
    await this.#inTurn(() => this.#o.store.close());
  }

  /** Cheaper than `status()`, which sorts figures. Called for each proposal. */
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
    return { seconds: this.#stats.seconds, group: this.isRunning ? this.#present().measurements() : null };
  }
}

function damagedReason(reason: string): string {
  return (
    `this node's Raft log is damaged: ${reason}. It takes no part in the group with that, since it may have forgotten what it ` +
    "promised: it needs a new log, under a new instance that the cluster has agreed on"
  );
}
