import type { Move } from "../../../core/metadata/moves.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { NodeId } from "../../../kernel/ids.ts";
import { Unavailable } from "../../../replica/api.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { CommandRequest, PlaneApi } from "../../control-plane/api.ts";
import { OutcomeUnknown } from "../../control-plane/api.ts";
import type { Hashing, Shard } from "../shard-map.ts";
import { holding } from "./homes.ts";
import type { ReportedOwnership } from "./retired-actors.ts";
import { allOf, type MigrationRpcClient, SHORT_MS } from "./rpc-client.ts";
import {
  joinVectors,
  type Kind,
  type MigrationProgress,
  type MigrationRequest,
  type MigrationResponse,
  type Vectors,
} from "./rpc-messages.ts";
import type { VectorCodec } from "./vector-codec.ts";

// One attempt at a bucket migration. Attempts are numbered, so that a coordinator that was replaced is fenced off.

const PROPOSE_TIMEOUT_MS = 2_000;
/** How often a waiting coordinator checks whether its move has changed. */
const WAKE_MS = 100;

export interface MigrationContext {
  readonly env: Env;
  readonly self: string;
  readonly hashing: Hashing;
  readonly plane: Pick<PlaneApi, "state" | "propose" | "read">;
  readonly calls: MigrationRpcClient;
  readonly codec: VectorCodec;
  readonly isAlive: (node: NodeId) => boolean;
}

/** The attempt can't continue. If the move is still running, a new attempt begins. */
export class AttemptOver extends Error {
  override name = "AttemptOver";
}

type Report = Extract<CommandRequest, { kind: "move-report" }>;

/** Proposes a step of a move. Rejects with Unavailable unless the step is known to be committed. */
export function report(
  { plane, self }: Pick<MigrationContext, "plane" | "self">,
  { bucket, attempt, phaseSince }: Move,
  step: Report["step"],
  checked: Report["checked"] = null,
): Promise<number> {
  const commandFields = { by: self, reason: null, ifVersion: null };
  const proposal: Report = {
    kind: "move-report",
    bucket,
    member: self,
    attempt,
    phaseSince,
    step,
    checked,
    ...commandFields,
  };
  return commitProposal({ plane }, proposal);
}

/** Resolves with the state's version after the command. Rejects with Unavailable unless the command is known to be committed. */
export async function commitProposal(
  { plane }: Pick<MigrationContext, "plane">,
  proposal: CommandRequest,
): Promise<number> {
  const result = await plane.propose(proposal, PROPOSE_TIMEOUT_MS).catch((error: unknown) => {
    if (!isTransient(error) && !(error instanceof OutcomeUnknown)) throw error;
    throw new Unavailable("move-waits", `the cluster can't agree now: ${error.message}`);
  });
  if (!result.ok) throw new Unavailable("move-waits", result.message);
  return result.version;
}

/** This node first, because it needs no link; then those that gossip reports as alive. */
export function inOrder(
  { self, isAlive }: Pick<MigrationContext, "self" | "isAlive">,
  nodes: readonly string[],
): string[] {
  const rankOf = (node: string): number => (node === self ? 0 : isAlive(node as NodeId) ? 1 : 2);
  return nodes.toSorted((a, b) => rankOf(a) - rankOf(b));
}

/** Calls one holder after the other, until one responds. */
export async function callAnyHolder<K extends Kind>(
  tools: MigrationContext,
  state: ControlState,
  shard: Shard,
  [kind, request]: readonly [K, MigrationRequest<K>],
): Promise<MigrationResponse<K>> {
  let firstError: Unavailable | null = null;
  for (const node of inOrder(tools, holding(state, shard)))
    try {
      return await tools.calls.call(node, kind, request);
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      firstError ??= error;
    }
  throw firstError ?? new Unavailable("move-waits", `no node holds shard ${shard.name}`);
}

interface Position extends Omit<MigrationResponse<"stand">[number], "vectors" | "stopped"> {
  readonly vectors: Vectors;
  readonly stopped: Vectors | null;
}

/** What the called members have of each shard. */
export class ShardPositions {
  readonly #positions: readonly Position[];
  readonly #byNode: ReadonlyMap<string, readonly Position[]>;

  constructor(byNode: ReadonlyMap<string, readonly Position[]>) {
    this.#positions = [...byNode.values()].flat();
    this.#byNode = byNode;
  }

  /** The join of all members' vectors. */
  of({ number }: Shard): Vectors {
    return joinVectors(this.#positions.filter(({ shard }) => shard === number).map(({ vectors }) => vectors));
  }

  /** Where the members stopped before the switch; null if no holder of that time is left. */
  stopped({ number }: Shard): Vectors | null {
    const noted = this.#positions.flatMap(({ shard, stopped }) => (shard === number && stopped ? [stopped] : []));
    return noted.length === 0 ? null : joinVectors(noted);
  }

  selling({ number }: Shard, node: string): ReportedOwnership {
    const position = this.#byNode.get(node)?.find(({ shard }) => shard === number);
    return position ? position.selling : null;
  }

  get mayHaveChunks(): boolean {
    return this.#positions.some(({ mayHaveChunks }) => mayHaveChunks);
  }

  hasRecords({ number }: Shard): boolean {
    return this.#positions.some(({ shard, hasRecords }) => shard === number && hasRecords);
  }
}

/** One coordinator's work on one move. Methods that call other nodes reject with Unavailable, whose message says what is awaited. */
export class Attempt {
  readonly context: MigrationContext;
  readonly bucket: string;
  readonly name: number;
  readonly progress: MigrationProgress = { done: 0, total: null, lastRoundMs: null, waitsFor: null };
  #isStopped = false;

  constructor(tools: MigrationContext, { bucket, attempt }: Move) {
    this.context = tools;
    this.bucket = bucket;
    this.name = attempt;
  }

  /** Throws AttemptOver. */
  get now(): { readonly state: ControlState; readonly move: Move } {
    const { state } = this.context.plane;
    const move = state?.moves.get(this.bucket);
    if (this.#isStopped || !state || move?.attempt !== this.name) throw new AttemptOver("the move has gone on");
    return { state, move };
  }

  get nowMs(): number {
    return this.context.env.clock.monotonicMs();
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Sleeps, but wakes early if the move changes. */
  async rest(ms: number): Promise<void> {
    const { move } = this.now;
    for (const untilMs = this.nowMs + ms; this.nowMs < untilMs && this.now.move === move;)
      await sleep(this.context.env.timers, WAKE_MS);
  }

  callAnyHolder<K extends Kind>(shard: Shard, kind: K, request: MigrationRequest<K>): Promise<MigrationResponse<K>> {
    return callAnyHolder(this.context, this.now.state, shard, [kind, request]);
  }

  async fetchPositions({ bucket, phaseSince }: Move, nodes: Iterable<string>): Promise<ShardPositions> {
    const [{ calls, codec }, all] = [this.context, [...nodes]];
    const decoded = async ({ vectors, stopped, ...rest }: MigrationResponse<"stand">[number]): Promise<Position> => ({
      ...rest,
      vectors: await codec.decode(rest.shard, vectors),
      stopped: stopped && (await codec.decode(rest.shard, stopped)),
    });
    const pending = all.map(async (node) =>
      allOf((await calls.call(node, "stand", { bucket, phaseSince }, SHORT_MS)).map(decoded)),
    );
    const responses = await allOf(pending);
    return new ShardPositions(new Map(all.map((node, i) => [node, responses[i] ?? []])));
  }

  /** Resolves once the nodes of each shard have its vectors. */
  async awaitVectors(wanted: readonly Wanted[], stoppedIn: number | null = null): Promise<void> {
    const byNode = new Map<string, MigrationRequest<"level">["shards"]>();
    const { bucket, context } = this;
    for (const { shard, nodes, vectors } of wanted) {
      const level = { shard: shard.number, vectors: context.codec.encode(shard, vectors) };
      for (const node of nodes) byNode.set(node, [...(byNode.get(node) ?? []), level]);
    }
    await allOf(
      [...byNode].map(([node, shards]) => context.calls.call(node, "level", { bucket, shards, stoppedIn }, SHORT_MS)),
    );
  }
}

interface Wanted {
  readonly shard: Shard;
  readonly nodes: readonly string[];
  readonly vectors: Vectors;
}
