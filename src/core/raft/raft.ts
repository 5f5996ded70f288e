import { assert, assertNever, InputError } from "../../kernel/assert.ts";
import type { Rng } from "../../kernel/rng.ts";
import { type Configuration, isJoint } from "./configuration.ts";
import { Core, type HardState, type RaftConfig, type Role, restored, type Saved, savedGroup } from "./core.ts";
import { Election } from "./election.ts";
import { Leader } from "./leader.ts";
import { type Entry, LostLogError, type Payload, type Snapshot, sizeOf } from "./log.ts";
import type { Append, Heartbeat, InstallSnapshot, Message } from "./messages.ts";
import type { FollowerProgress } from "./progress.ts";
import type { Id } from "./quorum.ts";
import type { ReadState } from "./read-index.ts";

// The entry point of the Raft core. It does no I/O, so a simulator can drive it through any schedule.

/** What the driver has to do now. It writes to disk first: `afterDurable` is sent once hard state, snapshot and entries are
 *  durable. */
export interface Ready {
  /** Null if unchanged. */
  readonly hardState: HardState | null;
  /** Replaces everything that is on disk. */
  readonly snapshot: Snapshot | null;
  /** Replace all entries on disk from the index of the first one on. */
  readonly entries: readonly Entry[];
  /** May be sent at once. */
  readonly messages: readonly Message[];
  readonly afterDurable: readonly Message[];
  /** Entries to apply, in order. All of them are on this node's own disk. A snapshot is applied before them. */
  readonly committed: readonly Entry[];
  readonly reads: readonly ReadState[];
}

/** Limit for the entries that are applied at once. */
const APPLY_BYTES_MAX = 4 * 1024 * 1024;

/** Raft as a state machine (Ongaro, "Consensus: Bridging Theory and Practice", 2014), with pre-vote, check-quorum, joint
 *  consensus with learners, read index, leader transfer and snapshots. It uses no clock, disk or network: ticks, messages and
 *  proposals go in, and a `Ready` comes out. Call `durable()` before you take the next one. */
export class Raft {
  readonly #core: Core;
  readonly #election: Election;
  readonly #leading: Leader;
  #savedState: HardState;
  #pendingReady: Ready | null = null;

  constructor(config: RaftConfig, saved: Saved, rng: Rng) {
    this.#core = new Core(config, saved, rng);
    this.#leading = new Leader(this.#core);
    this.#election = new Election(this.#core, () => this.#leading.begin());
    this.#savedState = this.#core.hardState;
  }

  // ---- state

  get id(): Id {
    return this.#core.config.id;
  }

  get role(): Role {
    return this.#core.role;
  }

  get term(): number {
    return this.#core.term;
  }

  get leader(): Id | null {
    return this.#core.leader;
  }

  get configuration(): Configuration {
    return this.#core.configuration;
  }

  get indexes(): {
    readonly last: number;
    readonly committed: number;
    readonly applied: number;
    readonly first: number;
  } {
    const { lastIndex: last, committed, applied, firstIndex: first } = this.#core.log;
    return { last, committed, applied, first };
  }

  /** Size of the entries after the snapshot. It reads all of them. */
  logBytes(): number {
    const { log } = this.#core;
    return log.slice(log.firstIndex).reduce((sum, entry) => sum + sizeOf(entry), 0);
  }

  /** What a leader knows about the other members; empty if this node doesn't lead. */
  progress(): ReadonlyMap<Id, FollowerProgress> {
    return this.role === "leader" ? this.#core.group.progress : new Map();
  }

  // ---- inputs

  tick(): void {
    const core = this.#core;
    if (core.role === "leader") {
      this.#leading.tick();
      return;
    }
    core.electionElapsed += 1;
    // Only a campaign resets the count. A node that may not campaign keeps counting: it may be a voter without knowing it yet, and must
    // not refuse its vote as if it had just received a message from a leader.
    if (core.electionElapsed >= core.electionTimeout) this.#election.timeout();
  }

  /** Tells this node of a committed index that its log may not have reached; 0 if none is known. A node whose log ends before that
   *  index neither campaigns nor gets this node's vote. */
  setKnownCommitted(index: number): void {
    this.#core.knownCommitted = index;
  }

  /** Proposes entries on the leader, or forwards them to it. Throws InputError if they can't be accepted; then nothing has
   *  happened. Accepted entries may still fail to be committed. */
  propose(payloads: readonly Payload[]): void {
    const { leader, config } = this.#core;
    if (this.role === "leader") this.#leading.propose(payloads);
    else if (leader === null) throw new InputError("no-leader", "the group has no leader now: try again");
    else this.#core.send({ type: "propose", from: config.id, to: leader, payloads });
  }

  /** Starts a linearizable read. A later Ready has this id in its `reads`, unless the leader changes first: then retry. */
  read(id: number): void {
    const { leader, config } = this.#core;
    if (leader === null) throw new InputError("no-leader", "the group has no leader now: try again");
    if (this.role !== "leader") this.#core.send({ type: "read", from: config.id, to: leader, id });
    else if (!this.#leading.reads.request(id, config.id))
      throw new InputError("too-many-reads", "too many reads wait for a quorum: try again");
  }

  /** Called when the link to a node broke. If that node is the leader, it may be down, so this node shortens its election timeout. This
   *  is only a hint: a new term begins only if a majority has lost contact with the leader (pre-vote). */
  linkBroke(node: Id): void {
    const core = this.#core;
    if (core.role === "follower" && core.leader === node) core.doubtLeader();
  }

  /** Transfers leadership to a voter, if that voter catches up within an election timeout. */
  transfer(target: Id): void {
    const { leader, config } = this.#core;
    if (this.role === "leader") this.#leading.transfer(target);
    else if (leader !== null) this.#core.send({ type: "transfer", from: config.id, to: leader, target });
  }

  /** Becomes a candidate at once. For the node that bootstraps a group, which needn't wait for a leader. */
  campaign(): void {
    this.#election.timeout();
  }

  snapshotEnded(to: Id, arrived: boolean): void {
    if (this.role === "leader") this.#leading.snapshotEnded(to, arrived);
  }

  /** Replaces the entries up to `index` by `data`, the state after them. Returns the snapshot that the driver must save. */
  compact(index: number, data: Uint8Array): Snapshot {
    assert(index === this.#core.log.applied, "the group is known as of what is applied");
    return this.#core.log.compact(index, savedGroup(this.#core.group), data);
  }

  /** Handles a message. Throws LostLogError, without changing anything, if the message shows that this log has lost its end, or that
   *  the group has lost committed entries. */
  step(message: Message): void {
    const core = this.#core;
    if (message.to !== core.config.id) return;
    if (message.type === "vote" && !this.#election.isEligible(message.lastIndex)) return;
    if (message.type === "heartbeat" && message.term >= core.term) this.#checkEnd(message);
    if (message.type === "append" && message.term >= core.term) this.#checkCommitted(message);
    if (message.type === "vote-reply") this.#election.learn(message);
    if (!("term" in message)) this.#stepWithoutTerm(message);
    else if (message.term > core.term) this.#stepLaterTerm(message);
    else if (message.term < core.term) this.#stepEarlierTerm(message);
    else this.#stepInTerm(message);
  }

  /** A heartbeat's commit index covers only entries that this member has acknowledged, and acknowledged entries are on its disk. So if
   *  they are missing, they were lost. */
  #checkEnd({ committed }: Heartbeat): void {
    const { lastIndex } = this.#core.log;
    if (committed > lastIndex)
      throw new LostLogError(
        `it ends at entry ${lastIndex}, and its leader knows that it had entry ${committed}: an older copy of its data ` +
          "directory was put back",
      );
  }

  /** A leader has all committed entries, unless its voters have forgotten some. This log could never follow that leader. */
  #checkCommitted({ prevIndex, prevTerm, entries }: Append): void {
    const { log } = this.#core;
    const conflicting = [{ index: prevIndex, term: prevTerm }, ...entries].find(
      ({ index, term }) => index <= log.committed && (log.termAt(index) ?? term) !== term,
    );
    if (conflicting)
      throw new LostLogError(
        `its leader lacks entry ${conflicting.index}, which was committed: a majority of the voters went back to older copies, and ` +
          `changes that were agreed up to version ${log.committed} are lost`,
      );
  }

  /** Handles a message of a later term. */
  #stepLaterTerm(message: Extract<Message, { term: number }>): void {
    const core = this.#core;
    if (message.type === "vote") {
      // Ignore candidates while a leader is active, so that a removed or partitioned member can't disrupt the group (§4.2.3, §9.6).
      const hasLeader = core.leader !== null && core.electionElapsed < core.config.electionTicks;
      if (hasLeader && !message.transfer) return;
      if (!message.pre) core.becomeFollower(message.term, null);
      this.#election.onVote(message);
      return;
    }
    if (message.type === "vote-reply" && message.pre && message.granted) {
      if (message.term === core.term + 1) this.#election.onReply(message);
      return;
    }
    const isFromLeader = message.type === "append" || message.type === "heartbeat" || message.type === "snapshot";
    core.becomeFollower(message.term, isFromLeader ? message.from : null);
    this.#leading.reads.reset();
    if (message.type !== "vote-reply") this.#stepInTerm(message);
  }

  /** Handles a message of an earlier term. */
  #stepEarlierTerm(message: Extract<Message, { term: number }>): void {
    const { config, term } = this.#core;
    const reply = { from: config.id, to: message.from, term };
    // Send the current term to an outdated leader, and to a candidate whose pre-votes would otherwise be ignored.
    if (message.type === "append" || message.type === "heartbeat")
      this.#core.send({ type: "append-reply", ...reply, index: 0, accepted: false, hint: null });
    else if (message.type === "vote" && message.pre)
      this.#core.send({
        type: "vote-reply",
        ...reply,
        pre: true,
        granted: false,
        committed: this.#core.log.committedAt,
      });
  }

  #stepInTerm(message: Extract<Message, { term: number }>): void {
    switch (message.type) {
      case "vote":
        this.#election.onVote(message);
        return;
      case "vote-reply":
        this.#election.onReply(message);
        return;
      case "append":
        if (this.#follow(message.from)) this.#onAppend(message);
        return;
      case "heartbeat":
        if (this.#follow(message.from)) this.#onHeartbeat(message);
        return;
      case "snapshot":
        if (this.#follow(message.from)) this.#onSnapshot(message);
        return;
      case "append-reply":
        if (this.role === "leader") this.#leading.onAppendReply(message);
        return;
      case "heartbeat-reply":
        if (this.role === "leader") this.#leading.onHeartbeatReply(message);
        return;
      case "timeout-now":
        if (this.role !== "leader") this.#election.takeOver();
        return;
      default:
        assertNever(message);
    }
  }

  #stepWithoutTerm(message: Exclude<Message, { term: number }>): void {
    if (message.type === "read-reply") {
      this.#leading.reads.complete(message.id, message.index);
      return;
    }
    if (this.role !== "leader") return; // the sender retries
    if (message.type === "transfer") this.#leading.transfer(message.target);
    else if (message.type === "read") this.#leading.reads.request(message.id, message.from);
    else {
      try {
        this.#leading.propose(message.payloads);
      } catch (error) {
        // The forwarding node waits for the proposal to be applied, and times out as it does for a lost proposal.
        if (!(error instanceof InputError)) throw error;
      }
    }
  }

  // ---- as a follower

  /** Follows the sender of a leader's message: each term has only one leader. */
  #follow(leader: Id): boolean {
    const core = this.#core;
    assert(core.role !== "leader", "a term has one leader");
    if (core.role !== "follower") core.becomeFollower(core.term, leader);
    core.electionElapsed = 0;
    core.leader = leader;
    return true;
  }

  #onAppend({ from, term, prevIndex, prevTerm, entries, committed }: Append): void {
    const { log, config } = this.#core;
    const reply = { type: "append-reply", from: config.id, to: from, term } as const;
    if (prevIndex < log.committed) {
      // An outdated message: the entries that are committed here already match the leader's.
      this.#core.send({ ...reply, index: log.committed, accepted: true, hint: null });
    } else if (log.accept(prevIndex, prevTerm, entries)) {
      const index = prevIndex + entries.length;
      // Only up to where the two logs are known to agree.
      log.commitTo(Math.min(committed, index));
      this.#core.send({ ...reply, index, accepted: true, hint: null });
    } else {
      const hint = log.conflictHint(Math.min(prevIndex, log.lastIndex), prevTerm);
      this.#core.send({ ...reply, index: prevIndex, accepted: false, hint });
    }
  }

  #onHeartbeat({ from, term, committed, read }: Heartbeat): void {
    const { log, config } = this.#core;
    log.commitTo(committed);
    this.#core.send({ type: "heartbeat-reply", from: config.id, to: from, term, read });
  }

  #onSnapshot({ from, term, snapshot }: InstallSnapshot): void {
    const core = this.#core;
    const { log, config } = core;
    if (snapshot.index <= log.committed) {
      // This log already covers the snapshot.
    } else if (log.matches(snapshot.index, snapshot.term)) log.commitTo(snapshot.index);
    else {
      log.restore(snapshot);
      core.group = restored(snapshot.group, snapshot.index);
    }
    const index = log.committed;
    core.send({ type: "append-reply", from: config.id, to: from, term, index, accepted: true, hint: null });
  }

  // ---- outputs

  get hasReady(): boolean {
    const { log, hasMessages } = this.#core;
    if (this.#pendingReady) return false;
    return (
      hasMessages ||
      log.unstableSnapshot() !== null ||
      log.unstableEntries().length > 0 ||
      log.applicable(1).length > 0 ||
      this.#leading.reads.hasDone ||
      !isSame(this.#savedState, this.#core.hardState)
    );
  }

  /** Returns what to do now. Call `durable` before the next `ready`. Changes of the group among `committed` take effect here, so
   *  every member changes its group when it applies the entry. */
  ready(): Ready {
    assert(this.#pendingReady === null, "one batch at a time");
    const { log } = this.#core;
    const snapshot = log.unstableSnapshot();
    const entries = log.unstableEntries();
    const committed = log.applicable(APPLY_BYTES_MAX);
    const { now, afterDurable } = this.#core.takeMessages();
    const { hardState } = this.#core;
    const ready: Ready = {
      hardState: isSame(this.#savedState, hardState) ? null : hardState,
      snapshot,
      entries,
      messages: now,
      afterDurable,
      committed,
      reads: this.#leading.reads.takeDone(),
    };
    this.#pendingReady = ready;
    this.#apply(committed);
    return ready;
  }

  /** Called when hard state, snapshot and entries of the last Ready are on disk. */
  durable(): void {
    const ready = this.#pendingReady;
    assert(ready !== null, "a batch is in progress");
    this.#pendingReady = null;
    if (ready.hardState) this.#savedState = ready.hardState;
    if (ready.snapshot) this.#core.log.snapshotStabilised(ready.snapshot.index);
    const last = ready.entries.at(-1);
    if (last) this.#core.log.stabilised(last.index, last.term);
    for (const message of ready.afterDurable) if (message.to === this.id) this.step(message);
  }

  #apply(committed: readonly Entry[]): void {
    const core = this.#core;
    let hasChanged = false;
    for (const { index, payload } of committed) {
      core.log.applied = index;
      if (payload.kind !== "change") continue;
      core.change(payload.change);
      hasChanged = true;
    }
    if (core.role !== "leader") return;
    if (hasChanged) this.#leading.changed();
    if (core.role === "leader" && isJoint(core.configuration)) this.#leading.leaveJoint();
  }
}

function isSame(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.committed === b.committed;
}
