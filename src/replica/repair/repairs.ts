import type { RepairProgress } from "../types/status.ts";
import { RepairRun, type RepairRunOptions } from "./repair-run.ts";

/** The repairs of a whole replica: one runs at a time, and the last one is remembered. */
export class Repairs {
  readonly #options: () => RepairRunOptions;
  #run: RepairRun | null = null;

  constructor(options: () => RepairRunOptions) {
    this.#options = options;
  }

  /** From now on, a repair follows each rebuild of an index. */
  watchIndexes(): void {
    const { store, env } = this.#options();
    store.checks.onReindexed((table) => {
      env.log.error("storage.index-rebuilt", { table });
      this.begin();
    });
  }

  /** Begins a repair, unless one is running. */
  begin(): RepairProgress {
    if (this.#run?.progress().state === "running") return this.#run.progress();
    this.#run = new RepairRun(this.#options());
    void this.#run.start();
    return this.#run.progress();
  }

  progress(): RepairProgress | null {
    return this.#run?.progress() ?? null;
  }
}
