import type { Result } from "../../core/metadata/apply.ts";
import type { Member } from "../../core/metadata/schemas.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import { toHex } from "../../kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../kernel/features.ts";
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
  /** The newest feature level that this node supports; `LEVEL_KNOWN` by default. */
  readonly levelKnown?: number | undefined;
  readonly state: () => ControlState | null;
  /** The state that results from this node's log. It may be older than `state`. */
  readonly logged: () => ControlState | null;
  readonly neighbours: () => readonly PeerTags[];
  /** Addresses at which others reach this node; null while it opens its listeners. */
  readonly addresses: () => Member["addresses"] | null;
  readonly propose: (proposal: CommandRequest, timeoutMs: number) => Promise<Result>;
  /** Rejects with LinkError or InputError. */
  readonly askToFound: (node: string, timeoutMs: number) => Promise<Uint8Array>;
  /** Fetches the state of another member. Resolves when the call has succeeded or failed. */
  readonly learnFrom: (node: string) => Promise<unknown>;
  /** Saves the known state for the next start. Resolves to false if the disk is full. */
  readonly keep: () => Promise<boolean>;
  /** True if this node has been in a cluster, and has lost its store. It then helps to bootstrap no other. */
  readonly hasLostStore: () => boolean;
}

const INSTANCE_BYTES = 16;
const CLAIM_TIMEOUT_MS = 3_000;
/** Delay after a refusal: its reasons change slowly. */
const CLAIM_RETRY_MS = 5_000;
const CALL_TIMEOUT_MS = 1_000;
const READ_TIMEOUT_MS = 1_000;
/** How long a promise to let another node bootstrap is valid. By then that node has bootstrapped the cluster, or died. */
const PROMISE_MS = 10_000;
const LOG_ROLLED_BACK =
  "committed changes are missing from the Raft log, because an older copy of the data directory was put back. Nothing more can be " +
  "committed with this log: stop the node whose `config` in `starling cluster status` is the highest, and run `starling recover` there";
const LOG_BEHIND =
  "its Raft log is missing committed changes, so it waits for a leader that has them. If no voter has them any more, stop the " +
  "node whose `config` in `starling cluster status` is the highest, and run `starling recover` there";
const ALL_LOST =
  "this node has lost its store and its Raft log, and waits for a member that has them. If no member does, put the files " +
  "back or restore a backup. To accept the loss and start an empty cluster, start each node once with --anew";

type Host = ReturnType<RaftMembershipOptions["host"]>;

/** Decides which Raft log this node takes part with, if any. Each log has a random instance, and the cluster records the instance of each
 *  member's log. A node that lost its log, was rolled back to an older copy, or was left out of a recovery creates a new instance. The
 *  cluster must commit that instance first, which removes the node from the voters. So a node that may have forgotten earlier votes or
 *  acknowledgements can't give new ones (etcd also treats a member that lost its data as a new member). */
export class RaftMembership {
  readonly #options: RaftMembershipOptions;
  readonly #rollbackCheck: RollbackCheck;
  /** Instance of a new log, until the cluster has committed it. */
  #newInstance: string | null = null;
  /** Instance of this node's log in the last committed state that recorded it, in this run. */
  #committedInstance: string | null = null;
  /** The committed state when the log was found to be missing changes. A newer state can only come from a group that still works. */
  #stateAtRollback: ControlState | null = null;
  #claimNotBeforeMs = 0;
  #promised: { readonly to: string; readonly untilMs: number } | null = null;
  /** What the node waits for; null once its membership is in order. */
  why: string | null = null;

  constructor(options: RaftMembershipOptions) {
    this.#options = options;
    this.#rollbackCheck = new RollbackCheck({ ...options, self: options.config.node.id });
  }

  get #host(): Host {
    return this.#options.host();
  }

  /** Takes one step towards the log that this node should have. Called regularly. */
  async tick(): Promise<void> {
    const { state: hostState, instance, leader } = this.#host.status();
    if (leader !== null) this.#rollbackCheck.end();
    if (hostState === "failed" || hostState === "stopped" || hostState === "waiting") return;
    const state = this.#options.state();
    if (state === null) {
      if (hostState === "empty") await this.#bootstrap();
      return;
    }
    if (hostState === "running") await this.#detectRollback(state);
    await this.#host.reconsider();
    const me = state.members.get(this.#self);
    if (!me) {
      this.why =
        `${this.#self} is no member of ${state.cluster.name}: stop it, or, with an empty data directory, let it in again ` +
        `with \`starling join ADDRESS --replace ${this.#self}\``;
      return;
    }
    if (this.#newInstance !== null && me.instance === this.#newInstance) await this.#renew(this.#newInstance);
    else if (hostState === "damaged" || instance === null || me.instance !== instance) {
      this.#newInstance ??= toHex(this.#options.env.secretBytes(INSTANCE_BYTES));
      await this.#claim(this.#newInstance, me);
    } else if (this.whyLogUnusable !== null) this.why = this.whyLogUnusable;
    else if (this.#waitsForLongerLog(me)) this.why = LOG_BEHIND;
    else {
      this.why = null;
      if (!isSame(me, this.#options.addresses() ?? me.addresses, this.#options.config.node.zone, this.#levelKnown))
        await this.#claim(instance, me);
    }
  }

  get #levelKnown(): number {
    return this.#options.levelKnown ?? LEVEL_KNOWN;
  }

  get #self(): string {
    return this.#options.config.node.id;
  }

  /** Why this node must not use its log, although the cluster knows that log; null if it may. */
  get whyLogUnusable(): string | null {
    return this.#stateAtRollback !== null && this.#stateAtRollback === this.#options.state() ? LOG_ROLLED_BACK : null;
  }

  holdsVotes(): boolean {
    return this.#rollbackCheck.holdsVotes();
  }

  /** The index that this node's log must reach to be whole (I17): a state's version is the index of the entry that produced it. 0 unless
   *  other nodes have sent a state that is newer than the log. It survives a restart, because a new log is created only after the state
   *  that records its instance was saved (`#renew`). */
  get knownCommitted(): number {
    const [state, logged] = [this.#options.state(), this.#options.logged()];
    return state && (logged === null || isOlder(logged, state)) ? state.version : 0;
  }

  /** True while a new log hasn't reached the entry that records it. Its configuration is then a past one. */
  get isReplaying(): boolean {
    const instanceIn = (state: ControlState | null): string | null => state?.members.get(this.#self)?.instance ?? null;
    return this.knownCommitted > 0 && instanceIn(this.#options.logged()) !== instanceIn(this.#options.state());
  }

  /** True if there is no leader, and this voter's log is too short for it to be elected. If that is true of all voters, no leader is ever
   *  elected. A short log alone means nothing: no leader sends entries to a former voter, or to a voter that it can't reach. */
  #waitsForLongerLog({ role }: Readonly<Member>): boolean {
    const { state, leader, indexes } = this.#host.status();
    const isLeaderless = leader === null && leaderAmong(this.#options.neighbours()) === null;
    return role === "voter" && state === "running" && isLeaderless && indexes.last < this.knownCommitted;
  }

  /** Detects a log that was rolled back. If a majority was rolled back, the group would commit other changes in place of the lost ones.
   *  Any state received from other nodes was committed before this read, so after the read the log either has it or has lost it. */
  async #detectRollback(received: ControlState): Promise<void> {
    const isBehind = (): boolean => isOlder(this.#options.logged(), received);
    if (!isBehind()) return;
    try {
      await this.#host.read(READ_TIMEOUT_MS);
    } catch (error) {
      if (error instanceof RaftRefusal) return; // there is no leader now, so nothing is committed either
      throw error;
    }
    if (!isBehind()) return;
    this.#stateAtRollback = received;
    this.#options.env.log.error("seat.changes-lost", {
      version: received.version,
      logged: this.#options.logged()?.version,
    });
  }

  /** Whether a log may take part; otherwise the reason why not. */
  mayTakePart({ instance, isEmpty }: { readonly instance: string; readonly isEmpty: boolean }): true | string {
    const state = this.#options.state();
    if (state === null) return isEmpty ? "it knows of no cluster yet" : true;
    if (this.whyLogUnusable !== null) return this.whyLogUnusable;
    const me = state.members.get(this.#self);
    // A leaving node is needed until the group has removed it: of two voters, one can't remove the other alone.
    if (!me)
      return this.#committedInstance === instance && !isEmpty
        ? true
        : `${this.#self} is no member of ${state.cluster.name}`;
    if (me.instance === instance) this.#committedInstance = instance;
    if (me.instance !== instance)
      return "its Raft log isn't the one that the cluster has on record: a new log replaces it once that change is committed";
    // A node whose log has entries may still be needed to commit its own removal.
    return me.role !== "none" || !isEmpty
      ? true
      : "it isn't needed in the Raft group: other nodes send it the committed state";
  }

  // ---- bootstrap

  async #bootstrap(): Promise<void> {
    const { config, env, partitionBits } = this.#options;
    if (this.#options.hasLostStore()) {
      this.why = ALL_LOST;
      return;
    }
    const plan = foundingPlan(config, this.#options.neighbours());
    if (plan.kind === "wait") {
      this.why = plan.why;
      return;
    }
    if (!(await this.#mayBootstrap(plan))) return;
    const instance = toHex(env.secretBytes(INSTANCE_BYTES));
    const atMs = Math.max(0, Math.floor(env.clock.wallMs()));
    const { cluster } = config;
    const data = foundingOf(
      { cluster, self: this.#self },
      plan.founders,
      { instance, partitionBits, atMs, levelKnown: this.#levelKnown },
      env.sha256,
    );
    env.log.info("cluster.founded", { founders: plan.founders.map(({ id }) => id).join(" ") });
    await this.#host.found([this.#self], data, instance);
    this.why = null;
  }

  async #mayBootstrap({ others, needed }: Extract<FoundingPlan, { kind: "found" }>): Promise<boolean> {
    if (this.#isPromised(this.#self)) {
      this.why = `waiting for ${this.#promised?.to} to bootstrap the cluster, as this node has agreed`;
      return false;
    }
    const { clock } = this.#options.env;
    const untilMs = clock.monotonicMs() + PROMISE_MS / 2;
    // Allow no other node meanwhile: otherwise two nodes that call each other could both bootstrap.
    this.#promised = { to: this.#self, untilMs: clock.monotonicMs() + PROMISE_MS };
    const responses = await Promise.all(others.map((other) => this.#requestBootstrapPermission(other)));
    const agreeing = responses.filter((response) => response === "yes").length;
    if (responses.includes("state")) this.why = "there is a cluster: waiting to receive its state";
    else if (agreeing < needed || responses.includes("other"))
      this.why = `waiting for ${others.join(", ")}: ${agreeing} of ${needed} have said that they know of no cluster yet`;
    else if (clock.monotonicMs() >= untilMs)
      this.why = "this process was paused, so its permission to bootstrap may have expired";
    else return this.#host.status().state === "empty" && this.#options.state() === null;
    return false;
  }

  async #requestBootstrapPermission(other: string): Promise<FoundAnswer | null> {
    try {
      return decodeFoundAnswer(await this.#options.askToFound(other, CALL_TIMEOUT_MS));
    } catch (error) {
      if (error instanceof LinkError || error instanceof InputError) return null; // the node isn't running yet
      throw error;
    }
  }

  /** Responds to a node that wants to bootstrap the cluster. */
  answerFound(caller: string): FoundAnswer {
    if (this.#options.state() !== null || this.#host.status().state !== "empty") return "state";
    if (this.#isPromised(caller) || this.#options.hasLostStore()) return "other";
    this.#promised = { to: caller, untilMs: this.#options.env.clock.monotonicMs() + PROMISE_MS };
    return "yes";
  }

  #isPromised(exceptTo: string): boolean {
    const promise = this.#promised;
    return promise !== null && promise.to !== exceptTo && this.#options.env.clock.monotonicMs() < promise.untilMs;
  }

  // ---- the log of a member

  async #renew(instance: string): Promise<void> {
    // Save the state first. Otherwise the next start would find a log with an unknown instance, and claim a new one again. Nor would
    // it know how far the log must get (`knownCommitted`).
    if (!(await this.#options.keep())) return;
    await this.#host.renew(instance);
    this.#newInstance = null;
    this.why = null;
  }

  /** The addresses that this node can claim now. If two members swap addresses, each would wait for the other, so a member first gives up
   *  an address that another one still has. */
  #claimable(ownAddresses: Member["addresses"], committed: Member["addresses"]): Member["addresses"] {
    const others = [...(this.#options.state()?.members.values() ?? [])].filter(({ id }) => id !== this.#self);
    const free = (use: keyof Member["addresses"]): string | null => {
      const isTaken = others.some(({ addresses }) => addresses[use] !== null && addresses[use] === ownAddresses[use]);
      return isTaken && committed[use] !== null ? null : ownAddresses[use];
    };
    return { client: free("client"), gossip: free("gossip"), peer: free("peer") };
  }

  async #claim(instance: string, { weight, addresses: committed }: Readonly<Member>): Promise<void> {
    const { env, propose } = this.#options;
    const ownAddresses = this.#options.addresses();
    if (ownAddresses === null || env.clock.monotonicMs() < this.#claimNotBeforeMs) return;
    const addresses = this.#claimable(ownAddresses, committed);
    this.#claimNotBeforeMs = env.clock.monotonicMs() + CLAIM_RETRY_MS;
    const proposal: CommandRequest = {
      kind: "update-member",
      member: this.#self,
      instance,
      addresses,
      protocol: { min: 1, max: this.#levelKnown },
      weight,
      zone: this.#options.config.node.zone,
      by: this.#self,
      reason: null,
      ifVersion: null,
    };
    try {
      const result = await propose(proposal, CLAIM_TIMEOUT_MS);
      this.why = result.ok ? null : result.message;
      if (result.ok) this.#claimNotBeforeMs = 0;
      else env.log.warn("seat.refused", { reason: result.message });
    } catch (error) {
      // An invalid address is refused before it is proposed. The node keeps serving data outside the Raft group (I10).
      if (!(error instanceof InputError || error instanceof OutcomeUnknown)) throw error;
      this.why = `its part in the Raft group is not committed yet: ${error.message}`;
      if (error instanceof RaftRefusal || error instanceof OutcomeUnknown) this.#claimNotBeforeMs = 0;
    }
  }
}

/** Compares only versions of one group: a recovered group has a new incarnation. */
function isOlder(logged: ControlState | null, received: ControlState): boolean {
  return (
    logged !== null &&
    logged.founding === received.founding &&
    logged.cluster.incarnation === received.cluster.incarnation &&
    logged.version < received.version
  );
}

function isSame(
  { addresses, protocol, zone }: Readonly<Member>,
  ownAddresses: Member["addresses"],
  myZone: string,
  levelKnown: number,
): boolean {
  return (
    zone === myZone &&
    addresses.client === ownAddresses.client &&
    addresses.gossip === ownAddresses.gossip &&
    addresses.peer === ownAddresses.peer &&
    protocol.max === levelKnown
  );
}
