import type { Result } from "../../core/metadata/apply.ts";
import { encodeCommand } from "../../core/metadata/codec.ts";
import { type Command, commandSchema, levelNeeded } from "../../core/metadata/commands.ts";
import type { SyncedAmong } from "../../core/metadata/quorum-overlap.ts";
import { type Departure, type Obstacle, obstaclesTo } from "../../core/metadata/removal-checks.ts";
import type { Removed } from "../../core/metadata/schemas.ts";
import { type ControlState, nodeIn } from "../../core/metadata/state.ts";
import { ControlMachine } from "../../core/metadata/state-machine.ts";
import type { WatchFeed } from "../../core/metadata/watch-feed.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { EMPTY_BYTES, toHex } from "../../kernel/bytes.ts";
import { isBelowBaseLevel } from "../../kernel/features.ts";
import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Hello } from "../../runtime/transport/frames.ts";
import { whyFenced } from "../followers/fence.ts";
import { RaftHost } from "../raft-driver/host.ts";
import { type RaftLinkStatus, RaftLinks } from "../raft-driver/links.ts";
import type { Snapshotted } from "../raft-driver/ready-loop.ts";
import { RaftRefusal } from "../raft-driver/refusal.ts";
import { RAFT_SETTINGS } from "../raft-driver/settings.ts";
import type { RaftStatus } from "../raft-driver/status.ts";
import { ActorRetirementProposer } from "./actor-retirement.ts";
import type { CommandRequest, PlaneApi, PlaneMeasurements } from "./api.ts";
import { AutopilotRunner } from "./autopilot-runner.ts";
import { raiseToBaseLevel, whyClosed } from "./base-level.ts";
import { ConfigDrift } from "./config-drift.ts";
import { leaderAmong, type StateTag, tagOf, tagsOf } from "./gossip-tags.ts";
import { GroupCompleteness } from "./group-completeness.ts";
import { MemberLifecycle } from "./member-lifecycle.ts";
import type { PlaneOptions } from "./options.ts";
import { Ownership, peerAddressIn } from "./ownership.ts";
import { RaftMembership } from "./raft-membership.ts";
import { retryProposal } from "./retry.ts";
import { ControlRpcClient } from "./rpc-client.ts";
import { ControlRpcServer } from "./rpc-server.ts";
import { StateCache } from "./state-cache.ts";
import { StateMachineAdapter } from "./state-machine-adapter.ts";
import { StatePublisher } from "./state-publisher.ts";
import { WaitLog } from "./wait-log.ts";

// The composition root of the control plane, which replicates the cluster's metadata with Raft.

/** A leaving node still sends its last writes. This is longer than it needs for them. */
const HAND_OVER_MS = 60_000;

/** The traffic between nodes whose replicas are closed. */
const NEEDS_NO_DATA: readonly Hello["traffic"][] = ["control", "security"];

/** How often the node checks what to do about its Raft membership. */
const TICK_MS = 1_000;
/** A shorter interval while a node waits for something soon after its start, usually for nodes that start together with it. */
const EARLY_TICK_MS = 200;
const EARLY_MS = 15_000;
/** Time limit for the autopilot's own proposals. Its next tick comes a second later anyway. */
const AUTOPILOT_TIMEOUT_MS = 5_000;

/** A node's part of the control plane: its membership in the Raft group, the latest committed state, and the local effects of that
 *  state. No read or write of data depends on it (I10). */
export class ControlPlane implements PlaneApi {
  readonly #options: PlaneOptions;
  readonly #machine: ControlMachine;
  readonly #configDrift: ConfigDrift;
  readonly #stateCache: StateCache;
  readonly #autopilot: AutopilotRunner;
  readonly #lifecycle: MemberLifecycle;
  readonly #membership: RaftMembership;
  readonly #rpcClient: ControlRpcClient;
  readonly #rpcServer: ControlRpcServer;
  readonly #waitLog: WaitLog;
  readonly #completeness: GroupCompleteness;
  readonly #ownership: Ownership;
  readonly #statePublisher: StatePublisher;
  readonly #retirementProposer: ActorRetirementProposer;
  #host: RaftHost<Result> | null = null;
  #links: RaftLinks | null = null;
  readonly #ticker: PeriodicTask;
  readonly #openedMs: number;
  #joins = 0;
  #isStopped = false;
  /** What a holder has last reported about a shard, for automatic removals. Set once the shards are open. */
  syncedAmong: (node: string, shard: number) => SyncedAmong = () => null;

  /** Rejects with InputError if the data directory belongs to another node, or if the settings contradict the committed state. */
  static async open(options: PlaneOptions): Promise<ControlPlane> {
    const plane = new ControlPlane(options);
    await plane.#open();
    return plane;
  }

  private constructor(options: PlaneOptions) {
    const { env, localState, config, replica, onGone } = options;
    this.#options = options;
    this.#openedMs = env.clock.monotonicMs();
    this.#ticker = new PeriodicTask(env, () => this.#tick());
    this.#machine = new ControlMachine(env.sha256, options.levelKnown);
    this.#configDrift = new ConfigDrift({
      config,
      sha256: env.sha256,
      onFailure: options.onFailure,
      state: () => this.#machine.state,
      refresh: (timeoutMs) => this.#refresh(timeoutMs),
    });
    this.#stateCache = new StateCache(localState, env);
    this.#ownership = new Ownership(options, () => this.#configDrift.why);
    this.#statePublisher = new StatePublisher({
      owners: options.owners,
      ownership: this.#ownership,
      stateCache: this.#stateCache,
      encode: () => this.state && this.#machine.encodeTransfer(0),
      onMembers: (before, state) => this.#membersChanged(before, state),
    });
    this.#waitLog = new WaitLog(env, "node.waiting");
    this.#completeness = new GroupCompleteness({
      self: config.node.id,
      env,
      state: () => this.state,
      status: () => this.status(),
      waitsFor: () => this.waitsFor,
    });
    this.#membership = this.#makeMembership();
    this.#rpcClient = this.#makeRpcClient();
    this.#rpcServer = this.#makeRpcServer();
    this.#autopilot = new AutopilotRunner(env, {
      status: () => this.#raft.status(),
      state: () => this.#machine.appliedState,
      hearsay: () => this.#rpcClient.hearsay(),
      syncedAmong: (node, shard) => this.syncedAmong(node, shard),
      propose: (proposal) => this.propose(proposal, AUTOPILOT_TIMEOUT_MS),
      changeGroup: (change) => this.#raft.changeGroup(change, AUTOPILOT_TIMEOUT_MS),
      transfer: (to) => this.#raft.transfer(to),
    });
    this.#retirementProposer = new ActorRetirementProposer({
      ...options,
      state: () => this.state,
      isLeader: () => this.#raft.status().role === "leader",
      propose: (proposal, timeoutMs) => this.propose(proposal, timeoutMs),
    });
    this.#lifecycle = new MemberLifecycle({
      self: config.node.id,
      env,
      replica,
      hasCompleteSource: () => this.#ownership.hasCompleteSource,
      hasShards: options.hasShards,
      chunks: options.chunks,
      state: () => this.state,
      isSettled: () => this.#membership.why === null,
      isNeeded: () => this.#raft.status().leader !== null && this.#isInGroup(config.node.id),
      isLetGo: (timeoutMs) => this.#rpcClient.isLetGo(timeoutMs),
      propose: (proposal, timeoutMs) => this.propose(proposal, timeoutMs),
      onGone,
    });
  }

  async #open(): Promise<void> {
    const { config, env, settings } = this.#options;
    await this.#ownership.open();
    this.#stateCache.restore((bytes) => this.#machine.adopt(bytes));
    this.#configDrift.mustFit();
    const store = await env.disk.openRaftStore(config.node.dataDir);
    const machine = new StateMachineAdapter(
      this.#machine,
      () => this.#changed(),
      () => this.#statePublisher.notify(),
    );
    const host = await RaftHost.open<Result>({
      env,
      identity: { cluster: config.cluster.id, node: config.node.id },
      store,
      machine,
      settings: { ...RAFT_SETTINGS, ...settings },
      // A message is lost if the links aren't open yet, and Raft resends it.
      send: (message) => this.#links?.send(message),
      knownCommitted: () => this.#membership.knownCommitted,
      holdsVotes: () => this.#membership.holdsVotes(),
      // A new node accepts messages from any node that has the salt. Once it has a state, it accepts only committed members.
      allow: (node) => this.state === null || this.state.members.has(node),
      mayTakePart: (log) => this.#membership.mayTakePart(log),
      onFailure: (reason) => (machine.isTooOld ? undefined : this.#options.onFailure(reason)),
    });
    this.#host = host;
    this.#links = this.#openLinks(host);
    host.onLeader(() => this.#statePublisher.notify());
    this.#changed();
    this.#autopilot.start();
    this.#ticker.within(0);
  }

  #makeMembership(): RaftMembership {
    const { config, env, partitionBits, neighbours, addresses } = this.#options;
    return new RaftMembership({
      config,
      env,
      partitionBits,
      levelKnown: this.#options.levelKnown,
      neighbours,
      addresses,
      host: () => this.#raft,
      state: () => this.state,
      logged: () => this.#machine.appliedState,
      propose: (proposal, timeoutMs) => this.propose(proposal, timeoutMs),
      askToFound: (node, timeoutMs) => this.#control.ask(node, "found", EMPTY_BYTES, timeoutMs),
      learnFrom: (node) => this.learnFrom(node),
      keep: () => this.#stateCache.save(),
      hasLostStore: () => this.#ownership.isLost,
    });
  }

  #makeRpcClient(): ControlRpcClient {
    const { env, neighbours } = this.#options;
    return new ControlRpcClient({
      env,
      self: this.#options.config.node.id,
      neighbours,
      state: () => this.state,
      tag: () => this.#tag(),
      adopt: (bytes) => {
        const isFirst = this.state === null;
        if (!this.#machine.adopt(bytes)) return;
        if (isFirst && this.state) this.#ownership.onFirstState(this.state);
        this.#changed();
      },
      ask: (node, op, body, timeoutMs) => this.#control.ask(node, op, body, timeoutMs),
      raftStatus: () => (this.#isRaftMember ? this.#raft.status() : null),
    });
  }

  #makeRpcServer(): ControlRpcServer {
    return new ControlRpcServer({
      state: () => this.state,
      encodeState: (seen) => this.#machine.encodeTransfer(seen),
      isRaftMember: () => this.#isRaftMember,
      propose: async (bytes, timeoutMs) => (await this.#raft.propose(bytes, timeoutMs)).result,
      read: (timeoutMs) => this.#raft.read(timeoutMs),
      mayFound: (caller) => this.#membership.answerFound(caller),
      isInGroup: (node) => this.#isInGroup(node),
    });
  }

  #openLinks(host: RaftHost<Result>): RaftLinks {
    const { env, peerListener, config } = this.#options;
    peerListener.whyRefused = (caller) =>
      (NEEDS_NO_DATA.includes(caller.traffic) ? null : whyClosed(this.state)) ??
      whyFenced(this.state, caller) ??
      (config.tls ? whyNoData(this.state, caller, env.clock.wallMs()) : null);
    return new RaftLinks({
      env,
      hello: peerListener.ownHello,
      heartbeatMs: peerListener.heartbeatMs,
      peerListener,
      epoch: () => this.#epoch,
      addressOf: (node) =>
        this.#options.gossipedAddress(node) ?? peerAddressIn(this.state, node, this.#options.config.cluster),
      receive: (from, bytes) => {
        host.receive(from, bytes);
        this.#autopilot.noteContact(from); // only after Raft accepted the message, so that nothing is stored about unknown senders
      },
      answer: (op, body, caller) => this.#rpcServer.answer(op, body, caller),
      broke: (node) => host.linkBroke(node),
      snapshotEnded: (to, arrived) => host.snapshotEnded(to, arrived),
    });
  }

  get #raft(): RaftHost<Result> {
    return present(this.#host, "a plane is handed out when it is open");
  }

  get #control(): RaftLinks {
    return present(this.#links, "a plane is handed out when it is open");
  }

  /** The group's incarnation. Nodes that were left out of a quorum recovery still send an older one. */
  get #epoch(): number {
    return this.state?.cluster.incarnation ?? 1;
  }

  /** Whether this node takes part in the Raft group. A node whose log is missing changes does, in order to report why nothing commits. */
  get #isRaftMember(): boolean {
    if (!this.#raft.isRunning) return this.#membership.whyLogUnusable !== null;
    const me = this.state?.members.get(this.#options.config.node.id);
    return me === undefined ? this.state === null : me.role !== "none";
  }

  /** Judged by this node's log. */
  #isInGroup(node: string): boolean {
    const { voters, outgoingVoters, learners } = this.#raft.status();
    return [voters, outgoingVoters, learners].some((ids) => ids.includes(node));
  }

  // ---- state and status

  get state(): ControlState | null {
    return this.#configDrift.why === null ? this.#machine.state : null;
  }

  get hash(): string | null {
    return this.#machine.hash();
  }

  get feed(): WatchFeed {
    return this.#machine.feed;
  }

  #tag(): StateTag | null {
    const { state, hash } = this;
    return state === null || hash === null ? null : tagOf(state, hash);
  }

  /** The tags that this node announces by gossip. */
  tags(): Map<string, string> {
    const { node, cluster } = this.#options.config;
    return tagsOf(this.#tag(), this.#raft.status(), node.id, cluster.start);
  }

  /** Outside the Raft group, or before the group's log has arrived, gossip says who leads and who votes. */
  status(): RaftStatus {
    const status = this.#raft.status();
    const hasGroup = status.voters.length > 0 && !this.#membership.isReplaying;
    if (status.state === "running" && this.#isRaftMember && hasGroup) return status;
    return { ...this.#rpcClient.statusOf(status), reason: this.#membership.why ?? status.reason };
  }

  gossipedLeader(): ReturnType<typeof leaderAmong> {
    return leaderAmong(this.#options.neighbours());
  }

  measurements(): PlaneMeasurements {
    const { seconds, group } = this.#raft.measurements();
    return { seconds, group: this.#isRaftMember ? group : null, links: this.#control.stats, joins: this.#joins };
  }

  readiness(): ReturnType<GroupCompleteness["check"]> {
    return this.#completeness.check();
  }

  links(): RaftLinkStatus[] {
    return this.#links?.status() ?? [];
  }

  get advice(): string | null {
    return this.#autopilot.advice;
  }

  get waitsFor(): string | null {
    return (
      this.#configDrift.why ??
      this.#membership.why ??
      whyClosed(this.state) ??
      this.#lifecycle.why ??
      this.#ownership.why
    );
  }

  acceptLoss(isDryRun: boolean): ReturnType<PlaneApi["acceptLoss"]> {
    return this.#ownership.acceptLoss(isDryRun);
  }

  onChange(listener: () => void): () => void {
    return this.#statePublisher.onChange(listener);
  }

  /** Calls `open` once the replicas may open, which is at once unless the cluster is below the base level. */
  whenOpen(open: () => void): void {
    if (!isBelowBaseLevel(this.state)) {
      open();
      return;
    }
    const stop = this.onChange(() => {
      if (this.#isStopped || isBelowBaseLevel(this.state)) return;
      stop();
      open();
    });
  }

  // ---- proposals and reads

  /** Resolves with the command's result once it was applied. Rejects with RaftRefusal if nothing has happened, with OutcomeUnknown if
   *  the command may or may not have been applied, and with InputError if the command is invalid. */
  async propose(proposal: CommandRequest, timeoutMs: number): Promise<Result> {
    const { env } = this.#options;
    const command = commandOf(proposal, this.state?.version ?? 0, env);
    const bytes = encodeCommand(command);
    // A member of the previous release stops at a log entry of a level that it doesn't know, even if the others refuse it.
    if (this.state && command.level > this.state.featureLevel) {
      await this.#refresh(timeoutMs);
      const result = this.#machine.preview(command);
      if (!result.ok) return result;
    }
    return retryProposal(
      env,
      timeoutMs,
      (ms) => this.#proposeOnce(bytes, ms),
      () => this.#isStopped,
    );
  }

  async #proposeOnce(bytes: Uint8Array, timeoutMs: number): Promise<Result> {
    if (this.#rpcClient.isNeeded) return this.#rpcClient.propose(bytes, timeoutMs);
    return (await this.#raft.propose(bytes, timeoutMs)).result;
  }

  /** Resolves with a state that is at least as new as any that a node had acknowledged before this call. Rejects with RaftRefusal. */
  async read(timeoutMs: number): Promise<ControlState> {
    await this.#refresh(timeoutMs);
    const { why } = this.#configDrift;
    if (why !== null) throw new RaftRefusal("raft-not-running", why, null);
    return present(this.state, "a group that answers has been founded");
  }

  async #refresh(timeoutMs: number): Promise<void> {
    if (this.#rpcClient.isNeeded) await this.#rpcClient.read(timeoutMs);
    else await this.#raft.read(timeoutMs);
  }

  /** Fetches the state of a node that may have a newer one. Resolves with false if the node didn't respond. */
  learnFrom(node: string): Promise<boolean> {
    return this.#rpcClient.learnFrom(node);
  }

  /** Resolves with true once the current state is on disk for the next start, and with false if the disk is full. */
  readonly keep = (): Promise<boolean> => this.#stateCache.save();

  preview(proposal: CommandRequest): Result {
    return this.#machine.preview(commandOf(proposal, this.state?.version ?? 0, this.#options.env));
  }

  obstacles(going: Departure, id: string): readonly Obstacle[] {
    return this.state ? obstaclesTo(going, this.state, id, this.#autopilot.evidence()) : [];
  }

  lastSeenAtMs(id: string): number | null {
    return this.#rpcClient.lastSeenAtMs(id);
  }

  snapshot(): Promise<Snapshotted> {
    return this.#raft.snapshot();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#ticker.stop();
    this.#autopilot.stop();
    this.#links?.stop();
    await this.#host?.stop();
    await this.#stateCache.stop();
  }

  // ---- reactions to a new state

  #changed(): void {
    this.#statePublisher.follow(this.state);
    // Fence off outdated followers before this node reports to a move that it has this state.
    if (this.state?.followers.size) this.#options.peerListener.review();
  }

  #membersChanged(before: ControlState | null, state: ControlState): void {
    // A new node may replay the joins that came before its own. They aren't counted.
    if (before && nodeIn(before, this.#options.config.node.id)) this.#joins += joinsBetween(before, state);
    this.#links?.keepOnly(new Set(state.members.keys()));
    if (before !== null && before.cluster.incarnation !== state.cluster.incarnation) this.#links?.reopen();
    if (this.#host === null) return;
    this.#ticker.within(0);
    this.#autopilot.soon();
  }

  /** Does the periodic work for this node's Raft membership. Returns the delay until the next tick, in ms. */
  async #tick(): Promise<number> {
    try {
      if (this.#options.owners.isFollower) return await this.#tickAsFollower();
      await this.#rpcClient.pull();
      await (this.#configDrift.why === null ? this.#membership.tick() : this.#configDrift.confirm());
      await raiseToBaseLevel(this.state, this.#options.config.node.id, (...call) => this.propose(...call));
      await this.#lifecycle.tick();
      this.#ownership.tick();
      await this.#retirementProposer.tick();
      this.#options.peerListener.review();
      this.#waitLog.report(this.waitsFor);
    } catch (error) {
      if (this.#isStopped) return TICK_MS;
      // The disk is full, or this node is just leaving the Raft group: the next tick retries. Any other error is a failure (I13).
      if (error instanceof RaftRefusal) this.#options.env.log.info("plane.not-now", { reason: error.message });
      else this.#options.onFailure(error instanceof Error ? error.message : String(error));
    }
    const isEarly = this.waitsFor !== null && this.#options.env.clock.monotonicMs() < this.#openedMs + EARLY_MS;
    return isEarly ? EARLY_TICK_MS : TICK_MS;
  }

  /** A follower has no Raft log and no runs, and its upstream tells it when to fetch the state. */
  async #tickAsFollower(): Promise<number> {
    if (this.#configDrift.why !== null) await this.#configDrift.confirm();
    return TICK_MS;
  }
}

/** A node that replaces a member under the same id has joined, too. */
function joinsBetween(before: ControlState, after: ControlState): number {
  return [...after.members.values()].filter(({ id, joinedAtMs }) => before.members.get(id)?.joinedAtMs !== joinedAtMs)
    .length;
}

// Wraps a proposal in a command with an id, so that retries are applied only once.

/** Makes a command from a proposal. Call it once and use the command for all attempts, so that they share one id. Throws InputError if
 *  the command would be invalid.
 *  @param basis version of the state that the proposer has */
export function commandOf(
  proposal: CommandRequest,
  basis: number,
  { clock, rng }: Pick<Env, "clock" | "rng">,
): Command {
  const id = toHex(Uint8Array.from({ length: 12 }, () => rng.below(256)));
  const envelope = { id, basis, level: levelNeeded(proposal), atMs: Math.max(0, Math.floor(clock.wallMs())) };
  const parsed = commandSchema.safeParse({ ...envelope, ...proposal });
  if (parsed.success) return parsed.data;
  const issue = parsed.error.issues[0];
  throw new InputError("bad-command", `${issue?.path.join(".") ?? ""}: ${issue?.message ?? "malformed"}`);
}

// Denies removed members access to data, in place of revoking their certificates.

/** False for members that were removed or replaced: the operator who did that was warned about their unsent writes. */
function isLeaving({ how }: Readonly<Removed>): boolean {
  return how === "left" || how === "decommissioned";
}

/** Why a caller gets no data although its certificate is valid (certificates outlive membership); null if it may have data.
 *  Control links stay open to former members, because they learn there that they were removed. */
export function whyNoData(
  state: ControlState | null,
  { node, traffic }: Pick<Hello, "node" | "traffic">,
  nowMs: number,
): string | null {
  if (state === null || traffic === "control" || nodeIn(state, node)) return null;
  const former = state.removed.ids.get(node);
  if (!former || (isLeaving(former) && nowMs - former.atMs < HAND_OVER_MS)) return null;
  return `${node} is no member of ${state.cluster.name} any more (${former.how}, by ${former.by})`;
}
