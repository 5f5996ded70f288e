import type { Clock } from "../../runtime/env/env.ts";
import type { RequestStats } from "../metrics/request-stats.ts";

const WINDOW_MS = 100;
/** More than the parts of large uploads reach by themselves. */
const BUSY_PER_SECOND = 50;

/** Returns a function that tells bulk work whether the node has been answering many requests since about the call before. */
export function watchRequestRate(
  requests: Pick<RequestStats, "answered">,
  clock: Pick<Clock, "monotonicMs">,
): () => boolean {
  let last = { atMs: clock.monotonicMs(), answered: requests.answered, isBusy: false };
  return () => {
    const [atMs, { answered }] = [clock.monotonicMs(), requests];
    if (atMs - last.atMs >= WINDOW_MS)
      last = { atMs, answered, isBusy: 1_000 * (answered - last.answered) >= BUSY_PER_SECOND * (atMs - last.atMs) };
    return last.isBusy;
  };
}
