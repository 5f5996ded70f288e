import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import type { ControlState } from "../../core/metadata/state.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { Unavailable } from "../../replica/types/unavailable.ts";
import type { Context } from "../context.ts";
import { type LocalShard, livesHere } from "../local-shard.ts";
import { INTERNAL, problemOf } from "../problems.ts";
import { whileUnmoved } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";

// Helpers for range operations over shards. The data without a home is one local shard. That shard is never reported as missing, so its
// errors become the errors of the whole operation.

/** The control state, if the cluster has homes. Without homes no bucket moves, and all data is at this node. */
export function stateWithHomes({ plane: { state }, placement }: LocalShard): ControlState | null {
  return placement && state && state.homes.size > 0 ? state : null;
}

/** True for the shards of a bucket without a home. */
export function isEverywhere([first]: readonly Shard[]): boolean {
  return first?.number === EVERYWHERE.number;
}

/** To be called after a scan. A replica hides a bucket as soon as it has moved away, so the scan may have missed keys. */
export function mustLiveHere(local: LocalShard, bucket: string): void {
  if (!livesHere(local, bucket)) throw new Unavailable("moved", `bucket ${bucket} has just moved: try again`);
}

/** Like `whileUnmoved`, but also works on a node that has no control state yet. */
export function readUnmoved<T>(router: Router, read: () => Promise<T>): Promise<T> {
  return stateWithHomes(router.everywhere) ? whileUnmoved(router, read) : read();
}

/** A shard's error as its holder would report it, for calls that have changed data and must still report their progress. */
export function asProblem({ env }: LocalShard, { requestId }: Context, error: unknown): ProblemError {
  if (error instanceof ProblemError) return error;
  const known = problemOf(error)?.problem;
  const failure = error instanceof Error ? (error.stack ?? error.message) : String(error);
  if (!known) env.log.error("http.failed", { request: requestId, failure });
  const { type, detail, status } = known ?? INTERNAL;
  return new ProblemError(type, detail, { status });
}
