import type { Config } from "./config/types.ts";
import { makeWaitingRoom } from "./http/door/waiting-room.ts";
import type { Wait } from "./joining/wait.ts";
import { Waits } from "./plane/waits.ts";
import type { World } from "./world/world.ts";

const LOOK_MS = 1_000;

export interface WaitingOptions<T> {
  readonly config: Omit<Config, "cluster">;
  readonly world: Pick<World, "clock" | "timers" | "network" | "log">;
  readonly wait: Wait<T>;
  /** Resolves when the node should stop waiting. */
  readonly stopped: Promise<unknown>;
}

/** Waits until `look` finds what this node needs before it can start. Meanwhile it says so in the log and to clients that ask.
 *  Returns null if it was told to stop first. Rejects if its address can't be bound. */
export async function waitForIt<T>({ config, world, wait, stopped }: WaitingOptions<T>): Promise<T | null> {
  const waits = new Waits(world, "node.waiting", 0);
  let isStopped = false;
  const stop = stopped.then(() => {
    isStopped = true;
    return null;
  });
  const { requestTimeoutMs, headerBytes, connections } = config.limits;
  const room = makeWaitingRoom(config, () => wait.why(), wait.open);
  const listener = await world.network.serveHttp(config.client.bind, room, {
    requestTimeoutMs,
    headerBytes,
    connections,
  });
  try {
    for (;;) {
      const found = await Promise.race([wait.look(), stop]);
      if (found !== null || isStopped) return found;
      waits.say(wait.why());
      const pause = new Promise<void>((resolve) => {
        world.timers.after(LOOK_MS, resolve);
      });
      await Promise.race([stop, pause]);
    }
  } finally {
    await listener.close();
  }
}
