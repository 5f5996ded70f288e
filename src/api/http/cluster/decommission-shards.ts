import { listed } from "../../../cluster/placement/balancer/plan-warnings.ts";
import { allShards, holdersOf } from "../../../cluster/placement/shard-map.ts";
import { nodesOf } from "../../../core/metadata/homes.ts";
import { mayLoseQuorumWrites } from "../../../core/metadata/quorum-overlap.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import type { View } from "../../../db/api.ts";
import { reportsAt } from "../../health/shards.ts";
import type { Api } from "../handler/api.ts";
import { forecastTransfers, transferView } from "./transfers.ts";

// Describes the shards of a leaving member, for the responses to drains and removals. In a cluster without homes, the results are empty.

export interface DrainedShards {
  readonly progress: { readonly shardsLeft?: number; readonly bytesLeft?: number; readonly transfers?: View };
  readonly problems: readonly string[];
}

export function shardsOfDrain(api: Api, node: string): DrainedShards {
  const { state } = api.plane;
  if (!state?.homes.size) return { progress: {}, problems: [] };
  const { moving, plan } = forecastTransfers(api, false);
  const outgoing = moving.filter(({ from }) => from === node);
  const held = allShards(state).filter((shard) => nodesOf(holdersOf(state, shard) ?? { holds: [] }).includes(node));
  const bytesLeft = outgoing.reduce((sum, transfer) => sum + transfer.bytesLeft, 0);
  return {
    progress: { shardsLeft: held.length, bytesLeft, transfers: outgoing.map(transferView) },
    problems: plan.notes.filter((note) => note.includes(`: ${node} `)),
  };
}

export interface LastReplicas {
  readonly shards?: readonly string[];
  /** Continues a sentence about what may be lost. */
  readonly sentence: string;
}

/** The shards of which only this member has a replica. */
export function lastReplicasAt(state: ControlState, node: string): LastReplicas {
  if (state.homes.size === 0) return { sentence: "" };
  const shards = allShards(state)
    .filter((shard) => String(holdersOf(state, shard)?.holds) === node)
    .map(({ name }) => name);
  const sentence = `. ${node} has the last copy of ${listed(shards)}: all records there are lost, and these shards restart empty`;
  return { shards, sentence: shards.length === 0 ? "" : sentence };
}

/** Continues a sentence about what may be lost, with the shards in which the balancer would refuse to replace this member. */
export function quorumLossAt(api: Api, state: ControlState, node: string): string {
  const atRisk = allShards(state).filter((shard) => {
    const holds = holdersOf(state, shard)?.holds ?? [];
    const ready = holds.flatMap((holder) => {
      const report = reportsAt(api)(holder)?.shards.get(shard.number);
      return holder !== node && report?.isReady ? [report.syncedAmong] : [];
    });
    return holds.length > 1 && holds.includes(node) && mayLoseQuorumWrites(holds, ready);
  });
  if (atRisk.length === 0) return "";
  return `. The other holders of ${listed(atRisk.map(({ name }) => name))} may be missing writes that were confirmed at w=quorum: the removal accepts that loss, and reads at r=quorum won't reveal it`;
}
