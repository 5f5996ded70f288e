import { type Plan, plan } from "../../../cluster/placement/balancer/planner.ts";
import {
  progressOf,
  type RebalanceProgress,
  type TransferProgress,
} from "../../../cluster/placement/balancer/progress.ts";
import type { View } from "../../../db/api.ts";
import type { Api } from "../handler/api.ts";
import { stateOf } from "../handler/control.ts";

// The shards that move between nodes, as rebalances and drains show them.

export interface RebalanceForecast extends RebalanceProgress {
  readonly plan: Plan;
}

const NO_PLAN: Plan = { corrections: [], transfers: [], notes: [], served: [], obsolete: [] };

/** Each node has the table and the reports, so it plans as the leader does. */
export function outlook(api: Api, isAsked: boolean): RebalanceForecast {
  const state = stateOf(api);
  if (state.homes.size === 0 || !api.placement) return { plan: NO_PLAN, moving: [], bytesLeft: 0, leftMs: 0 };
  const facts = api.placement.balancer.facts(state);
  const planned = plan(facts, isAsked);
  return { plan: planned, ...progressOf(facts, planned, api.env.clock.wallMs()) };
}

export function transferView({ shard, from, to, state, cause, why, waits, bytes, bytesLeft }: TransferProgress): View {
  return { shard: shard.name, from, to, state, cause, why, waits, bytes, bytesLeft };
}
