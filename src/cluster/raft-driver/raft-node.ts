import { InputError } from "../../core/kernel/assert.ts";
import { LostLogError, type Payload } from "../../core/raft/log.ts";
import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import { Raft } from "../../core/raft/raft.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RaftStore, WholeRaftLoad } from "../../storage/raft-store.ts";
import { ElectionMonitor } from "./election-monitor.ts";
import { LinearizableReads } from "./linearizable-reads.ts";
import { checkPlausible } from "./message-validation.ts";
import { checkForwarded, type Outcome, Proposals } from "./proposals.ts";
import { ReadyLoop } from "./ready-loop.ts";
import { RaftRefusal, refusalOf } from "./refusal.ts";
import { ReplicationMonitor } from "./replication-monitor.ts";
import { coreConfig, type RaftSettings } from "./settings.ts";
import type { StateMachine } from "./state-machine.ts";
import type { RaftStats } from "./stats.ts";
import type { FigureSources, GroupMeasurements } from "./status.ts";
import { Ticker } from "./ticker.ts";

// A running Raft node: it connects the pure core with its ticker, its storage and its state machine.

export interface RaftNodeOptions<Result> {
  readonly env: Env;
  readonly node: Id;
  readonly store: RaftStore;
  readonly machine: StateMachine<Result>;
  readonly settings: RaftSettings;
  readonly stats: RaftStats;
  readonly send: (message: Message) => void;
  readonly allow: (node: Id) => boolean;
  /** Whether a candidate whose log ends at this index may be elected, by what this node knows beside its log. Candidates try again. */
  readonly mayBeElected?: (lastIndex: number, isTransfer: boolean) => boolean;
  readonly onLeader: (leader: Id | null, term: number) => void;
  /** Called when the log turned out to have lost its end: end this run and give up the log. */
  readonly onLost: (lost: LostLogError) => void;
  readonly onFailure: (error: unknown) => void;
}

/** Runs the Raft core with one log, from its load to the end of its part in the group. Adds time, disk, proposals and reads. */
export class RaftNode<Result> implements FigureSources<Result> {
  readonly raft: Raft;
  readonly loop: ReadyLoop<Result>;
  readonly proposals: Proposals<Result>;
  readonly reads: LinearizableReads;
  readonly ticker: Ticker;
  readonly #o: RaftNodeOptions<Result>;
  readonly #elections: ElectionMonitor;
  readonly #replication: ReplicationMonitor;
  #hasEnded = false;

  /** Call `begin` afterwards. */
  constructor(options: RaftNodeOptions<Result>, { identity, saved, life }: WholeRaftLoad) {
    const { env, node, machine, settings, stats } = options;
    this.#o = options;
    const { snapshot } = saved;
    if (snapshot) machine.restore(snapshot.data, snapshot.index);
    const raft = new Raft(coreConfig(node, settings), saved, env.rng.fork());
    const { inFlightMax, electionTicks } = settings;
    const proposals = new Proposals<Result>(env, node, { instance: identity.instance, life }, inFlightMax, stats);
    // An emptied node counts its lives from one again, but with another log.
    const readsFrom = Number.parseInt(identity.instance.slice(0, 5), 16) + life;
    const reads = new LinearizableReads(env, readsFrom, inFlightMax, electionTicks, (id) =>
      this.#ask((core) => core.read(id)),
    );
    const onLeader = (leader: Id | null, term: number): void => this.#onLeader(leader, term);
    const send = (message: Message): void => (this.#isUnfitCandidate(message) ? undefined : options.send(message));
    this.#elections = new ElectionMonitor(env, raft, stats);
    this.#replication = new ReplicationMonitor(env.clock, raft, stats);
    const observe = (): void => this.#observe();
    this.loop = new ReadyLoop<Result>({ ...options, send, raft, proposals, reads, onLeader, observe }, saved);
    this.ticker = new Ticker(env, settings.tickMs, stats, () => {
      this.step((core) => core.tick());
      if (raft.leader !== null) this.#guarded(() => reads.askAgain(false));
    });
    this.raft = raft;
    this.proposals = proposals;
    this.reads = reads;
  }

  /** Starts to take part. A node that is the only voter becomes leader at once. */
  begin(): void {
    const { incoming, outgoing } = this.raft.configuration;
    const isAlone = incoming.size === 1 && outgoing.size === 0 && incoming.has(this.#o.node);
    this.step((core) => {
      if (isAlone) core.campaign();
    });
  }

  /** Stops sending, applying and answering. Running writes still finish (`loop.idle`). */
  end(): void {
    this.#hasEnded = true;
    this.ticker.stop();
    this.loop.stop();
    this.proposals.end();
    this.reads.end();
    this.#elections.end();
  }

  measurements(): GroupMeasurements {
    return {
      ...this.#replication.contacts(),
      logBytes: this.raft.logBytes(),
      recentElections: this.#elections.recent,
      electionMs: this.#electionMs,
    };
  }

  #observe(): void {
    this.#elections.observe();
    this.#replication.observe(this.loop.applied);
  }

  // ---- what is asked of it

  propose(
    bytes: Uint8Array,
    timeoutMs: number,
    payloadOf: (data: Uint8Array) => Exclude<Payload, { kind: "nothing" }>,
  ): Promise<Outcome<Result>> {
    const { proposalBytesMax } = this.#o.settings;
    if (bytes.length > proposalBytesMax)
      throw new RaftRefusal(
        "too-large",
        `a proposal of ${bytes.length} bytes: the limit is ${proposalBytesMax}; change less at once`,
        null,
      );
    return this.proposals.ask(bytes, timeoutMs, (data) => this.#ask((core) => core.propose([payloadOf(data)])));
  }

  transfer(to: Id): void {
    if (!this.raft.configuration.incoming.has(to))
      throw new RaftRefusal("not-a-voter", `${to} is no voter of this group`, null);
    if (this.raft.leader === null)
      throw refusalOf(new InputError("no-leader", "the group has no leader now: try again"), this.#electionMs);
    this.#ask((core) => core.transfer(to));
  }

  /** Throws InputError if this member doesn't accept the message. */
  receive(message: Message, from: Id): void {
    const { node, allow, settings, machine } = this.#o;
    if (message.from !== from)
      throw new InputError("bad-sender", `a Raft message from ${message.from} came from ${from}`);
    if (message.to !== node) throw new InputError("bad-receiver", `a Raft message for ${message.to} came to ${node}`);
    const { incoming, outgoing, learners } = this.raft.configuration;
    const isMember = [incoming, outgoing, learners].some((ids) => ids.has(from));
    if (!isMember && !allow(from)) throw new InputError("not-a-member", `${from} is no member of this group`);
    checkPlausible(message, this.raft);
    if (this.#isUnfitCandidate(message)) return;
    if (message.type === "propose")
      for (const payload of message.payloads)
        checkForwarded(payload, settings.proposalBytesMax, (data) => machine.check(data));
    this.#elections.received(message);
    this.step((core) => core.step(message));
    this.#replication.received(message);
    if (message.type === "propose") this.loop.sender.waits(from, this.raft.indexes.last);
  }

  /** A candidate that lacks a committed entry can win only with the vote of a node whose log went back to an older copy. It would then
   *  agree on something else in that entry's place. */
  #isUnfitCandidate(message: Message): boolean {
    return message.type === "vote" && this.#o.mayBeElected?.(message.lastIndex, message.transfer) === false;
  }

  #onLeader(leader: Id | null, term: number): void {
    this.#o.onLeader(leader, term);
    if (leader !== null && !this.#hasEnded) this.reads.askAgain(true);
  }

  get #electionMs(): number {
    const { tickMs, electionTicks } = this.#o.settings;
    return tickMs * electionTicks;
  }

  // ---- the core

  /** Calls the core and does everything that follows from it. Throws a refusal of the core as RaftRefusal. */
  #ask(act: (raft: Raft) => void): void {
    let refusal: RaftRefusal | null = null;
    this.step((core) => {
      try {
        act(core);
      } catch (error) {
        refusal = refusalOf(error, this.#electionMs);
      }
    });
    if (refusal) throw refusal;
  }

  step(act: (raft: Raft) => void): void {
    if (this.#hasEnded) return;
    this.#guarded(() => {
      act(this.raft);
      this.#observe();
      this.loop.run();
    });
  }

  /** A log that has lost its end ends this run. An impossible state ends the host, and with it the process. */
  #guarded(act: () => void): void {
    try {
      act();
    } catch (error) {
      if (error instanceof InputError) throw error;
      if (error instanceof LostLogError) this.#o.onLost(error);
      else this.#o.onFailure(error);
    }
  }
}
