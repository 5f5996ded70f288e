import type { Result } from "../../core/metadata/apply.ts";
import type { GossipStatus } from "../../core/metadata/raft-roles.ts";
import { type ControlState, nodeIn } from "../../core/metadata/state.ts";
import { InputError } from "../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { OutcomeUnknown, RaftRefusal } from "../raft-driver/refusal.ts";
import type { RaftStatus, Suffrage } from "../raft-driver/status.ts";
import { compareTags, leaderAmong, newestAmong, type PeerTags, peersToCall, type StateTag } from "./gossip-tags.ts";
import { decodeLetGoAnswer, decodeOutcome, encodeSeen, type Op, type ProposeOutcome } from "./rpc-messages.ts";
import { WaitLog } from "./wait-log.ts";

// The client side of the control plane's RPC: state transfer and the forwarding of proposals. It fails over to other peers, because gossip
// can't tell which of them this node reaches.

export interface ControlRpcClientOptions {
  readonly self: string;
  readonly env: Env;
  readonly neighbours: () => readonly PeerTags[];
  readonly state: () => ControlState | null;
  readonly tag: () => StateTag | null;
  /** Takes a newer state. Throws InputError if the state isn't this cluster's. */
  readonly adopt: (bytes: Uint8Array) => void;
  /** Rejects with LinkError, or with InputError if the other node refused. */
  readonly ask: (node: string, op: Op, body: Uint8Array, timeoutMs: number) => Promise<Uint8Array>;
  /** This node's part in the Raft group; null if it has none. */
  readonly raftStatus: () => Pick<RaftStatus, "leader" | "role"> | null;
}

const PULL_TIMEOUT_MS = 5_000;
/** Raft soon delivers a new state to a follower. So the node waits this long before it calls another node. */
const RAFT_GRACE_MS = 3_000;

/** Lets nodes use the control plane without Raft links to the leader. Nodes outside the Raft group fetch the state from any other node,
 *  and forward proposals to nodes in the group. Nodes in the group do the same while only others can reach the leader. The called node
 *  uses Raft itself, so no request is forwarded twice. */
export class ControlRpcClient {
  readonly #options: ControlRpcClientOptions;
  readonly #openedMs: number;
  /** A node that can't read the committed state (for example, because its release is older) retries each second, forever. This limits
   *  its log lines. */
  readonly #waitLog: WaitLog;
  readonly #picker: PeerPicker;
  readonly #fetches = new Map<string, Promise<boolean>>();
  /** When `pull` last saw that this node's Raft had a leader. */
  #leaderSeenAtMs: number;
  #behindSinceMs: number | null = null;
  /** The error to log while no node returns a state. It sticks to one node's error, although another node is called each second. */
  #failure: { readonly node: string; readonly message: string } | null = null;
  /** At the last check, another node had a different state with the same version. Only an operator can repair that. */
  #differs = false;

  constructor(options: ControlRpcClientOptions) {
    this.#options = options;
    this.#openedMs = options.env.clock.monotonicMs();
    this.#leaderSeenAtMs = this.#openedMs;
    this.#waitLog = new WaitLog(options.env, "plane.state-not-pulled");
    this.#picker = new PeerPicker(options.env.clock);
  }

  /** True if this node is outside the Raft group, or has known no leader for longer than an election takes. */
  get isNeeded(): boolean {
    const raftStatus = this.#options.raftStatus();
    if (raftStatus === null) return true;
    return raftStatus.leader === null && this.#options.env.clock.monotonicMs() - this.#leaderSeenAtMs >= RAFT_GRACE_MS;
  }

  /** Whether Raft delivers committed changes to this node. No node delivers them to the leader. */
  get #isFedByRaft(): boolean {
    const raftStatus = this.#options.raftStatus();
    return raftStatus !== null && raftStatus.role !== "leader";
  }

  /** Fetches the newest state that any node claims to have, if it is newer than the state here. Called each second. */
  async pull(): Promise<void> {
    const { env, raftStatus, tag } = this.#options;
    const nowMs = env.clock.monotonicMs();
    if (raftStatus()?.leader) this.#leaderSeenAtMs = nowMs;
    const ownTag = tag();
    const neighbours = this.#options.neighbours();
    this.#checkDivergence(ownTag, neighbours);
    this.#picker.keepOnly(neighbours);
    const others = this.#picker.sorted(newestAmong(neighbours));
    const newer = others.find(({ state }) => ownTag === null || (state !== null && compareTags(state, ownTag) > 0));
    if (!newer) {
      this.#behindSinceMs = null;
      // A sole member's state can't have reached other nodes. Theirs may be of a cluster from before this directory was emptied.
      if (others[0] && this.#options.state()?.members.size === 1) await this.#pullFrom(others[0].id);
      else this.#clearFailure();
      return;
    }
    this.#behindSinceMs ??= nowMs;
    if (this.#isFedByRaft && nowMs - this.#behindSinceMs < RAFT_GRACE_MS) return;
    await this.#pullFrom(newer.id);
  }

  /** Concurrent calls for the same node share one fetch. */
  learnFrom(node: string): Promise<boolean> {
    const pending = this.#fetches.get(node) ?? this.#pullFrom(node).finally(() => this.#fetches.delete(node));
    this.#fetches.set(node, pending);
    return pending;
  }

  async #pullFrom(node: string): Promise<boolean> {
    const { ask, adopt } = this.#options;
    try {
      adopt(await ask(node, "state", this.#seen(), PULL_TIMEOUT_MS));
      this.#picker.answered(node);
      this.#clearFailure();
      return true;
    } catch (error) {
      // The next `pull` calls another node, if there is one.
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.#picker.failed(node);
      if (this.#failure === null || this.#failure.node === node) this.#failure = { node, message: error.message };
      this.#waitLog.report(`${this.#failure.node}: ${this.#failure.message}`);
      return false;
    }
  }

  #clearFailure(): void {
    this.#failure = null;
    this.#waitLog.report(null);
  }

  #seen(): Uint8Array {
    return encodeSeen(this.#options.state()?.version ?? 0);
  }

  #checkDivergence(ownTag: StateTag | null, neighbours: readonly PeerTags[]): void {
    if (ownTag === null) return;
    const other = neighbours.find(
      ({ isAlive, state }) => isAlive && state && compareTags(state, ownTag) === 0 && state.hash !== ownTag.hash,
    );
    if (other && !this.#differs)
      this.#options.env.log.error("plane.states-differ", { with: other.id, version: ownTag.version });
    this.#differs = other !== undefined;
  }

  /** Forwards the command to a node in the Raft group. Resolves and rejects as `RaftHost.propose` does. */
  async propose(bytes: Uint8Array, timeoutMs: number): Promise<Result> {
    const { clock } = this.#options.env;
    const untilMs = clock.monotonicMs() + timeoutMs;
    // If the whole group is unreachable, a member of it should report that nothing has happened. It couldn't after a lost proposal, so
    // it first uses a read to find a node that reaches a leader.
    if (this.#options.raftStatus() !== null) await this.read(timeoutMs);
    const { id, answer: response } = await this.#callRaftMember(
      "propose",
      bytes,
      Math.max(1, untilMs - clock.monotonicMs()),
    );
    const outcome = outcomeIn(response, id);
    if (outcome.kind !== "applied") this.#picker.failed(id);
    if (outcome.kind === "unknown") throw new OutcomeUnknown(outcome.message);
    if (outcome.kind === "refused") throw new RaftRefusal(outcome.slug, outcome.message, outcome.retryAfterMs);
    const version = this.#options.tag()?.version ?? 0;
    if (outcome.result.ok && outcome.result.version > version) await this.#pullFrom(id);
    return outcome.result;
  }

  /** Gets a state that is at least as new as any that a node had acknowledged before this call. Rejects with RaftRefusal. */
  async read(timeoutMs: number): Promise<void> {
    const { id, answer: response } = await this.#callRaftMember("read", this.#seen(), timeoutMs);
    try {
      this.#options.adopt(response);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new RaftRefusal("no-leader", `${id}: ${error.message}`, RETRY_MS);
    }
  }

  /** Whether the Raft group has removed this node. Any up-to-date member of the group can answer. Rejects with RaftRefusal or
   *  OutcomeUnknown. */
  async isLetGo(timeoutMs: number): Promise<boolean> {
    const { id, answer: response } = await this.#callRaftMember("let-go", EMPTY_BYTES, timeoutMs);
    try {
      return decodeLetGoAnswer(response);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new RaftRefusal("no-leader", `${id}: ${error.message}`, RETRY_MS);
    }
  }

  async #callRaftMember(
    op: Op,
    body: Uint8Array,
    timeoutMs: number,
  ): Promise<{ readonly id: string; readonly answer: Uint8Array }> {
    const { self, state, neighbours, ask } = this.#options;
    const current = state();
    const members = current?.members;
    // Every node would refuse the request, and a refusal alone wouldn't prove that nothing has happened.
    if (current && !nodeIn(current, self))
      throw new RaftRefusal("not-a-member", `${self} is no member of ${current.cluster.name}: ask another node`, null);
    // A node outside the Raft group would only have to forward the request again.
    const raftMembers = peersToCall(neighbours()).filter(({ id }) => (members?.get(id)?.role ?? "voter") !== "none");
    const [best] = this.#picker.sorted(raftMembers);
    if (!best) throw this.#noLeader("no member of the Raft group can be reached: try again");
    try {
      const response = await ask(best.id, op, body, timeoutMs);
      this.#picker.answered(best.id);
      return { id: best.id, answer: response };
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.#picker.failed(best.id);
      // Only a proposal can have had an effect.
      if (error instanceof LinkError && op === "propose")
        throw new OutcomeUnknown(`${best.id} did not answer: ${error.message}`);
      throw this.#noLeader(`${best.id}: ${error.message}`);
    }
  }

  /** A node in the Raft group reports the state of its own group. Mentioning the other nodes that it called would explain nothing. */
  #noLeader(why: string): RaftRefusal {
    const isRaftMember = this.#options.raftStatus() !== null;
    return new RaftRefusal("no-leader", isRaftMember ? "the group has no leader now: try again" : why, RETRY_MS);
  }

  /** What gossip says now about each member. This node itself counts as alive. */
  hearsay(): (node: string) => GossipStatus | null {
    const { self, neighbours } = this.#options;
    const gossiped = new Map<string, GossipStatus>(neighbours().map((neighbour) => [neighbour.id, neighbour]));
    gossiped.set(self, { isAlive: true, sinceMs: this.#openedMs });
    return (node) => gossiped.get(node) ?? null;
  }

  /** When gossip last saw the member alive (wall ms; the current time if it is alive). Null: never. */
  lastSeenAtMs(node: string): number | null {
    const { clock } = this.#options.env;
    const gossiped = this.hearsay()(node);
    if (gossiped === null) return null;
    const agoMs = gossiped.isAlive ? 0 : Math.max(0, clock.monotonicMs() - gossiped.sinceMs);
    return Math.floor(clock.wallMs() - agoMs);
  }

  /** Status for a node outside the Raft group: gossip says who leads and who votes. A member that was chosen as a voter counts as one
   *  only once it says so itself. */
  statusOf(status: RaftStatus): RaftStatus {
    const { self, state } = this.#options;
    const neighbours = this.#options.neighbours();
    const gossiped = new Map<string, Suffrage | null>(neighbours.map(({ id, suffrage }) => [id, suffrage]));
    gossiped.set(self, "none");
    const members = [...(state()?.members.values() ?? [])];
    const withSuffrage = (suffrage: Suffrage): string[] =>
      members.filter(({ id, role }) => lesser(role, gossiped.get(id) ?? role) === suffrage).map(({ id }) => id);
    const leader = leaderAmong(neighbours)?.id ?? null;
    return { ...status, leader, voters: withSuffrage("voter").sort(), learners: withSuffrage("learner").sort() };
  }
}

/** The lower of two suffrages. Gossip still shows a dead member's old suffrage, and a member that was just made a voter doesn't vote
 *  yet. */
function lesser(committed: Suffrage, gossiped: Suffrage): Suffrage {
  if (committed === "none" || gossiped === "none") return "none";
  return committed === "voter" && gossiped === "voter" ? "voter" : "learner";
}

/** A later release or a damaged node may send a response that this release can't read. That isn't a failure of this node. */
function outcomeIn(response: Uint8Array, from: string): ProposeOutcome {
  try {
    return decodeOutcome(response);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new OutcomeUnknown(`${from} sent a response that this version can't read: ${error.message}`);
  }
}

const RETRY_MS = 1_000;

/** Chooses which node to call next. Gossip says which nodes are alive, but only a request shows whether this node reaches them:
 *  the connection to a single node may be broken, and that node may be the leader. */
class PeerPicker {
  readonly #clock: Env["clock"];
  /** When each node last failed to respond. */
  readonly #failedAtMs = new Map<string, number>();

  constructor(clock: Env["clock"]) {
    this.#clock = clock;
  }

  failed(node: string): void {
    this.#failedAtMs.set(node, this.#clock.monotonicMs());
  }

  answered(node: string): void {
    this.#failedAtMs.delete(node);
  }

  /** Keeps the given order, but moves nodes that failed to the end; the latest failure comes last. */
  sorted(neighbours: readonly PeerTags[]): PeerTags[] {
    const failedAtMs = ({ id }: PeerTags): number => this.#failedAtMs.get(id) ?? -1;
    return [...neighbours].sort((a, b) => failedAtMs(a) - failedAtMs(b));
  }

  /** Forgets the failures of nodes that died, so that they start afresh when they return. */
  keepOnly(neighbours: readonly PeerTags[]): void {
    const living = new Set(neighbours.filter(({ isAlive }) => isAlive).map(({ id }) => id));
    for (const id of this.#failedAtMs.keys()) if (!living.has(id)) this.#failedAtMs.delete(id);
  }
}
