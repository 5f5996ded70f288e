import type { World } from "../../world/world.ts";
import type { Replica } from "../replica.ts";

/** How long a node that is no longer a member waits until others have its last writes. */
const HAND_OVER_MS = 10_000;
const POLL_MS = 100;

/** Hands over what was being written when the node left, before the node stops. */
export async function handOver(world: World, replica: Replica, why: string): Promise<string> {
  world.log.warn("node.gone", { why });
  replica.owners.notServing ??= `${why}: use another node`;
  const untilMs = world.clock.monotonicMs() + HAND_OVER_MS;
  const comesTrue = async (isSo: () => boolean): Promise<boolean> => {
    while (!isSo() && world.clock.monotonicMs() < untilMs)
      await new Promise<void>((resolve) => {
        world.timers.after(POLL_MS, resolve);
      });
    return isSo();
  };
  const isWritten = await comesTrue(() => replica.status().queueDepth === 0);
  // What comes from now on is at those who write it: without a mark this would never end under load.
  const mark = replica.written();
  void replica.syncNow(); // the next round by itself may come too late to hear what others have
  if (!isWritten || !(await comesTrue(() => replica.isHandedOver(mark))))
    world.log.error("node.not-handed-over", {
      detail: "the data directory may have writes that no other node has: keep it",
    });
  return why;
}
