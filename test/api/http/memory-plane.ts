import {
  type CommandRequest,
  OutcomeUnknown,
  type PlaneApi,
  RaftRefusal,
} from "../../../src/cluster/control-plane/api.ts";
import { commandOf } from "../../../src/cluster/control-plane/control-plane.ts";
import { foundingOf } from "../../../src/cluster/control-plane/init-cluster.ts";
import { LinkStats, RaftStats } from "../../../src/cluster/raft-driver/stats.ts";
import { NO_FIGURES, type RaftStatus } from "../../../src/cluster/raft-driver/status.ts";
import type { Result } from "../../../src/core/metadata/apply.ts";
import { encodeCommand } from "../../../src/core/metadata/codec.ts";
import type { GroupView } from "../../../src/core/metadata/raft-roles.ts";
import { type Departure, type Obstacle, obstaclesTo } from "../../../src/core/metadata/removal-checks.ts";
import { type ControlState, votersWanted } from "../../../src/core/metadata/state.ts";
import { ControlMachine } from "../../../src/core/metadata/state-machine.ts";
import { present } from "../../../src/kernel/assert.ts";
import { LEVEL_KNOWN } from "../../../src/kernel/features.ts";
import type { ClusterConfig } from "../../../src/runtime/config/types.ts";
import type { Env } from "../../../src/runtime/env/env.ts";

/** The control plane of one node, without Raft: the real state machine, fed with each command as it comes. */
export class MemoryPlane implements PlaneApi {
  /** Of a later version: tests raise the feature level. */
  readonly machine: ControlMachine;
  readonly listeners = new Set<() => void>();
  readonly waitsFor = null;
  readonly advice = "the voters are as they should be";
  forming: ReturnType<PlaneApi["readiness"]> = { ready: true };
  /** This node leads unless a test says otherwise. */
  leader: string | null;
  term = 3;
  /** Why it takes no part any more. */
  failure: string | null = null;
  /** What becomes of the next proposals. */
  mode: "applied" | "unknown" = "applied";
  /** What a leader knows of who answers. */
  group: GroupView | null = null;
  /** When gossip heard of whom (wall ms). */
  readonly heard = new Map<string, number>();
  /** Adds to the machine's state what no command has made. */
  seenAs = (state: ControlState): ControlState => state;
  #index = 1;
  #snapshotIndex = 0;
  readonly #node: string;
  readonly #env: Pick<Env, "clock" | "rng" | "sha256">;

  constructor(node: string, cluster: ClusterConfig, env: Pick<Env, "clock" | "rng" | "sha256">) {
    this.#node = node;
    this.#env = env;
    this.leader = node;
    this.machine = new ControlMachine(env.sha256, LEVEL_KNOWN + 1);
    const [self] = cluster.owners.map((owner) => owner.id).sort();
    const founders = cluster.owners.map(({ id, region }) => ({ id, region, zone: "", peer: null }));
    const founding = { instance: "0".repeat(32), partitionBits: 6, atMs: 0 };
    this.machine.restore(foundingOf({ cluster, self: present(self, "somebody owns") }, founders, founding, env.sha256));
  }

  get state(): ControlState | null {
    return this.machine.state && this.seenAs(this.machine.state);
  }

  get hash(): string | null {
    return this.machine.hash();
  }

  get feed(): ControlMachine["feed"] {
    return this.machine.feed;
  }

  status(): RaftStatus {
    const voters = votersWanted(present(this.state, "it was founded"));
    const isLeader = this.leader === this.#node;
    const others = [...present(this.state, "it was founded").members.keys()].filter((id) => id !== this.#node);
    return {
      state: this.failure === null ? "running" : "failed",
      reason: this.failure,
      instance: "0123456789abcdef".repeat(2),
      node: this.#node,
      role: isLeader ? "leader" : "follower",
      term: this.term,
      leader: this.leader,
      voters,
      outgoingVoters: [],
      learners: [],
      indexes: {
        last: this.#index + 2,
        committed: this.#index + 1,
        applied: this.#index,
        first: this.#snapshotIndex + 1,
      },
      followers: isLeader
        ? others.map((node) => ({
            node,
            isLearner: false,
            state: "replicate",
            match: 1,
            lagEntries: 7,
            isActive: true,
          }))
        : [],
      figures: {
        ...NO_FIGURES,
        terms: 4,
        leaders: 2,
        proposalMs: { count: 2, totalMs: 8, p50Ms: 3, p99Ms: 5, maxMs: 5 },
        messagesReceived: 0,
        messagesRefused: 0,
      },
    };
  }

  measurements(): ReturnType<PlaneApi["measurements"]> {
    const contact = { silentMs: 0, lagMs: 0 };
    const followers = new Map(this.status().followers.map(({ node }) => [node, contact]));
    const group = { ...contact, followers, logBytes: 0, recentElections: 0, electionMs: 1_000 };
    return { seconds: new RaftStats().seconds, group, links: new LinkStats(), joins: 0 };
  }

  async acceptLoss(): ReturnType<PlaneApi["acceptLoss"]> {
    return { isLost: false, problems: [] };
  }

  readiness(): ReturnType<PlaneApi["readiness"]> {
    return this.forming;
  }

  links(): ReturnType<PlaneApi["links"]> {
    return [{ node: "us-1", isUp: true, rttMs: 80, dropped: 0, reason: null }];
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  async propose(wish: CommandRequest): Promise<Result> {
    const command = commandOf(wish, this.state?.version ?? 0, this.#env);
    this.#mustLead();
    if (this.mode === "unknown") throw new OutcomeUnknown("handed on, and nobody answered");
    this.#index += 1;
    const result = this.machine.apply({ index: this.#index, bytes: encodeCommand(command) });
    this.tell();
    return result;
  }

  preview(wish: CommandRequest): Result {
    return this.machine.preview(commandOf(wish, this.state?.version ?? 0, this.#env));
  }

  obstacles(going: Departure, id: string): readonly Obstacle[] {
    const nowMs = this.#env.clock.monotonicMs();
    const group = this.leader === this.#node ? this.group : null;
    return obstaclesTo(going, present(this.state, "it was founded"), id, group && { group, nowMs });
  }

  gossipedLeader(): null {
    return null;
  }

  lastSeenAtMs(id: string): number | null {
    return this.heard.get(id) ?? null;
  }

  async read(): Promise<ControlState> {
    this.#mustLead();
    return present(this.state, "it was founded");
  }

  async snapshot(): ReturnType<PlaneApi["snapshot"]> {
    const isNew = this.#snapshotIndex < this.#index;
    this.#snapshotIndex = this.#index;
    return { index: this.#index, bytes: this.machine.snapshot().length, isNew };
  }

  /** Another leader, or none. */
  lead(leader: string | null): void {
    this.leader = leader;
    this.term += 1;
    this.tell();
  }

  tell(): void {
    for (const listener of this.listeners) listener();
  }

  #mustLead(): void {
    if (this.leader === null) throw new RaftRefusal("no-leader", "the group has no leader now: try again", 1_500);
  }
}
