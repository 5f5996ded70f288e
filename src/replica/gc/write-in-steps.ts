import type { GcWrite } from "../types/records.ts";
import type { Pipeline } from "../write/pipeline.ts";

/** Commits background writes in small transactions, so that clients' writes wait little. Resolves with the number of
 *  records that have changed. */
export async function writeInSteps(pipeline: Pipeline, writes: readonly GcWrite[]): Promise<number> {
  let changed = 0;
  for (const step of pipeline.stepsOf(writes)) {
    const results = await pipeline.writeInBackground(step);
    changed += results.filter((result) => !(result instanceof Error) && result.entry).length;
  }
  return changed;
}
