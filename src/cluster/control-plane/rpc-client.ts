import { InputError } from "../../core/kernel/assert.ts";
import { EMPTY_BYTES } from "../../core/kernel/bytes.ts";
import type { Result } from "../../core/metadata/apply.ts";
import type { Hearsay } from "../../core/metadata/raft-roles.ts";
import { type ControlState, nodeIn } from "../../core/metadata/state.ts";
import type { Env } from "../../runtime/env/env.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { OutcomeUnknown, RaftRefusal } from "../raft-driver/refusal.ts";
import type { RaftStatus, Suffrage } from "../raft-driver/status.ts";
import { compareTags, leaderAmong, newestAmong, type PeerTags, type StateTag, worthAsking } from "./gossip-tags.ts";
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
/** Raft soon tells a follower about a new state. Until this time is over, the node asks nobody. */
const PATIENCE_MS = 3_000;

/** Lets nodes use the control plane without Raft links to the leader. Nodes outside the Raft group fetch the state from any other node, and ask
 *  nodes in the Raft group to propose for them. Nodes in the Raft group do the same while only others reach the leader. The node that is asked uses
 *  Raft itself, so no request is passed on twice. */
export class ControlRpcClient {
  readonly #o: ControlRpcClientOptions;
  readonly #openedMs: number;
  /** A node that can't read the agreed state (because its version is older, say) asks again each second, without end. This limits
   *  its log lines. */
  readonly #waits: WaitLog;
  readonly #turns: PeerPicker;
  readonly #learning = new Map<string, Promise<boolean>>();
  /** When a look last found that Raft knew a leader here. */
  #ledAtMs: number;
  #behindSinceMs: number | null = null;
  /** The error to log while no node gives a state. It stays that of one node, although another node is asked each second. */
  #failure: { readonly node: string; readonly message: string } | null = null;
  /** At the last look another node had a different state of the same version. Only a person can repair that. */
  #differs = false;

  constructor(options: ControlRpcClientOptions) {
    this.#o = options;
    this.#openedMs = options.env.clock.monotonicMs();
    this.#ledAtMs = this.#openedMs;
    this.#waits = new WaitLog(options.env, "plane.state-not-pulled");
    this.#turns = new PeerPicker(options.env.clock);
  }

  /** True if this node has no seat, or if its Raft membership has known no leader for longer than an election takes. */
  get isNeeded(): boolean {
    const raftStatus = this.#o.raftStatus();
    if (raftStatus === null) return true;
    return raftStatus.leader === null && this.#o.env.clock.monotonicMs() - this.#ledAtMs >= PATIENCE_MS;
  }

  /** Whether Raft tells this node what was agreed. Nobody tells the leader. */
  get #isTold(): boolean {
    const raftStatus = this.#o.raftStatus();
    return raftStatus !== null && raftStatus.role !== "leader";
  }

  /** Fetches the newest state that any node claims to have, if it is newer than the state here. Called each second. */
  async pull(): Promise<void> {
    const { env, raftStatus, tag } = this.#o;
    const nowMs = env.clock.monotonicMs();
    if (raftStatus()?.leader) this.#ledAtMs = nowMs;
    const mine = tag();
    const neighbours = this.#o.neighbours();
    this.#compare(mine, neighbours);
    this.#turns.keepOnly(neighbours);
    const others = this.#turns.sorted(newestAmong(neighbours));
    const newer = others.find(({ state }) => mine === null || (state !== null && compareTags(state, mine) > 0));
    if (!newer) {
      this.#behindSinceMs = null;
      // Nobody has it from the only member: there may be a cluster that was founded before its directory was emptied.
      if (others[0] && this.#o.state()?.members.size === 1) await this.#pullFrom(others[0].id);
      else this.#waitForNothing();
      return;
    }
    this.#behindSinceMs ??= nowMs;
    if (this.#isTold && nowMs - this.#behindSinceMs < PATIENCE_MS) return;
    await this.#pullFrom(newer.id);
  }

  /** All who ask while a fetch from this node is under way share that fetch. */
  learnFrom(node: string): Promise<boolean> {
    const learning = this.#learning.get(node) ?? this.#pullFrom(node).finally(() => this.#learning.delete(node));
    this.#learning.set(node, learning);
    return learning;
  }

  async #pullFrom(node: string): Promise<boolean> {
    const { ask, adopt } = this.#o;
    try {
      adopt(await ask(node, "state", this.#seen(), PULL_TIMEOUT_MS));
      this.#turns.answered(node);
      this.#waitForNothing();
      return true;
    } catch (error) {
      // The next look asks another one, if there is one.
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.#turns.failed(node);
      if (this.#failure === null || this.#failure.node === node) this.#failure = { node, message: error.message };
      this.#waits.say(`${this.#failure.node}: ${this.#failure.message}`);
      return false;
    }
  }

  #waitForNothing(): void {
    this.#failure = null;
    this.#waits.say(null);
  }

  #seen(): Uint8Array {
    return encodeSeen(this.#o.state()?.version ?? 0);
  }

  #compare(mine: StateTag | null, neighbours: readonly PeerTags[]): void {
    if (mine === null) return;
    const other = neighbours.find(
      ({ isAlive, state }) => isAlive && state && compareTags(state, mine) === 0 && state.hash !== mine.hash,
    );
    if (other && !this.#differs)
      this.#o.env.log.error("plane.states-differ", { with: other.id, version: mine.version });
    this.#differs = other !== undefined;
  }

  /** Asks a node in the Raft group to propose the command. Resolves and rejects as `RaftHost.propose` does. */
  async propose(bytes: Uint8Array, timeoutMs: number): Promise<Result> {
    const { clock } = this.#o.env;
    const untilMs = clock.monotonicMs() + timeoutMs;
    // Where the whole group is out of reach, a node of it says that nothing has happened. It couldn't if a proposal had got
    // lost: so it asks first who reaches a leader.
    if (this.#o.raftStatus() !== null) await this.read(timeoutMs);
    const { id, answer } = await this.#askSeated("propose", bytes, Math.max(1, untilMs - clock.monotonicMs()));
    const outcome = outcomeIn(answer, id);
    if (outcome.kind !== "applied") this.#turns.failed(id);
    if (outcome.kind === "unknown") throw new OutcomeUnknown(outcome.message);
    if (outcome.kind === "refused") throw new RaftRefusal(outcome.slug, outcome.message, outcome.retryAfterMs);
    const version = this.#o.tag()?.version ?? 0;
    if (outcome.result.ok && outcome.result.version > version) await this.#pullFrom(id);
    return outcome.result;
  }

  /** Gets a state that is at least as new as any that a node had acknowledged before this call. Rejects with RaftRefusal. */
  async read(timeoutMs: number): Promise<void> {
    const { id, answer } = await this.#askSeated("read", this.#seen(), timeoutMs);
    try {
      this.#o.adopt(answer);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new RaftRefusal("no-leader", `${id}: ${error.message}`, RETRY_MS);
    }
  }

  /** Whether the Raft group has removed this node. Any up-to-date member of the group can answer. Rejects with RaftRefusal or
   *  OutcomeUnknown. */
  async isLetGo(timeoutMs: number): Promise<boolean> {
    const { id, answer } = await this.#askSeated("let-go", EMPTY_BYTES, timeoutMs);
    try {
      return decodeLetGoAnswer(answer);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new RaftRefusal("no-leader", `${id}: ${error.message}`, RETRY_MS);
    }
  }

  async #askSeated(
    op: Op,
    body: Uint8Array,
    timeoutMs: number,
  ): Promise<{ readonly id: string; readonly answer: Uint8Array }> {
    const { self, state, neighbours, ask } = this.#o;
    const known = state();
    const members = known?.members;
    // Everybody would refuse it, and from a refusal alone nobody can tell that nothing has happened.
    if (known && !nodeIn(known, self))
      throw new RaftRefusal("not-a-member", `${self} is no member of ${known.cluster.name}: ask another node`, null);
    // Somebody outside the Raft group would only ask the next.
    const seated = worthAsking(neighbours()).filter(({ id }) => (members?.get(id)?.role ?? "voter") !== "none");
    const [best] = this.#turns.sorted(seated);
    if (!best) throw this.#noLeader("no member of the Raft group can be reached: try again");
    try {
      const answer = await ask(best.id, op, body, timeoutMs);
      this.#turns.answered(best.id);
      return { id: best.id, answer };
    } catch (error) {
      if (!(error instanceof LinkError || error instanceof InputError)) throw error;
      this.#turns.failed(best.id);
      // Only a proposal can have had an effect.
      if (error instanceof LinkError && op === "propose")
        throw new OutcomeUnknown(`${best.id} did not answer: ${error.message}`);
      throw this.#noLeader(`${best.id}: ${error.message}`);
    }
  }

  /** A node in the Raft group reports the state of its own group. That other nodes were asked as well would explain nothing. */
  #noLeader(why: string): RaftRefusal {
    const isRaftMember = this.#o.raftStatus() !== null;
    return new RaftRefusal("no-leader", isRaftMember ? "the group has no leader now: try again" : why, RETRY_MS);
  }

  /** What gossip says now about each member. This node itself counts as alive. */
  hearsay(): (node: string) => Hearsay | null {
    const { self, neighbours } = this.#o;
    const told = new Map<string, Hearsay>(neighbours().map((neighbour) => [neighbour.id, neighbour]));
    told.set(self, { isAlive: true, sinceMs: this.#openedMs });
    return (node) => told.get(node) ?? null;
  }

  /** When gossip last heard of the member as alive (wall ms; the present time if it is alive). Null: never. */
  heardAtMs(node: string): number | null {
    const { clock } = this.#o.env;
    const told = this.hearsay()(node);
    if (told === null) return null;
    const agoMs = told.isAlive ? 0 : Math.max(0, clock.monotonicMs() - told.sinceMs);
    return Math.floor(clock.wallMs() - agoMs);
  }

  /** Status for a node outside the Raft group: gossip says who leads and who votes. A member that was chosen as a voter counts as one
   *  only once it says so itself. */
  statusOf(status: RaftStatus): RaftStatus {
    const { self, state } = this.#o;
    const neighbours = this.#o.neighbours();
    const told = new Map<string, Suffrage | null>(neighbours.map(({ id, suffrage }) => [id, suffrage]));
    told.set(self, "none");
    const members = [...(state()?.members.values() ?? [])];
    const withSuffrage = (suffrage: Suffrage): string[] =>
      members.filter(({ id, role }) => lesser(role, told.get(id) ?? role) === suffrage).map(({ id }) => id);
    const leader = leaderAmong(neighbours)?.id ?? null;
    return { ...status, leader, voters: withSuffrage("voter").sort(), learners: withSuffrage("learner").sort() };
  }
}

/** The lower of two seats. Gossip still shows a dead member's old seat, and a member that was just made a voter doesn't vote
 *  yet. */
function lesser(agreed: Suffrage, told: Suffrage): Suffrage {
  if (agreed === "none" || told === "none") return "none";
  return agreed === "voter" && told === "voter" ? "voter" : "learner";
}

/** A later version or a damaged node may answer something that this version can't read. That isn't this node's failure. */
function outcomeIn(answer: Uint8Array, from: string): ProposeOutcome {
  try {
    return decodeOutcome(answer);
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
    throw new OutcomeUnknown(`${from} answered what this version can't read: ${error.message}`);
  }
}

const RETRY_MS = 1_000;

/** Chooses which node to ask next. Gossip says which nodes are alive, but only a request shows whether this node reaches them:
 *  the connection to a single node may be cut, and that node may be the leader. */
class PeerPicker {
  readonly #clock: Env["clock"];
  /** When each node last failed to answer. */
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
