import { assert, InputError, present } from "../../kernel/assert.ts";
import { changed, committedOf, type GroupChange, isJoint, voteOf } from "./configuration.ts";
import type { Core } from "./core.ts";
import { type Entry, fitting, type Payload, sizeOf } from "./log.ts";
import type { AppendReply, HeartbeatReply } from "./messages.ts";
import type { FollowerProgress } from "./progress.ts";
import type { Id } from "./quorum.ts";
import { ReadIndex } from "./read-index.ts";

// Log replication and leadership transfer: the leader's half of Raft.

const END_JOINT: GroupChange = { transition: "joint-explicit", changes: [] };

/** The work of a leader: it replicates its log, tracks each member's progress, sends heartbeats and transfers leadership. */
export class Leader {
  readonly #core: Core;
  readonly reads: ReadIndex;

  constructor(core: Core) {
    this.#core = core;
    this.reads = new ReadIndex(core, () => this.beat());
  }

  /** Appends an empty entry as the first one of the new term. Entries of earlier terms can be committed only together with an
   *  entry of the leader's own term (Ongaro 2014, §3.6.2, fig. 3.7). */
  begin(): void {
    this.#core.becomeLeader();
    this.reads.reset();
    this.#append([{ kind: "nothing" }]);
    this.sendAll();
  }

  // ---- proposals

  /** Throws InputError if the proposals can't be accepted; then nothing is appended. */
  propose(payloads: readonly Payload[]): void {
    const core = this.#core;
    if (core.transferee !== null)
      throw new InputError("leader-leaves", `leadership is being handed to ${core.transferee}: try again`);
    if (!core.group.progress.has(core.config.id))
      throw new InputError("not-a-member", "this leader was removed from the group: retry at another member");
    this.#checkUncommittedLimit(payloads);
    for (const payload of payloads) if (payload.kind === "change") this.#checkChange(payload.change, payloads);
    const first = core.log.lastIndex + 1;
    this.#append(payloads);
    const at = payloads.findIndex(({ kind }) => kind === "change");
    if (at >= 0) core.pendingChange = first + at;
    this.sendAll();
  }

  /** Limits the uncommitted entries. If there are none, one proposal is accepted whatever its size. */
  #checkUncommittedLimit(payloads: readonly Payload[]): void {
    const { log, config } = this.#core;
    const tail = log.slice(Math.max(log.committed + 1, log.firstIndex));
    const bytes = tail.reduce((sum, entry) => sum + sizeOf(entry), 0);
    const more = payloads.reduce((sum, payload) => sum + sizeOf({ term: 0, index: 0, payload }), 0);
    if (bytes > 0 && bytes + more > config.uncommittedBytesMax)
      throw new InputError(
        "too-much-uncommitted",
        "too many changes are waiting for a quorum: retry when a quorum is reachable",
      );
  }

  #checkChange(change: GroupChange, payloads: readonly Payload[]): void {
    const core = this.#core;
    if (payloads.filter(({ kind }) => kind === "change").length > 1 || core.pendingChange > core.log.applied)
      throw new InputError("change-under-way", "the group is being changed: one change at a time");
    const leaves = change.changes.length === 0;
    if (leaves !== isJoint(core.configuration))
      throw new InputError(
        "bad-group-change",
        leaves ? "the group is not in a joint configuration" : "the group is in a joint configuration: end that first",
      );
    // No other change is pending, so this change will be applied to the current group. Validate it now, so that the leader alone
    // rejects an invalid change. Otherwise it would fail at every member after it is committed.
    changed(core.group, change, core.log.lastIndex);
  }

  #append(payloads: readonly Payload[]): void {
    const { log, term, config } = this.#core;
    const first = log.lastIndex + 1;
    log.append(payloads.map((payload, i): Entry => ({ term, index: first + i, payload })));
    // The leader counts towards the quorum once the entries are on its own disk.
    const { id } = config;
    this.#core.send({ type: "append-reply", from: id, to: id, term, index: log.lastIndex, accepted: true, hint: null });
  }

  // ---- sending

  sendAll(): void {
    for (const id of this.#core.others()) this.send(id);
  }

  /** Sends the entries that the member is missing, up to the limit for messages in flight. */
  send(to: Id): void {
    const progress = this.#core.group.progress.get(to);
    if (progress) while (this.#sendOne(to, progress, false)) {}
  }

  /** Returns true if there may be more to send. */
  #sendOne(to: Id, progress: FollowerProgress, mayBeEmpty: boolean): boolean {
    const { log, term, config } = this.#core;
    if (progress.state === "snapshot" || (progress.state === "probe" && progress.isPaused)) return false;
    const limit = { messages: config.inflightMessagesMax, bytes: config.inflightBytesMax };
    const isFull = progress.state === "replicate" && progress.isFull(limit);
    if (isFull && !mayBeEmpty) return false;
    const prevIndex = progress.next - 1;
    const prevTerm = log.termAt(prevIndex);
    if (prevTerm === undefined || progress.next < log.firstIndex) return this.#sendSnapshot(to, progress);
    const rest = isFull || progress.next > log.lastIndex ? [] : log.slice(progress.next);
    const entries = fitting(rest, config.messageBytesMax);
    if (entries.length === 0 && !mayBeEmpty && progress.state === "replicate") return false;
    const { committed } = log;
    this.#core.send({ type: "append", from: config.id, to, term, prevIndex, prevTerm, entries, committed });
    const bytes = entries.reduce((sum, entry) => sum + sizeOf(entry), 0);
    progress.sent(prevIndex + entries.length, entries.length, bytes);
    return progress.state === "replicate" && entries.length > 0;
  }

  #sendSnapshot(to: Id, progress: FollowerProgress): false {
    const { log, term, config } = this.#core;
    // Don't waste a snapshot on a member that hasn't replied recently.
    if (!progress.recentlyActive) return false;
    const snapshot = present(log.snapshot, "a log that was cut has a snapshot");
    progress.becomeSnapshot(snapshot.index);
    this.#core.send({ type: "snapshot", from: config.id, to, term, snapshot });
    return false;
  }

  beat(): void {
    const { config, term, log, group } = this.#core;
    const read = this.reads.round;
    for (const to of this.#core.others()) {
      // Never above the member's match index: the member can't commit entries that it doesn't have.
      const committed = Math.min(group.progress.get(to)?.match ?? 0, log.committed);
      this.#core.send({ type: "heartbeat", from: config.id, to, term, committed, read });
    }
  }

  // ---- replies

  onAppendReply(reply: AppendReply): void {
    const progress = this.#core.group.progress.get(reply.from);
    if (!progress) return;
    progress.recentlyActive = true;
    if (reply.accepted) this.#onAccepted(reply, progress);
    else this.#onRefused(reply, progress);
  }

  /** Handles a refused append. The follower's hint is the last index up to which the logs can agree. This leader's own terms may
   *  show that they differ even earlier. */
  #onRefused({ from, index, hint }: AppendReply, progress: FollowerProgress): void {
    const { log } = this.#core;
    const at = hint ?? { index: index - 1, term: 0 };
    const lastCommonIndex = at.term > 0 ? log.conflictHint(Math.min(at.index, log.lastIndex), at.term).index : at.index;
    if (!progress.refused(index, lastCommonIndex)) return;
    if (progress.state === "replicate") progress.becomeProbe();
    this.send(from);
  }

  #onAccepted({ from, index }: AppendReply, progress: FollowerProgress): void {
    const core = this.#core;
    assert(index <= core.log.lastIndex, "no member acknowledges more entries than the leader sent");
    const hasAdvanced = progress.reached(index);
    if (!hasAdvanced && !(progress.state === "probe" && progress.match === index)) return;
    if (progress.state === "probe") progress.becomeReplicate();
    else if (progress.state === "snapshot" && progress.match + 1 >= core.log.firstIndex) {
      progress.becomeProbe();
      progress.becomeReplicate();
    }
    if (this.#commit()) this.#broadcastCommit();
    else if (from !== core.config.id) this.send(from);
    if (from === core.transferee && progress.match === core.log.lastIndex) this.#sendTimeoutNow(from);
  }

  /** Also sends to members that have all entries: they don't know yet that these are committed. */
  #broadcastCommit(): void {
    for (const id of this.#core.others()) {
      const progress = this.#core.group.progress.get(id);
      if (progress && this.#sendOne(id, progress, true)) this.send(id);
    }
  }

  /** Commits an entry by counting replicas only if it is of this leader's own term. Earlier entries are committed with it. */
  #commit(): boolean {
    const { log, term, configuration, group } = this.#core;
    const index = committedOf(configuration, (id) => group.progress.get(id)?.match);
    if (index <= log.committed || log.termAt(index) !== term) return false;
    log.commitTo(index);
    this.reads.committed();
    return true;
  }

  onHeartbeatReply({ from, read }: HeartbeatReply): void {
    const progress = this.#core.group.progress.get(from);
    if (!progress) return;
    progress.recentlyActive = true;
    progress.isPaused = false;
    // The last messages may have been lost, and then a full window would never drain. An empty append may exceed the window, and tests
    // whether they arrived. If the member refuses it, the refusal says where to continue.
    const mayBeBehind = progress.match < this.#core.log.lastIndex || progress.state === "probe";
    if (mayBeBehind && this.#sendOne(from, progress, true)) this.send(from);
    if (read > 0) this.reads.acknowledge(from, read);
  }

  /** The driver reports whether it delivered a snapshot. Sending continues from the last index that the member is known to have. */
  snapshotEnded(to: Id, arrived: boolean): void {
    const progress = this.#core.group.progress.get(to);
    if (progress?.state !== "snapshot") return;
    if (!arrived) progress.pendingSnapshot = 0;
    progress.becomeProbe();
    // The reply to the next heartbeat resumes sending.
    progress.isPaused = true;
  }

  // ---- time

  tick(): void {
    const core = this.#core;
    core.heartbeatElapsed += 1;
    core.electionElapsed += 1;
    core.transferElapsed += 1;
    // The target didn't catch up in time: abort the transfer and remain the leader (Ongaro 2014, §3.10).
    if (core.transferElapsed >= core.config.electionTicks) core.transferee = null;
    if (core.electionElapsed >= core.config.electionTicks) {
      core.electionElapsed = 0;
      if (!this.#hasQuorum()) {
        core.becomeFollower(core.term, null);
        this.reads.reset();
        return;
      }
    }
    if (core.heartbeatElapsed < core.config.heartbeatTicks) return;
    core.heartbeatElapsed = 0;
    this.beat();
  }

  /** True if a majority has replied since the last check. A leader without a quorum must step down (check-quorum). */
  #hasQuorum(): boolean {
    const { group, config, configuration } = this.#core;
    const active = new Map<Id, boolean>();
    for (const [id, progress] of group.progress) {
      active.set(id, progress.recentlyActive || id === config.id);
      progress.recentlyActive = false;
    }
    return voteOf(configuration, active) === "won";
  }

  // ---- membership changes and leadership transfer

  /** Called when a change of the group was applied here. */
  changed(): void {
    const core = this.#core;
    if (!core.isVoter && !isJoint(core.configuration)) {
      // The committed change removed this leader or made it a learner, so it steps down (Ongaro 2014, §4.2.2).
      core.becomeFollower(core.term, null);
      this.reads.reset();
      return;
    }
    // A smaller group may already have a quorum for more entries, and a new member needs the log.
    this.reads.recount();
    if (this.#commit()) this.#broadcastCommit();
    else this.sendAll();
    if (core.transferee !== null && !core.group.progress.has(core.transferee)) core.transferee = null;
  }

  /** Leaves a joint configuration with `autoLeave` as soon as that configuration is applied. */
  leaveJoint(): void {
    const core = this.#core;
    if (!core.configuration.autoLeave || core.pendingChange > core.log.applied) return;
    this.#append([{ kind: "change", change: END_JOINT, data: new Uint8Array(0) }]);
    core.pendingChange = core.log.lastIndex;
    this.sendAll();
  }

  transfer(target: Id): void {
    const core = this.#core;
    const progress = core.group.progress.get(target);
    if (!progress || progress.isLearner || target === core.config.id || core.transferee === target) return;
    core.transferee = target;
    core.transferElapsed = 0;
    if (progress.match === core.log.lastIndex) this.#sendTimeoutNow(target);
    else this.send(target);
  }

  #sendTimeoutNow(to: Id): void {
    const { config, term } = this.#core;
    this.#core.send({ type: "timeout-now", from: config.id, to, term });
  }
}
