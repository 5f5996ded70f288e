import { setTimeout as sleep } from "node:timers/promises";
import { CliError } from "../framework/exit.ts";

// A configuration is often applied right after a cluster has started, while its nodes still join the Raft group or connect.

const PATIENCE_MS = 10_000;
const PAUSE_MS = 250;

/** Repeats a request for some seconds while it gets status 503, which says that it had no effect. */
export async function withRetries<T>(request: () => Promise<T>): Promise<T> {
  for (const untilMs = Date.now() + PATIENCE_MS; ; await sleep(PAUSE_MS)) {
    try {
      return await request();
    } catch (error) {
      if (Date.now() > untilMs || !(error instanceof CliError && /\(503 [\w-]+\)$/.test(error.message))) throw error;
    }
  }
}
