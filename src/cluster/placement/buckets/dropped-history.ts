import type { HistoryFloors } from "../../../replica/read/history-floors.ts";
import { PeriodicTask } from "../../../runtime/async/periodic-task.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { ControlPlane } from "../../control-plane/control-plane.ts";
import type { Replicas } from "../migration/replicas.ts";

const RETRY_MS = 1_000;
const IDLE_MS = 3_600_000;

export interface DroppedHistoryOptions {
  readonly env: Env;
  readonly plane: Pick<ControlPlane, "state">;
  readonly replicas: Pick<Replicas, "all">;
  readonly onFailure: (error: unknown) => void;
}

/** Makes this node's replicas hide the history of dropped buckets (replica/read/history-floors.ts). This concerns the replicas of all
 *  homes, because a bucket may have lived in another home before. */
export class DroppedHistory {
  readonly #options: DroppedHistoryOptions;
  readonly #ticker: PeriodicTask;

  constructor(options: DroppedHistoryOptions) {
    this.#options = options;
    this.#ticker = new PeriodicTask(options.env, async () => {
      await Promise.all(this.#pending().map((floors) => floors.advance().catch(options.onFailure)));
      return this.#pending().length > 0 ? RETRY_MS : IDLE_MS;
    });
  }

  /** To be called after each change of the state, and when a shard opens. */
  follow(): void {
    const { plane, replicas } = this.#options;
    const ended = plane.state?.endedDrops;
    if (!ended) return;
    for (const { replica } of replicas.all) replica.historyFloors.follow(ended);
    if (this.#pending().length > 0) this.#ticker.within(0);
  }

  stop(): void {
    this.#ticker.stop();
  }

  #pending(): HistoryFloors[] {
    return this.#options.replicas.all.map(({ replica }) => replica.historyFloors).filter(({ isPending }) => isPending);
  }
}
