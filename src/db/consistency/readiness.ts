import { ProblemError } from "../../kernel/problem-error.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import { pollUntil } from "../../runtime/async/timeout.ts";
import { clientAddressOf, urlOf } from "../addresses.ts";
import type { LocalShard } from "../local-shard.ts";

// The read barrier after a start. A node with old data is missing other nodes' latest writes, so it serves no read until it catches up.
//
// A stream outlasts the check at its start: later a peer's link may come up, or snapshots may bring an atomic batch in parts. So a stream
// passes the barrier again before each part that its reader takes as complete (I17). A stream that its reader can resume calls
// `mayContinue`, and ends if it may not. Any other stream calls `mustBeReadable`, and fails.

/** Long enough for links to other nodes to come up, and to learn which nodes are down. */
export const WAIT_MS = 4_000;

const POLL_MS = 100;

/** True if this node may serve a read. Throws Unavailable if this node is not an owner, because such a node serves no reads at all.
 *  @param together whether the read needs several records that belong together */
export function isReadable({ replica }: LocalShard, together = false): boolean {
  if (replica.readiness.check(together).ready) return true;
  replica.owners.mustServe();
  return false;
}

/** Waits until this node may serve reads itself. For requests that can't be forwarded: long streams, and writes that depend on this
 *  node's data. Throws 503 `catching-up`. */
export async function mustBeReadable(local: LocalShard, together = false): Promise<void> {
  await untilReadable(local, async () => null, together);
}

/** Waits until a stream may continue. If this returns false, the stream must end, so that its reader resumes at another replica. */
export function mayContinue(
  { env, replica }: Pick<LocalShard, "env" | "replica">,
  together: boolean,
): Promise<boolean> {
  return pollUntil(env, () => replica.readiness.check(together).ready, WAIT_MS);
}

/** Like `mustBeReadable` with `together`, for a stream whose start takes time to prepare. A starting node is ready while it reaches no peer, but not once
 *  a peer's link has come up. If that happens during `prepare`, this function waits and prepares again. Throws 503 `catching-up`. */
export async function prepareWhileReadable<T>(local: LocalShard, prepare: () => Promise<T>): Promise<T> {
  const untilMs = local.env.clock.monotonicMs() + WAIT_MS;
  for (;;) {
    await untilReadable(local, async () => null, true, untilMs);
    const prepared = await prepare();
    if (isReadable(local, true)) return prepared;
  }
}

/** Calls `tryElsewhere` until it returns a response, or until this node may serve reads itself. Throws 503 `catching-up`. */
export async function untilReadable<T>(
  local: LocalShard,
  tryElsewhere: () => Promise<T | null>,
  together = false,
  untilMs: number = local.env.clock.monotonicMs() + WAIT_MS,
): Promise<T | null> {
  const { clock, timers } = local.env;
  while (!isReadable(local, together)) {
    const response = await tryElsewhere();
    if (response) return response;
    if (clock.monotonicMs() >= untilMs) throw catchingUp(local);
    await sleep(timers, POLL_MS);
  }
  return null;
}

function catchingUp(local: LocalShard): ProblemError {
  const alive = new Set<string>(local.members().flatMap(({ id, state }) => (state === "alive" ? [id] : [])));
  const [ready] = [...local.others.reports]
    .filter(([node, report]) => report.ready && alive.has(node))
    .map(([node]) => node);
  const address = ready === undefined ? null : clientAddressOf(local, ready);
  const advice = address ? `ask ${ready}, at ${urlOf(local, address)}, or try again` : "try again";
  return new ProblemError("catching-up", `this node has old data and is catching up with the others: ${advice}`, {
    members: { ready: ready ?? null },
  });
}
