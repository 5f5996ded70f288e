import { sleep } from "../../runtime/async/sleep.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { Replica } from "../replica.ts";

// The last handoff of a decommissioned node, so that writes that were in flight aren't lost with it.

/** How long a node that is no longer a member waits until others have its last writes. */
const HAND_OVER_MS = 10_000;
/** A follower has nothing to hand over, but it may still be forwarding the response to its own removal. */
const LAST_RESPONSES_MS = 1_000;
const POLL_MS = 100;

/** Hands over what was being written when the node left, before the node stops. */
export async function finalHandoff(env: Env, replica: Replica, why: string): Promise<string> {
  env.log.warn("node.gone", { why });
  replica.owners.notServing ??= `${why}: use another node`;
  if (replica.owners.isFollower) return sleep(env.timers, LAST_RESPONSES_MS).then(() => why);
  const untilMs = env.clock.monotonicMs() + HAND_OVER_MS;
  const waitUntil = async (condition: () => boolean): Promise<boolean> => {
    while (!condition() && env.clock.monotonicMs() < untilMs) await sleep(env.timers, POLL_MS);
    return condition();
  };
  const isWritten = await waitUntil(() => replica.status().queueDepth === 0);
  // Later entries are stored at their writers. Without this fixed target, the wait would never end under load.
  const target = replica.written();
  void replica.syncNow(); // the next scheduled round may be too late to learn what the peers have
  if (!isWritten || !(await waitUntil(() => replica.isHandedOver(target))))
    env.log.error("node.not-handed-over", {
      detail: "the data directory may have writes that no other node has: keep it",
    });
  return why;
}
