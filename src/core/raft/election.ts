import { voteOf } from "./configuration.ts";
import type { Core } from "./core.ts";
import type { Vote, VoteReply } from "./messages.ts";
import type { Id, VoteResult } from "./quorum.ts";

// Leader election. The pre-vote keeps a member that was cut off from disturbing the group with higher terms.

/** Elects a leader by pre-votes and votes (Ongaro 2014, §3.4, §9.6). */
export class Election {
  readonly #core: Core;
  readonly #elected: () => void;
  #votes = new Map<Id, boolean>();

  constructor(core: Core, elected: () => void) {
    this.#core = core;
    this.#elected = elected;
  }

  /** Called when the election timeout passes without a message from a leader. */
  timeout(): void {
    const core = this.#core;
    if (core.role === "leader") return;
    if (this.#mayCampaign()) this.#campaign(true, false);
    // A campaign would have ended the trust in a silent leader, too.
    else if (core.isVoter && !this.isEligible(core.log.lastIndex)) core.leader = null;
  }

  /** Called when the leader hands over: this node asks for votes at once, without a pre-vote. */
  takeOver(): void {
    if (this.#mayCampaign()) this.#campaign(false, true);
  }

  /** Whether a node whose log ends at this index may be elected, be it this node or another one (I17). A log that ends before a
   *  committed entry is only a part of the group's history, and so is its configuration:
   *
   *      index    1 (snapshot)    6               14
   *      voters   a               a, b, c         b, c (a has lost its log, and gets a new one)
   *
   *  If the new log of `a` is interrupted after the snapshot, `a` needs no vote but its own. So counting votes isn't enough. */
  isEligible(lastIndex: number): boolean {
    return lastIndex >= this.#core.knownCommitted;
  }

  /** False while a committed change of the group isn't applied yet: it decides who may vote. */
  #mayCampaign(): boolean {
    const core = this.#core;
    if (core.role === "leader" || !core.isVoter || core.log.unstableSnapshot()) return false;
    if (!this.isEligible(core.log.lastIndex)) return false;
    const { applied, committed } = core.log;
    return !core.log.slice(applied + 1, committed + 1).some(({ payload }) => payload.kind === "change");
  }

  #campaign(pre: boolean, transfer: boolean): void {
    const core = this.#core;
    this.#votes = new Map();
    if (pre) core.becomePreCandidate();
    else core.becomeCandidate();
    const { id } = core.config;
    const term = pre ? core.term + 1 : core.term;
    const { lastIndex, lastTerm } = core.log;
    // This node's own vote is a reply like any other: it counts only after it is on disk.
    core.send({ type: "vote-reply", from: id, to: id, term, pre, granted: true, committed: core.log.committedAt });
    const { incoming, outgoing } = core.configuration;
    for (const to of [...new Set([...incoming, ...outgoing])].sort())
      if (to !== id) core.send({ type: "vote", from: id, to, term, pre, lastIndex, lastTerm, transfer });
  }

  /** @param vote of this node's term; the term of a pre-vote may be higher */
  onVote(vote: Vote): void {
    const core = this.#core;
    const { from, pre, lastIndex, lastTerm } = vote;
    const isFree = core.vote === null && core.leader === null;
    const mayVote = core.vote === from || isFree || (pre && vote.term > core.term);
    const granted = mayVote && core.log.isUpToDate(lastIndex, lastTerm);
    const term = granted ? vote.term : core.term;
    if (granted && !pre) {
      core.electionElapsed = 0;
      core.vote = from;
    }
    const { committedAt: committed } = core.log;
    core.send({ type: "vote-reply", from: core.config.id, to: from, term, pre, granted, committed });
  }

  /** Learns the commit index from a voter, because committed entries stay committed in any term. If these entries change the group, the
   *  candidate may have been removed, or may be asking the wrong voters. It then stops and applies the change first. */
  learn({ committed }: VoteReply): void {
    const core = this.#core;
    if (core.role === "leader") return;
    core.log.learnCommitted(committed);
    if (core.role !== "follower" && !this.#mayCampaign()) core.becomeFollower(core.term, null);
  }

  onReply({ from, term, pre, granted }: VoteReply): void {
    const core = this.#core;
    if (core.role !== (pre ? "pre-candidate" : "candidate")) return;
    // Ignore a reply to an earlier pre-vote.
    if (pre && granted && term !== core.term + 1) return;
    if (!this.#votes.has(from)) this.#votes.set(from, granted);
    const result: VoteResult = voteOf(core.configuration, this.#votes);
    if (result === "lost") core.becomeFollower(core.term, null);
    else if (result === "won" && pre) this.#campaign(false, false);
    else if (result === "won") this.#elected();
  }
}
