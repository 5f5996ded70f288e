import { LostLogError, type Payload } from "../../core/raft/log.ts";
import type { Message } from "../../core/raft/messages.ts";
import type { Id } from "../../core/raft/quorum.ts";
import { Raft } from "../../core/raft/raft.ts";
import { InputError } from "../../kernel/assert.ts";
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
  readonly knownCommitted?: () => number;
  readonly holdsVotes?: () => boolean;
  readonly onLeader: (leader: Id | null, term: number) => void;
  /** Called when the log turns out to have lost its tail. The callee ends this run and abandons the log. */
  readonly onLost: (lost: LostLogError) => void;
  readonly onFailure: (error: unknown) => void;
}

/** Runs the Raft core on one log, from loading it until the member leaves the group. Adds timers, storage, proposals and reads. */
export class RaftNode<Result> implements FigureSources<Result> {
  readonly raft: Raft;
  readonly loop: ReadyLoop<Result>;
  readonly proposals: Proposals<Result>;
  readonly reads: LinearizableReads;
  readonly ticker: Ticker;
  readonly #options: RaftNodeOptions<Result>;
  readonly #elections: ElectionMonitor;
  readonly #replication: ReplicationMonitor;
  #hasEnded = false;

  /** Call `begin` afterwards. */
  constructor(options: RaftNodeOptions<Result>, { identity, saved, life }: WholeRaftLoad) {
    const { env, node, machine, settings, stats } = options;
    this.#options = options;
    const { snapshot } = saved;
    if (snapshot) machine.restore(snapshot.data, snapshot.index);
    const raft = new Raft(coreConfig(node, settings), saved, env.rng.fork());
    const { inFlightMax, electionTicks } = settings;
    const proposals = new Proposals<Result>(env, node, { instance: identity.instance, life }, inFlightMax, stats);
    // `life` restarts at 1 on a node that was wiped, but that node's log has another instance.
    const readsFrom = Number.parseInt(identity.instance.slice(0, 5), 16) + life;
    const reads = new LinearizableReads(env, readsFrom, inFlightMax, electionTicks, (id) =>
      this.#request((core) => core.read(id)),
    );
    const onLeader = (leader: Id | null, term: number): void => this.#onLeader(leader, term);
    const send = (message: Message): void => (this.#isHeldVote(message) ? undefined : options.send(message));
    this.#elections = new ElectionMonitor(env, raft, stats);
    this.#replication = new ReplicationMonitor(env.clock, raft, stats);
    const observe = (): void => this.#observe();
    this.loop = new ReadyLoop<Result>({ ...options, send, raft, proposals, reads, onLeader, observe }, saved);
    this.ticker = new Ticker(env, settings.tickMs, stats, () => {
      this.step((core) => core.tick());
      if (raft.leader !== null) this.#guarded(() => reads.retry(false));
    });
    this.raft = raft;
    this.proposals = proposals;
    this.reads = reads;
  }

  /** Starts participating. A node that is the only voter becomes leader immediately. */
  begin(): void {
    const { incoming, outgoing } = this.raft.configuration;
    const isAlone = incoming.size === 1 && outgoing.size === 0 && incoming.has(this.#options.node);
    this.step((core) => {
      if (isAlone) core.campaign();
    });
  }

  /** Stops sending, applying and responding. Pending writes still finish (`loop.idle`). */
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

  // ---- requests

  propose(
    bytes: Uint8Array,
    timeoutMs: number,
    payloadOf: (data: Uint8Array) => Exclude<Payload, { kind: "nothing" }>,
  ): Promise<Outcome<Result>> {
    const { proposalBytesMax } = this.#options.settings;
    if (bytes.length > proposalBytesMax)
      throw new RaftRefusal(
        "too-large",
        `a proposal of ${bytes.length} bytes: the limit is ${proposalBytesMax}; change less at once`,
        null,
      );
    return this.proposals.submit(bytes, timeoutMs, (data) => this.#request((core) => core.propose([payloadOf(data)])));
  }

  transfer(to: Id): void {
    if (!this.raft.configuration.incoming.has(to))
      throw new RaftRefusal("not-a-voter", `${to} is not a voter of this group`, null);
    if (this.raft.leader === null)
      throw refusalOf(new InputError("no-leader", "the group has no leader now: try again"), this.#electionMs);
    this.#request((core) => core.transfer(to));
  }

  /** Throws InputError if this member doesn't accept the message. */
  receive(message: Message, from: Id): void {
    const { node, allow, settings, machine } = this.#options;
    if (message.from !== from)
      throw new InputError("bad-sender", `a Raft message from ${message.from} came from ${from}`);
    if (message.to !== node) throw new InputError("bad-receiver", `a Raft message for ${message.to} came to ${node}`);
    const { incoming, outgoing, learners } = this.raft.configuration;
    const isMember = [incoming, outgoing, learners].some((ids) => ids.has(from));
    if (!isMember && !allow(from)) throw new InputError("not-a-member", `${from} is no member of this group`);
    checkPlausible(message, this.raft);
    if (this.#isHeldVote(message)) return;
    if (message.type === "propose")
      for (const payload of message.payloads)
        checkForwarded(payload, settings.proposalBytesMax, (data) => machine.check(data));
    this.#elections.received(message);
    this.step((core) => core.step(message));
    this.#replication.received(message);
    if (message.type === "propose") this.loop.sender.waits(from, this.raft.indexes.last);
  }

  /** The votes of a transfer aren't held: a live leader has chosen the candidate, and found its log complete. */
  #isHeldVote(message: Message): boolean {
    return message.type === "vote" && !message.transfer && this.#options.holdsVotes?.() === true;
  }

  #onLeader(leader: Id | null, term: number): void {
    this.#options.onLeader(leader, term);
    if (leader !== null && !this.#hasEnded) this.reads.retry(true);
  }

  get #electionMs(): number {
    const { tickMs, electionTicks } = this.#options.settings;
    return tickMs * electionTicks;
  }

  // ---- the core

  /** Calls the core and runs the ready loop. If the core refuses, throws RaftRefusal. */
  #request(act: (raft: Raft) => void): void {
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
      this.raft.setKnownCommitted(this.#options.knownCommitted?.() ?? 0);
      act(this.raft);
      this.#observe();
      this.loop.run();
    });
  }

  /** A log that has lost its tail ends this run. A broken invariant stops the host, and with it the process. */
  #guarded(act: () => void): void {
    try {
      act();
    } catch (error) {
      if (error instanceof InputError) throw error;
      if (error instanceof LostLogError) this.#options.onLost(error);
      else this.#options.onFailure(error);
    }
  }
}
