import { setTimeout as sleep } from "node:timers/promises";
import { ResponseError } from "../framework/exit.ts";

// A configuration is often applied right after a cluster has started, while its nodes still join the Raft group or connect.

const PATIENCE_MS = 10_000;
const PAUSE_MS = 250;

/** Repeats a request for some seconds while it gets status 503, which says that it had no effect. */
export async function withRetries<T>(request: () => Promise<T>): Promise<T> {
  for (const untilMs = Date.now() + PATIENCE_MS; ; await sleep(PAUSE_MS)) {
    try {
      return await request();
    } catch (error) {
      const isFromNode = error instanceof ResponseError && error.type !== undefined;
      if (Date.now() > untilMs || !isFromNode || error.status !== 503) throw error;
    }
  }
}
