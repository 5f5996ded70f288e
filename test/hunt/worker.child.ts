// A worker of the hunt: runs one seed after another, so that V8 compiles the product only once.
// Its argument is the URL of the module with the campaigns.

import { existsSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { cpuMsWithChildren } from "../cpu-times.ts";
import type { CampaignModule, Outcome } from "./campaign.ts";
import type { Job, JobResult } from "./worker.ts";

/** Only Linux reports the CPU time of child processes. Elsewhere, the elapsed time is the better estimate. */
const usedMs = existsSync("/proc/self/stat") ? cpuMsWithChildren : () => performance.now();

const { campaignsIn }: CampaignModule = await import(process.argv[2] as string);
const campaigns = campaignsIn(process.cwd());

async function outcomeOf({ campaign, seed }: Job): Promise<Outcome> {
  try {
    const found = campaigns.find(({ name }) => name === campaign);
    if (!found) throw new Error(`the worker has no campaign ${campaign}`);
    return await found.run(seed);
  } catch (error) {
    return { failures: [{ message: (error instanceof Error && error.stack) || String(error) }] };
  }
}

async function run(job: Job): Promise<void> {
  const beforeMs = usedMs();
  // If the seed waits for something that can never happen, the process ends at once, and not at the timeout.
  process.channel?.unref();
  const outcome = await outcomeOf(job);
  // An unhandled rejection must end the process while its own seed is still the current one.
  await setImmediate();
  process.channel?.ref();
  process.send?.({ outcome, cpuMs: usedMs() - beforeMs, rssBytes: process.memoryUsage.rss() } satisfies JobResult);
}

process.on("message", (job: Job) => void run(job));
process.on("disconnect", () => process.exit());
