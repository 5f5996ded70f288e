import type { ResponseOf } from "../../api/http/response-types.ts";
import type { NodeView } from "../framework/node-discovery.ts";
import { formatCount } from "../output/format.ts";

/** What one node knows about the others at a moment. */
export interface ClusterObservation {
  readonly nodes: readonly NodeView[];
  /** Since when the queried node's link to each other node has been up or down. */
  readonly linkedSince: ReadonlyMap<string, string | undefined>;
}

/** While clients write, some entries are in flight at every check. If their number stays small for this long, and isn't always the same,
 *  the node has caught up. */
const BUSY_MS = 2_000;
const IN_FLIGHT_MAX = 1_000;

interface Finding {
  /** Null: nothing is missing. */
  readonly missing: string | null;
  /** The entries in flight. Present if the node counts as caught up once this finding has lasted for `BUSY_MS`. */
  readonly inFlight?: number;
}

/** Determines from repeated observations whether a node is alive, linked and caught up. */
export class ReadinessCheck {
  readonly #node: string;
  #held: { readonly sinceMs: number; readonly counts: Set<number> } | null = null;
  #report: FollowerView["condition"] | undefined;

  constructor(node: string) {
    this.#node = node;
  }

  /** @returns what is missing, in a few words; null if nothing is */
  check(observation: ClusterObservation, nowMs: number): string | null {
    const { missing, inFlight } = findingOf(this.#node, observation);
    if (inFlight === undefined) this.#held = null;
    else {
      this.#held ??= { sinceMs: nowMs, counts: new Set() };
      this.#held.counts.add(inFlight);
      const isStuck = this.#held.counts.size === 1;
      if (!isStuck && nowMs - this.#held.sinceMs >= BUSY_MS) return null;
    }
    return missing;
  }

  checkFollower(follower: FollowerView): string | null {
    const previous = this.#report;
    this.#report = follower.condition;
    return missingAtFollower(follower, previous);
  }
}

function findingOf(node: string, { nodes, linkedSince }: ClusterObservation): Finding {
  const view = nodes.find(({ id }) => id === node);
  if (!view) return { missing: "the cluster doesn't know it yet" };
  if (view.shardsNotReady) return { missing: `${view.shardsNotReady} of its shards are not ready` };
  if (view.objectsMissingFiles)
    return { missing: `the files of ${view.objectsMissingFiles} objects have not arrived yet` };
  if (view.self) return ownFinding(nodes);
  const { state, memberState, lag, condition } = view;
  const reportedBehind = condition?.behindEntries ?? 0;
  const behindText = reportedBehind > 0 ? `, and is missing ${formatCount(reportedBehind)} entries` : "";
  if (state !== "alive") return { missing: `gossip reports it as ${state}` };
  if (memberState === "joining") return { missing: `it is joining${behindText}` };
  if (lag?.link !== "up") return { missing: `the link to it is ${lag?.link ?? "not there yet"}` };
  const since = linkedSince.get(node);
  // A report from before the link came up may be from the node's previous process.
  if (!condition || since === undefined || Date.parse(condition.asOf) < Date.parse(since))
    return { missing: "it has not reported its condition yet" };
  if (!condition.ready)
    return { missing: [`it is not ready${behindText}`, ...condition.checks.map(({ detail }) => detail)].join("; ") };
  // The next node must not stop before this one serves its shards again.
  const shards = condition.checks.find(({ name }) => name === "shards");
  if (shards) return { missing: `its shards are not healthy: ${shards.detail}` };
  const objects = condition.checks.find(({ name }) => name === "objects");
  if (objects) return { missing: `its files are incomplete: ${objects.detail}` };
  return findingFromCounts(Math.max(lag.to ?? 0, reportedBehind), lag.from ?? 0);
}

type FollowerView = NonNullable<ResponseOf<"GET /cluster/status">["followers"]>[number];

/** A member knows a follower only by its link and its reports, and the link of a frozen follower stays open for a while.
 *  @param previous the follower's report at the previous check */
function missingAtFollower(
  { linked, condition }: FollowerView,
  previous: FollowerView["condition"] | undefined,
): string | null {
  if (linked === null)
    return "the queried node is a follower too, and knows nothing about it: use --node with a member";
  if (!linked) return "it has no link to the queried node";
  if (!condition) return "it has not reported its condition yet";
  if (!condition.ready) return ["it is not ready", ...condition.checks.map(({ detail }) => detail)].join("; ");
  const { missing, inFlight } = findingFromCounts(condition.behindEntries ?? 0, 0);
  if (previous === undefined || previous?.asOf === condition.asOf)
    return missing ?? "its next report has not arrived yet";
  const isMoving = inFlight !== undefined && previous !== null && previous.digest !== condition.digest;
  return isMoving ? null : missing;
}

/** The finding when the queried node is itself the node that the command waits for. */
function ownFinding(nodes: readonly NodeView[]): Finding {
  const others = nodes.filter(({ self, owner }) => owner && !self);
  const alive = others.filter(({ state }) => state === "alive");
  if (others.length > 0 && alive.length === 0) return { missing: "it reaches no other node" };
  const unlinked = alive.filter(({ lag }) => lag?.link !== "up").map(({ id }) => id);
  if (unlinked.length > 0) return { missing: `it has no link to ${unlinked.join(", ")}` };
  const max = (counts: readonly (number | null | undefined)[]): number =>
    Math.max(0, ...counts.map((count) => count ?? 0));
  return findingFromCounts(max(alive.map(({ lag }) => lag?.from)), max(alive.map(({ lag }) => lag?.to)));
}

function findingFromCounts(toReceive: number, toSend: number): Finding {
  const entries = toReceive + toSend;
  if (entries === 0) return { missing: null };
  const missing = `it still has ${formatCount(toReceive)} entries to receive, and ${formatCount(toSend)} to send`;
  return { missing, ...(entries <= IN_FLIGHT_MAX && { inFlight: entries }) };
}
