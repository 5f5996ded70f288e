import type { CommandRequest } from "../../src/cluster/control-plane/api.ts";
import type { Move, Phase } from "../../src/core/metadata/moves.ts";
import type { Rng } from "../../src/kernel/rng.ts";
import type { SimCluster } from "./cluster.ts";
import type { Trouble } from "./faults.ts";
import { newestState, proposeAt } from "./homes.ts";
import { type MovePlan, SUCCESSOR } from "./move-plan.ts";
import type { MoveWatch } from "./move-watch.ts";
import { nextResharding } from "./resharding-operator.ts";
import { BUCKET, pick } from "./workload.ts";

const SAID = { by: "tester", reason: null, ifVersion: null } as const;
const AGREE_MS = 2_000;
const LOOK_MS = 100;
/** The operator rests for up to this share of the busy time before each move. */
const REST_SHARE = 0.25;
const PAUSE_MS = 2_000;
const PHASES: readonly Phase[] = ["preparing", "copying", "copying", "closing", "closing", "clearing"];

/** Moves the clients' bucket from home to home, and pauses or cancels some moves. A move without faults is over within a second, so
 *  faults that come at random times would seldom meet one: most moves get a fault of their own, in a phase that is drawn. */
export class Operator {
  readonly #cluster: SimCluster;
  readonly #watch: MoveWatch;
  readonly #plan: MovePlan;
  readonly #rng: Rng;
  #working: Promise<void> = Promise.resolve();

  constructor(cluster: SimCluster, watch: MoveWatch, plan: MovePlan, rng: Rng) {
    this.#cluster = cluster;
    this.#watch = watch;
    this.#plan = plan;
    this.#rng = rng;
  }

  start(trouble: Trouble, untilMs: number): void {
    this.#working = this.#work(trouble, untilMs);
  }

  async #work(trouble: Trouble, untilMs: number): Promise<void> {
    const { kernel } = this.#cluster;
    const restMs = REST_SHARE * (untilMs - kernel.nowMs);
    for (;;) {
      await kernel.sleep(1 + this.#rng.unit() * restMs);
      if (kernel.nowMs >= untilMs) break;
      this.#watch.onMove = this.#drawMishap(trouble);
      const afterMove = trouble.beforeMove();
      await this.#begin();
      while (this.#isBusy && kernel.nowMs < untilMs) {
        await kernel.sleep(LOOK_MS);
        if (this.#watch.move?.isPaused && this.#rng.below(PAUSE_MS) < LOOK_MS) await this.#change("resume");
      }
      if (kernel.nowMs < untilMs) await afterMove();
    }
    this.#watch.onMove = () => {};
  }

  /** Returns the listener that lets the next move meet one mishap. */
  #drawMishap(trouble: Trouble): (move: Move) => void {
    const [phase, percent] = [pick(PHASES, this.#rng), this.#rng.below(100)];
    let isDone = false;
    const happen = async ({ coordinator }: Move): Promise<void> => {
      await this.#cluster.kernel.sleep(this.#rng.unit() ** 3 * 200);
      if (percent < 25) return this.#change(percent < 12 ? "pause" : "cancel");
      if (percent < 85) await trouble.aim(percent % 2 === 0 ? coordinator : null);
    };
    return (move) => {
      if (isDone) return;
      if (move.phase === "preparing" && trouble.loseMover(move)) isDone = true;
      else if (move.phase === phase && move.coordinator !== null) {
        isDone = true;
        void happen(move);
      }
    };
  }

  get #reshards(): boolean {
    return this.#plan.among.includes(SUCCESSOR);
  }

  get #isBusy(): boolean {
    return Boolean(this.#watch.move ?? this.#watch.state?.sharding?.resharding);
  }

  async #reshard(): Promise<void> {
    const wish = this.#watch.state && nextResharding(this.#watch.state, this.#plan.wide?.shards ?? 0);
    if (wish) await this.#propose(wish);
  }

  #begin(): Promise<void> {
    if (this.#reshards) return this.#reshard();
    const others = this.#plan.among.filter((home) => home !== this.#watch.home);
    return this.#propose({ kind: "move-bucket", bucket: BUCKET, to: pick(others, this.#rng), ...SAID });
  }

  #change(step: "pause" | "resume" | "cancel"): Promise<void> {
    if (step === "cancel" && this.#reshards) return this.#reshard();
    return this.#propose({ kind: "change-move", bucket: BUCKET, step, ...SAID });
  }

  #propose(wish: CommandRequest): Promise<void> {
    return proposeAt(this.#cluster, pick(this.#cluster.names, this.#rng), wish, AGREE_MS);
  }

  /** Faults are over. Resolves when no move is under way and one has finished. */
  async end(withinMs: number): Promise<void> {
    const { kernel, names } = this.#cluster;
    await this.#working;
    const hasFinished = (): boolean =>
      Boolean(this.#reshards ? this.#watch.state?.sharding?.retired : this.#watch.finished);
    for (const untilMs = kernel.nowMs + withinMs; this.#isBusy || !hasFinished();) {
      if (kernel.nowMs >= untilMs) {
        const shown = await this.#cluster.getJson(names[0] ?? "", this.#reshards ? "/cluster/homes" : "/cluster/moves");
        throw new Error(`a move doesn't end: ${JSON.stringify([newestState(this.#cluster).moves.get(BUCKET), shown])}`);
      }
      if (!this.#isBusy) await this.#begin();
      else if (this.#watch.move?.isPaused) await this.#change("resume");
      await kernel.sleep(LOOK_MS);
    }
  }
}
