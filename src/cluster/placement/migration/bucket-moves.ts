import type { Resharding } from "../../../core/metadata/homes.ts";
import type { Move } from "../../../core/metadata/moves.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { Chunks } from "../../../replica/chunks/chunks.ts";
import type { Replica } from "../../../replica/replica.ts";
import { ignoreTransient } from "../../../replica/types/transient-errors.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { ControlPlane } from "../../control-plane/control-plane.ts";
import { Resharder } from "../resharding/resharder.ts";
import { bucketsHere } from "../resharding/survey.ts";
import type { ClientLinks } from "../rpc/client-links.ts";
import type { Shards } from "../shards/shards.ts";
import { Attempt, callAnyHolder, type MigrationContext, report } from "./attempt.ts";
import { ChunkTransfer } from "./chunk-transfer.ts";
import { Coordinator } from "./coordinator.ts";
import { candidatesFor, shardsNamed } from "./homes.ts";
import { Replicas } from "./replicas.ts";
import { MigrationRpcClient, type MigrationRpcHandlers, SHORT_MS } from "./rpc-client.ts";
import type { MigrationProgress } from "./rpc-messages.ts";
import { MigrationRpcServer } from "./rpc-server.ts";
import { StrayRecords } from "./stray-records.ts";
import { VectorCodec } from "./vector-codec.ts";

// The composition root of online bucket migration between homes.

/** A bucket that has been closed for this long is reopened, whatever has become of its coordinator. Clients retry a write after a
 *  second, so they wait less than five seconds. */
export const CLOSED_MS_MAX = 3_000;
/** A coordinator is replaced when gossip has not reported it as alive for this long. A new attempt reads the whole bucket again. */
const UNREACHABLE_MS = 3_000;
const TICK_MS = 250;
const STRAYS_MS = 5_000;
/** The tables of runs are kept this long after the last move, because moves often follow each other. */
const TABLES_STAY_MS = 600_000;
/** With nothing to wait for, the next tick effectively comes only when the state changes. */
const IDLE_MS = 3_600_000;

export interface BucketMovesOptions {
  readonly env: Env;
  readonly config: Config;
  readonly plane: ControlPlane;
  readonly everywhere: Replica;
  readonly chunks: Chunks;
  readonly shards: Shards;
  readonly links: ClientLinks;
  readonly isAlive: (node: NodeId) => boolean;
  readonly onFailure: (reason: string) => void;
}

/** The size of a planned move, and the members that would block it. */
export interface MoveSurvey {
  /** Null if a shard has no holder that responds. */
  readonly records: number | null;
  readonly unreachable: readonly string[];
}

/** This node's part in moves: it coordinates those assigned to it, serves other coordinators, and sends stray records to their home. A
 *  cluster without homes costs it nothing. */
export class BucketMoves {
  readonly #options: BucketMovesOptions;
  readonly #context: MigrationContext;
  readonly replicas: Replicas;
  readonly resharder: Resharder;
  readonly #strays: StrayRecords;
  readonly #ticker: PeriodicTask;
  readonly #strayTicker: PeriodicTask;
  readonly #stopFollowing: () => void;
  readonly #attempts = new Map<string, Attempt>();
  /** Buckets for which a proposal of this node is under way. */
  readonly #proposing = new Set<string>();
  /** When this node first saw each condition that has a time limit (a closed bucket, an unreachable coordinator). */
  #seenSinceMs = new Map<string, number>();
  #followed: ControlState | null = null;
  /** When this node last knew of a move, or else its start. */
  #lastMoveMs: number;
  #isStopped = false;

  constructor(options: BucketMovesOptions) {
    const { env, config, plane, links, isAlive } = options;
    this.#options = options;
    const [self, hashing] = [config.node.id, { sha256: env.sha256, salt: config.cluster.salt }];
    this.replicas = new Replicas({ ...options, hashing });
    const progress = async ({ bucket }: { bucket: string }): Promise<MigrationProgress> => this.#progressHere(bucket);
    const codec = new VectorCodec({
      self,
      replicas: this.replicas,
      fetch: (node, request) => this.#context.calls.call(node, "runs", request),
    });
    const server = new MigrationRpcServer(env, this.replicas, codec);
    const ofRecords = server.handlers;
    this.#lastMoveMs = env.clock.monotonicMs();
    const handlers: MigrationRpcHandlers = {
      ...ofRecords,
      progress,
      strays: (request, from) => chunkTransfer.withChunksOf(request, () => ofRecords.strays(request, from)),
      chunk: (request) => chunkTransfer.chunk(request),
      "chunks-held": (request) => chunkTransfer.mustHoldAll(request),
      buckets: (request) => bucketsHere(this.replicas, options.shards, request),
      resharding: async () => this.resharder.waitsHere,
    };
    this.#context = {
      env,
      self,
      hashing,
      plane,
      isAlive,
      codec,
      calls: new MigrationRpcClient({ env, self, plane, links, handlers, isAlive }),
    };
    const chunkTransfer = new ChunkTransfer(this.#context, this.replicas);
    for (const here of this.replicas.all) chunkTransfer.connect(here);
    options.shards.onOpen((held) => chunkTransfer.connect(held));
    this.#strays = new StrayRecords(this.#context, this.replicas);
    options.shards.salvage = (held) => this.#strays.carryLate(held);
    this.resharder = new Resharder({ ...this.#context, plane }, (error) => this.#fail(error));
    this.#ticker = new PeriodicTask(env, async () => this.#tick());
    this.#strayTicker = new PeriodicTask(env, async () => {
      await this.#strays.tick().catch((error: unknown) => this.#fail(error));
      if (plane.state?.moves.size === 0 && env.clock.monotonicMs() - this.#lastMoveMs > TABLES_STAY_MS)
        await server
          .forget()
          .catch(ignoreTransient)
          .catch((error: unknown) => this.#fail(error));
      return plane.state?.homes.size ? STRAYS_MS : IDLE_MS;
    });
    this.#stopFollowing = plane.onChange(() => this.#follow());
    this.#follow();
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopFollowing();
    this.#ticker.stop();
    this.#strayTicker.stop();
    this.#strays.stop();
    this.resharder.stop();
    for (const attempt of this.#attempts.values()) attempt.stop();
  }

  /** The progress that the move's coordinator reports. Never rejects. */
  async progressOf({ bucket, coordinator }: Move): Promise<MigrationProgress> {
    const unknown = { done: 0, total: null, lastRoundMs: null };
    if (coordinator === null) return { ...unknown, waitsFor: "no holder of the new home has taken the work yet" };
    return this.#context.calls.call(coordinator, "progress", { bucket }, SHORT_MS).catch((error: unknown) => {
      if (!(error instanceof Unavailable)) throw error;
      return { ...unknown, waitsFor: error.message };
    });
  }

  /** Null if the resharding is making progress. Never rejects. */
  async reshardingWaitsFor(state: ControlState, { from }: Resharding): Promise<string | null> {
    const ofMove = async (move: Move): Promise<string | null> => {
      if (move.isPaused) return `the move of ${move.bucket} is paused`;
      const waitsFor = move.coordinator && (await this.progressOf(move)).waitsFor;
      return waitsFor && `bucket ${move.bucket}: ${waitsFor}`;
    };
    const moves = sorted(state.moves).filter((move) => move.from === from || move.to === from);
    return (await Promise.all([this.resharder.waitsFor(), ...moves.map(ofMove)])).find((why) => why !== null) ?? null;
  }

  async survey(state: ControlState, bucket: string, from: string): Promise<MoveSurvey> {
    const context = this.#context;
    const members = [...state.members.keys()].sort();
    const pings = members.map((node) => context.calls.call(node, "ping", {}, SHORT_MS).catch(ignoreTransient));
    const counts = shardsNamed(state, from).map((shard) =>
      callAnyHolder(context, state, shard, ["begin", { bucket, shard: shard.number }]).catch(ignoreTransient),
    );
    const [responses, begun] = await Promise.all([Promise.all(pings), Promise.all(counts)]);
    return {
      records: begun.includes(undefined) ? null : begun.reduce((sum, response) => sum + (response?.records ?? 0), 0),
      unreachable: members.filter((_, i) => responses[i] === undefined),
    };
  }

  #progressHere(bucket: string): MigrationProgress {
    const attempt = this.#attempts.get(bucket);
    if (!attempt) throw new Unavailable("move-waits", "it begins a new attempt");
    return { ...attempt.progress };
  }

  #follow(): void {
    const { state } = this.#options.plane;
    this.resharder.follow();
    if (state === this.#followed) return;
    this.#followed = state;
    this.replicas.follow();
    if (state?.moves.size) this.#ticker.within(0);
    if (state?.homes.size) this.#strayTicker.within(STRAYS_MS);
  }

  #tick(): number {
    const { plane, env } = this.#options;
    const { state } = plane;
    const [nowMs, previous] = [env.clock.monotonicMs(), this.#seenSinceMs];
    this.#seenSinceMs = new Map();
    if (state?.moves.size) this.#lastMoveMs = nowMs;
    const durationMsOf = (what: string): number => {
      this.#seenSinceMs.set(what, previous.get(what) ?? nowMs);
      return nowMs - (previous.get(what) ?? nowMs);
    };
    for (const move of state?.moves.values() ?? []) {
      const step = state && this.#stepFor(state, move, durationMsOf);
      if (step && !this.#proposing.has(move.bucket)) void this.#propose(move, step).catch((error) => this.#fail(error));
    }
    return state?.moves.size ? TICK_MS : IDLE_MS;
  }

  #stepFor(state: ControlState, move: Move, durationMsOf: (what: string) => number): "take" | "reopen" | null {
    const { self, isAlive } = this.#context;
    const { bucket, coordinator, phase, phaseSince, attempt } = move;
    const isVoter = state.members.get(self)?.role === "voter";
    if (phase === "closing" && durationMsOf(`closed ${phaseSince}`) >= CLOSED_MS_MAX && isVoter) return "reopen";
    const candidates = candidatesFor(state, move);
    if (coordinator === self && candidates.includes(self)) return this.#attempts.has(bucket) ? null : "take";
    const isUp = (node: string): boolean => node === self || isAlive(node as NodeId);
    const isEligible = coordinator !== null && candidates.includes(coordinator);
    if (isEligible && (isUp(coordinator) || durationMsOf(`away ${attempt}`) < UNREACHABLE_MS)) return null;
    return candidates.find(isUp) === self ? "take" : null;
  }

  async #propose(move: Move, step: "take" | "reopen"): Promise<void> {
    const { bucket } = move;
    this.#proposing.add(bucket);
    const version = await report(this.#context, move, step).catch(ignoreTransient);
    this.#proposing.delete(bucket);
    const taken = this.#options.plane.state?.moves.get(bucket);
    if (step !== "take" || this.#isStopped || !taken || taken.attempt !== version) return;
    const attempt = new Attempt(this.#context, taken);
    this.#attempts.set(bucket, attempt);
    const reason = await new Coordinator(attempt).run();
    if (this.#attempts.get(bucket) === attempt) this.#attempts.delete(bucket);
    this.#options.env.log.info("move.attempt-ended", { bucket, attempt: version, reason });
  }

  #fail(error: unknown): void {
    if (!this.#isStopped) this.#options.onFailure(error instanceof Error ? error.message : String(error));
  }
}
