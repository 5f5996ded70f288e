import { InputError } from "../../core/kernel/assert.ts";
import { toHex } from "../../core/kernel/bytes.ts";
import type { Result } from "../../core/metadata/apply.ts";
import type { Member } from "../../core/metadata/schemas.ts";
import { type ControlState, LEVEL_KNOWN } from "../../core/metadata/state.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import type { RaftHost } from "../raft-driver/host.ts";
import { OutcomeUnknown, RaftRefusal } from "../raft-driver/refusal.ts";
import type { CommandRequest } from "./api.ts";
import { leaderAmong, type PeerTags } from "./gossip-tags.ts";
import { type FoundingPlan, foundingOf, foundingPlan } from "./init-cluster.ts";
import { RollbackCheck } from "./rollback-check.ts";
import { decodeFoundAnswer, type FoundAnswer } from "./rpc-messages.ts";

// This node's membership in the Raft group, with fencing against a log that was lost or rolled back.

export interface RaftMembershipOptions {
  /** The host may be called only after it was opened. */
  readonly host: () => Pick<RaftHost<Result>, "status" | "found" | "renew" | "reconsider" | "read">;
  readonly config: Config;
  readonly env: Env;
  readonly partitionBits: number;
  readonly state: () => ControlState | null;
  /** The state that the log leads to. It may be older than `state`. */
  readonly logged: () => ControlState | null;
  readonly neighbours: () => readonly PeerTags[];
  /** Addresses at which others reach this node; null while it opens its listeners. */
  readonly addresses: () => Member["addresses"] | null;
  readonly propose: (wish: CommandRequest, timeoutMs: number) => Promise<Result>;
  /** Rejects with LinkError or InputError. */
  readonly askToFound: (node: string, timeoutMs: number) => Promise<Uint8Array>;
  /** Fetches the state of another member. Resolves when it has answered, or failed to. */
  readonly learnFrom: (node: string) => Promise<unknown>;
  /** Saves the known state for the next start. Resolves to false if there was no room. */
  readonly keep: () => Promise<boolean>;
}

const INSTANCE_BYTES = 16;
const CLAIM_TIMEOUT_MS = 3_000;
/** Delay after a refusal: its reasons change slowly. */
const CLAIM_RETRY_MS = 5_000;
const ASK_TIMEOUT_MS = 1_000;
const READ_TIMEOUT_MS = 1_000;
/** How long a promise to let another node found holds. By then that node has founded the cluster, or died. */
const PROMISE_MS = 10_000;
const LACKS =
  "changes that were agreed are missing in the Raft log: an older copy of the data directory was put back. Nothing more is " +
  "agreed with it: stop the node whose `config` in `starling cluster status` is the highest, and run `starling recover` there";
const BEHIND =
  "its Raft log lacks changes that were agreed, so it waits for a leader that has them. If no voter has them any more, stop the " +
  "node whose `config` in `starling cluster status` is the highest, and run `starling recover` there";

type Host = ReturnType<RaftMembershipOptions["host"]>;

/** Decides which Raft log this node takes part with, if any. Each log has a random instance, and the cluster knows the instance of each
 *  member's log. A node that lost its log, went back to an older copy, or was left behind by a recovered cluster makes a new instance. The
 *  cluster has to agree on it first, and that removes the node from the voters. So no vote or acknowledgement counts that comes from a node
 *  which may have forgotten earlier ones (etcd also treats a member that lost its data as a new member). */
export class RaftMembership {
  readonly #o: RaftMembershipOptions;
  readonly #rollbackCheck: RollbackCheck;
  /** Instance of a new log, until the cluster has agreed on it. */
  #drawn: string | null = null;
  /** Instance of this node's log in the last agreed state that knew it, in this run. */
  #held: string | null = null;
  /** The agreed state at the time when the log was found to lack changes. A newer state can only come from a group that goes on. */
  #lackedOf: ControlState | null = null;
  #claimNotBeforeMs = 0;
  #promised: { readonly to: string; readonly untilMs: number } | null = null;
  /** What the node waits for; null if it has its place. */
  why: string | null = null;

  constructor(options: RaftMembershipOptions) {
    this.#o = options;
    this.#rollbackCheck = new RollbackCheck({ ...options, self: options.config.node.id });
  }

  get #host(): Host {
    return this.#o.host();
  }

  /** Takes one step towards the log that this node should have. Called regularly. */
  async look(): Promise<void> {
    const { state: doing, instance, leader } = this.#host.status();
    if (leader !== null) this.#rollbackCheck.end();
    if (doing === "failed" || doing === "stopped" || doing === "waiting") return;
    const state = this.#o.state();
    if (state === null) {
      if (doing === "empty") await this.#found();
      return;
    }
    if (doing === "running") await this.#compare(state);
    await this.#host.reconsider();
    const me = state.members.get(this.#self);
    if (!me) {
      this.why =
        `${this.#self} is no member of ${state.cluster.name}: stop it, or, with an empty data directory, let it in again ` +
        `with \`starling join ADDRESS --replace ${this.#self}\``;
      return;
    }
    if (this.#drawn !== null && me.instance === this.#drawn) await this.#renew(this.#drawn);
    else if (doing === "damaged" || instance === null || me.instance !== instance) {
      this.#drawn ??= toHex(this.#o.env.secretBytes(INSTANCE_BYTES));
      await this.#claim(this.#drawn, me);
    } else if (this.lacks !== null) this.why = this.lacks;
    else if (this.#waitsForLongerLog(me)) this.why = BEHIND;
    else {
      this.why = null;
      if (!isSame(me, this.#o.addresses() ?? me.addresses, this.#o.config.node.zone)) await this.#claim(instance, me);
    }
  }

  get #self(): string {
    return this.#o.config.node.id;
  }

  /** Why this node must not use its log, although the cluster knows that log; null if it may. */
  get lacks(): string | null {
    return this.#lackedOf !== null && this.#lackedOf === this.#o.state() ? LACKS : null;
  }

  /** Whether this node may vote for a candidate whose log ends at this index, or be that candidate.
   *  @param isTransfer a living leader has chosen the candidate, and found its log complete */
  mayBeElected(lastIndex: number, isTransfer: boolean): boolean {
    return (isTransfer || !this.#rollbackCheck.holdsVotes()) && lastIndex >= this.#knownCommitted;
  }

  /** The version of a state is the index of the entry that made it. 0 unless others have shown a newer state than the log leads to. */
  get #knownCommitted(): number {
    const state = this.#o.state();
    return state && isOlder(this.#o.logged(), state) ? state.version : 0;
  }

  /** True if nobody leads, and this voter's log is too short for a leader. If the logs of all voters are, none is ever elected. A short
   *  log alone means nothing: no leader sends entries to a former voter, or to a voter that it can't reach. */
  #waitsForLongerLog({ role }: Readonly<Member>): boolean {
    const { state, leader, indexes } = this.#host.status();
    const isLeaderless = leader === null && leaderAmong(this.#o.neighbours()) === null;
    return role === "voter" && state === "running" && isLeaderless && indexes.last < this.#knownCommitted;
  }

  /** Finds a log that went back to an older copy. If a majority did, the group would agree on other changes in place of the forgotten ones.
   *  Whatever others have shown was committed before this read, so after the read the log either has it or has lost it. */
  async #compare(shown: ControlState): Promise<void> {
    const isBehind = (): boolean => isOlder(this.#o.logged(), shown);
    if (!isBehind()) return;
    try {
      await this.#host.read(READ_TIMEOUT_MS);
    } catch (error) {
      if (error instanceof RaftRefusal) return; // nobody leads now: nothing is agreed either
      throw error;
    }
    if (!isBehind()) return;
    this.#lackedOf = shown;
    this.#o.env.log.error("seat.changes-lost", { version: shown.version, logged: this.#o.logged()?.version });
  }

  /** Whether a log may take part; otherwise the reason why not. */
  mayTakePart({ instance, isEmpty }: { readonly instance: string; readonly isEmpty: boolean }): true | string {
    const state = this.#o.state();
    if (state === null) return isEmpty ? "it has heard of no cluster yet" : true;
    if (this.lacks !== null) return this.lacks;
    const me = state.members.get(this.#self);
    // Who goes is needed until the group has let go of it: of two voters, one can't do that alone.
    if (!me) return this.#held === instance && !isEmpty ? true : `${this.#self} is no member of ${state.cluster.name}`;
    if (me.instance === instance) this.#held = instance;
    if (me.instance !== instance)
      return "its Raft log isn't the one that the cluster knows of it: a new one takes its place when that was agreed";
    // With entries it may still be needed to let it go.
    return me.role !== "none" || !isEmpty ? true : "it isn't needed in the Raft group: others tell it what was agreed";
  }

  // ---- a cluster that isn't there yet

  async #found(): Promise<void> {
    const { config, env, partitionBits } = this.#o;
    const plan = foundingPlan(config, this.#o.neighbours());
    if (plan.kind === "wait") {
      this.why = plan.why;
      return;
    }
    if (!(await this.#isLetFound(plan))) return;
    const instance = toHex(env.secretBytes(INSTANCE_BYTES));
    const atMs = Math.max(0, Math.floor(env.clock.wallMs()));
    const { cluster } = config;
    const data = foundingOf(
      { cluster, self: this.#self },
      plan.founders,
      { instance, partitionBits, atMs },
      env.sha256,
    );
    env.log.info("cluster.founded", { founders: plan.founders.map(({ id }) => id).join(" ") });
    await this.#host.found([this.#self], data, instance);
    this.why = null;
  }

  async #isLetFound({ others, needed }: Extract<FoundingPlan, { kind: "found" }>): Promise<boolean> {
    if (this.#isPromised(this.#self)) {
      this.why = `waiting for ${this.#promised?.to} to found the cluster, as it was promised`;
      return false;
    }
    const { clock } = this.#o.env;
    const untilMs = clock.monotonicMs() + PROMISE_MS / 2;
    // Nobody else is let meanwhile: of two that ask each other, one would go on and the other too.
    this.#promised = { to: this.#self, untilMs: clock.monotonicMs() + PROMISE_MS };
    const answers = await Promise.all(others.map((other) => this.#askToFound(other)));
    const agreeing = answers.filter((answer) => answer === "yes").length;
    if (answers.includes("state")) this.why = "there is a cluster: waiting to hear its state";
    else if (agreeing < needed || answers.includes("other"))
      this.why = `waiting for ${others.join(", ")}: ${agreeing} of ${needed} have said that they know of no cluster yet`;
    else if (clock.monotonicMs() >= untilMs) this.why = "this process stood still: what was promised to it may be over";
    else return this.#host.status().state === "empty" && this.#o.state() === null;
    return false;
  }

  async #askToFound(other: string): Promise<FoundAnswer | null> {
    try {
      return decodeFoundAnswer(await this.#o.askToFound(other, ASK_TIMEOUT_MS));
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return null; // it isn't there yet
      throw error;
    }
  }

  /** Answers a node that wants to found the cluster. */
  answerFound(caller: string): FoundAnswer {
    if (this.#o.state() !== null || this.#host.status().state !== "empty") return "state";
    if (this.#isPromised(caller)) return "other";
    this.#promised = { to: caller, untilMs: this.#o.env.clock.monotonicMs() + PROMISE_MS };
    return "yes";
  }

  #isPromised(butTo: string): boolean {
    const promise = this.#promised;
    return promise !== null && promise.to !== butTo && this.#o.env.clock.monotonicMs() < promise.untilMs;
  }

  // ---- the log of a member

  async #renew(instance: string): Promise<void> {
    // Kept first: without it a start would find a log that nobody knows of, and claim again.
    if (!(await this.#o.keep())) return;
    await this.#host.renew(instance);
    this.#drawn = null;
    this.why = null;
  }

  /** The addresses that this node can claim now. If two members swap addresses, each would wait for the other, so a member first gives up
   *  an address that another one still has. */
  #claimable(mine: Member["addresses"], before: Member["addresses"]): Member["addresses"] {
    const others = [...(this.#o.state()?.members.values() ?? [])].filter(({ id }) => id !== this.#self);
    const free = (use: keyof Member["addresses"]): string | null => {
      const isTaken = others.some(({ addresses }) => addresses[use] !== null && addresses[use] === mine[use]);
      return isTaken && before[use] !== null ? null : mine[use];
    };
    return { client: free("client"), gossip: free("gossip"), peer: free("peer") };
  }

  async #claim(instance: string, { weight, addresses: before }: Readonly<Member>): Promise<void> {
    const { env, propose } = this.#o;
    const mine = this.#o.addresses();
    if (mine === null || env.clock.monotonicMs() < this.#claimNotBeforeMs) return;
    const addresses = this.#claimable(mine, before);
    this.#claimNotBeforeMs = env.clock.monotonicMs() + CLAIM_RETRY_MS;
    const wish: CommandRequest = {
      kind: "update-member",
      member: this.#self,
      instance,
      addresses,
      protocol: { min: 1, max: LEVEL_KNOWN },
      weight,
      zone: this.#o.config.node.zone,
      by: this.#self,
      reason: null,
      ifVersion: null,
    };
    try {
      const result = await propose(wish, CLAIM_TIMEOUT_MS);
      this.why = result.ok ? null : result.message;
      if (result.ok) this.#claimNotBeforeMs = 0;
      else env.log.warn("seat.refused", { reason: result.message });
    } catch (error) {
      // An address that no member may have is refused before it is asked for: the data goes on without a seat (I10).
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
      this.why = `its part in the Raft group is not agreed yet: ${error.message}`;
      if (error instanceof RaftRefusal || error instanceof OutcomeUnknown) this.#claimNotBeforeMs = 0;
    }
  }
}

/** Compares only versions of one group: a recovered group has a new incarnation. */
function isOlder(logged: ControlState | null, shown: ControlState): boolean {
  return (
    logged !== null &&
    logged.founding === shown.founding &&
    logged.cluster.incarnation === shown.cluster.incarnation &&
    logged.version < shown.version
  );
}

function isSame({ addresses, protocol, zone }: Readonly<Member>, mine: Member["addresses"], myZone: string): boolean {
  return (
    zone === myZone &&
    addresses.client === mine.client &&
    addresses.gossip === mine.gossip &&
    addresses.peer === mine.peer &&
    protocol.max === LEVEL_KNOWN
  );
}
