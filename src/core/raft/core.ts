import { InputError, present } from "../../kernel/assert.ts";
import type { Rng } from "../../kernel/rng.ts";
import {
  type Configuration,
  changed,
  type Group,
  type GroupChange,
  isVoter,
  memberIds,
  NOBODY,
} from "./configuration.ts";
import { type Entry, Log, type SavedGroup, type Snapshot } from "./log.ts";
import type { Message } from "./messages.ts";
import { FollowerProgress } from "./progress.ts";
import type { Id } from "./quorum.ts";

// The persistent and volatile state of a Raft member, apart from raft.ts so that election, leader and reads can share it.

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** State that must be on disk before any message reveals it to other nodes. */
export interface HardState {
  readonly term: number;
  /** The candidate that this node voted for in this term. */
  readonly vote: Id | null;
  readonly committed: number;
}

/** The driver generates the ticks: about ten per election timeout. */
export interface RaftConfig {
  readonly id: Id;
  /** Shortest time that a follower waits for a leader; the longest is twice that. Longer: slower failover. Shorter: unnecessary
   *  elections. */
  readonly electionTicks: number;
  /** Interval of the leader's heartbeats, far below `electionTicks`. */
  readonly heartbeatTicks: number;
  /** Limit for the entries of one message. */
  readonly messageBytesMax: number;
  /** Limits for the messages, and their bytes, that are in flight to one follower. */
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  /** Limit for uncommitted entries. Further proposals are refused. */
  readonly uncommittedBytesMax: number;
}

/** The state that a node loads from its disk. */
export interface Saved {
  readonly hardState: HardState;
  readonly snapshot: Snapshot | null;
  readonly entries: readonly Entry[];
}

export const NOTHING_SAVED: Saved = {
  hardState: { term: 0, vote: null, committed: 0 },
  snapshot: null,
  entries: [],
};

/** The initial saved state of each voter that bootstraps a group. It is a snapshot, so later members receive the first configuration
 *  with it. (A log that began with an entry per voter would need no snapshot, but a node couldn't tell if it knew the whole group.) */
export function bootstrapState(voters: readonly Id[], data: Uint8Array): Saved {
  const group: SavedGroup = {
    incoming: [...voters].sort(),
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
  return {
    hardState: { term: 1, vote: null, committed: 1 },
    snapshot: { index: 1, term: 1, group, data },
    entries: [],
  };
}

/** The saved state of a node that continues alone after its group has lost its quorum. The index and term are higher than any that the
 *  node had.
 *  @param last end of the old log: later entries must never look older than anything that was read before */
export function soleVoterState(
  self: Id,
  last: { readonly index: number; readonly term: number },
  data: Uint8Array,
): Saved {
  const [index, term] = [last.index + 1, last.term + 1];
  const { snapshot } = bootstrapState([self], data);
  const { group } = present(snapshot, "a group is bootstrapped with a snapshot");
  return { hardState: { term, vote: null, committed: index }, snapshot: { index, term, group, data }, entries: [] };
}

/** Spreads the elections of candidates whose link to the leader broke over this many ticks. At 100 ms per tick they ask for votes
 *  within 0.4 s, while nodes whose leader only falls silent wait 1 to 1.9 s. */
const DOUBT_TICKS = 4;

/** Messages that may be sent before anything is on disk, because they promise nothing. All others wait (Ongaro 2014, §10.2.1). */
const SENT_BEFORE_DURABLE: ReadonlySet<Message["type"]> = new Set<Message["type"]>([
  "append",
  "snapshot",
  "heartbeat",
  "timeout-now",
  "propose",
  "read",
  "read-reply",
  "transfer",
]);

/** The state that all parts of the Raft core share: term, log, group, role and outgoing messages. */
export class Core {
  readonly config: RaftConfig;
  readonly log: Log;
  readonly #rng: Rng;
  term: number;
  vote: Id | null;
  role: Role = "follower";
  leader: Id | null = null;
  group: Group;
  /** Ticks since this node last heard from the leader. On the leader: ticks since it last counted its quorum. */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  electionTimeout = 0;
  /** The target of a leadership transfer, and the ticks since the transfer began. The count is separate, because a leader must still
   *  check its quorum while transfers are requested repeatedly. */
  transferee: Id | null = null;
  transferElapsed = 0;
  /** Index of the last change of the group, which may not be applied yet. Only one change at a time is allowed. */
  pendingChange = 0;
  /** An index that is committed, by what the driver knows outside this log. See `Election.isEligible`. */
  knownCommitted = 0;
  #now: Message[] = [];
  #afterDurable: Message[] = [];

  constructor(config: RaftConfig, saved: Saved, rng: Rng) {
    const { hardState, snapshot, entries } = saved;
    this.config = config;
    this.#rng = rng;
    this.term = hardState.term;
    this.vote = hardState.vote;
    // Entries are applied again from the snapshot on, because the group's configuration is part of the applied state.
    this.log = new Log(snapshot, entries, hardState.committed, snapshot?.index ?? 0);
    this.group = restored(snapshot?.group ?? null, this.log.lastIndex);
    this.resetTimeout();
  }

  get configuration(): Configuration {
    return this.group.configuration;
  }

  get isVoter(): boolean {
    return isVoter(this.configuration, this.config.id);
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, committed: this.log.committed };
  }

  send(message: Message): void {
    const isPreVote = message.type === "vote" && message.pre;
    const maySendNow = message.to !== this.config.id && (SENT_BEFORE_DURABLE.has(message.type) || isPreVote);
    (maySendNow ? this.#now : this.#afterDurable).push(message);
  }

  takeMessages(): { now: Message[]; afterDurable: Message[] } {
    const taken = { now: this.#now, afterDurable: this.#afterDurable };
    this.#now = [];
    this.#afterDurable = [];
    return taken;
  }

  get hasMessages(): boolean {
    return this.#now.length + this.#afterDurable.length > 0;
  }

  others(): Id[] {
    return [...this.group.progress.keys()].filter((id) => id !== this.config.id).sort();
  }

  becomeFollower(term: number, leader: Id | null): void {
    this.#enter("follower", term);
    this.leader = leader;
  }

  /** Changes the role and resets the timers. A new term also resets the vote. */
  #enter(role: Role, term: number): void {
    if (term !== this.term) {
      this.vote = null;
      // Drop the last term's replies that still wait for the disk. Their entries may have been replaced, and this term needs none of them.
      this.#afterDurable = [];
    }
    this.term = term;
    this.role = role;
    this.leader = null;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    this.transferee = null;
    this.resetTimeout();
  }

  /** A pre-candidate stays in its term and keeps its vote. */
  becomePreCandidate(): void {
    this.role = "pre-candidate";
    this.leader = null;
    this.electionElapsed = 0;
    this.resetTimeout();
  }

  becomeCandidate(): void {
    this.#enter("candidate", this.term + 1);
    this.vote = this.config.id;
  }

  becomeLeader(): void {
    this.#enter("leader", this.term);
    this.leader = this.config.id;
    const { lastIndex } = this.log;
    const fresh = new Map<Id, FollowerProgress>();
    for (const [id, { isLearner }] of this.group.progress) {
      const progress = new FollowerProgress(lastIndex + 1, isLearner);
      progress.recentlyActive = id === this.config.id;
      fresh.set(id, progress);
    }
    this.group = { ...this.group, progress: fresh };
    // The unapplied entries may contain a membership change, so allow no other change until they are applied.
    this.pendingChange = lastIndex;
  }

  resetTimeout(): void {
    this.electionTimeout = this.config.electionTicks + this.#rng.below(this.config.electionTicks);
  }

  /** Called when the leader may be gone. This node forgets the leader, so that it can vote for others, and soon becomes a
   *  candidate itself. The delay is random so that not all nodes do so at once, and long enough for a message from a leader that
   *  is still alive. */
  doubtLeader(): void {
    this.leader = null;
    const soon = this.electionTimeout - 1 - this.#rng.below(DOUBT_TICKS);
    this.electionElapsed = Math.max(this.electionElapsed, soon);
  }

  /** Throws InputError if the group can't be changed like this now. */
  change(change: GroupChange): void {
    this.group = changed(this.group, change, this.log.lastIndex);
  }
}

/** Restores a group that was saved. Nothing is known about the logs of its members yet. */
export function restored(saved: SavedGroup | null, lastIndex: number): Group {
  if (!saved) return { configuration: NOBODY, progress: new Map() };
  const configuration: Configuration = {
    incoming: new Set(saved.incoming),
    outgoing: new Set(saved.outgoing),
    learners: new Set(saved.learners),
    learnersNext: new Set(saved.learnersNext),
    autoLeave: saved.autoLeave,
  };
  if (configuration.incoming.size === 0) throw new InputError("bad-snapshot", "a group has at least one voter");
  const ids = memberIds(configuration);
  const progress = new Map(ids.map((id) => [id, new FollowerProgress(lastIndex + 1, configuration.learners.has(id))]));
  return { configuration, progress };
}

/** Saves both halves of a joint group. If a snapshot dropped the outgoing half, one majority would decide where two must. */
export function savedGroup({ configuration }: Group): SavedGroup {
  const { incoming, outgoing, learners, learnersNext, autoLeave } = configuration;
  const sorted = (ids: ReadonlySet<Id>): Id[] => [...ids].sort();
  return {
    incoming: sorted(incoming),
    outgoing: sorted(outgoing),
    learners: sorted(learners),
    learnersNext: sorted(learnersNext),
    autoLeave,
  };
}
