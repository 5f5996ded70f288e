import type { Campaign } from "./campaign.ts";
import { FAILED_MAX, Progress } from "./progress.ts";
import { Worker, type WorkerOptions } from "./worker.ts";

export interface Finding {
  readonly campaign: string;
  readonly command: string;
  readonly message: string;
}

export interface HuntOptions {
  readonly campaigns: readonly Campaign[];
  /** Each campaign tries consecutive seeds from this one. */
  readonly firstSeed: number;
  /** The most seeds that one campaign tries. */
  readonly seedsMax: number;
  /** No seed starts later than this. Running seeds are awaited, because one of them may hang. */
  readonly durationMs: number;
  readonly workers: number;
  readonly worker: WorkerOptions;
  /** Ends the hunt at once. The seeds that it interrupts don't count. */
  readonly signal: AbortSignal;
  readonly onFinding: (finding: Finding) => void;
}

/** Runs seeds in several workers. The next seed is always from the campaign that is furthest below its share of the CPU time. */
export async function hunt(options: HuntOptions): Promise<readonly Progress[]> {
  const { firstSeed, seedsMax, signal, onFinding } = options;
  const endMs = performance.now() + options.durationMs;
  const all = options.campaigns.map((campaign) => new Progress(campaign));
  const next = (): Progress | undefined =>
    all
      .filter(({ started, counts }) => started < seedsMax && counts.failed < FAILED_MAX)
      .sort((a, b) => a.load - b.load)[0];

  async function work(worker: Worker): Promise<void> {
    for (let progress = next(); progress && !signal.aborted && performance.now() < endMs; progress = next()) {
      const { campaign } = progress;
      const seed = firstSeed + progress.started++;
      const result = await worker.run({ campaign: campaign.name, seed });
      if (signal.aborted) return;
      progress.add(result);
      for (const { message, command = campaign.command(seed) } of result.outcome.failures)
        onFinding({ campaign: campaign.name, command, message });
    }
  }

  const workers = Array.from({ length: options.workers }, () => new Worker(options.worker));
  const stop = (): void => {
    for (const worker of workers) worker.stop();
  };
  signal.addEventListener("abort", stop);
  await Promise.all(workers.map(work)).finally(stop);
  return all;
}
