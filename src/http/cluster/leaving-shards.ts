import { nodesOf } from "../../control/homes.ts";
import type { ControlState } from "../../control/state.ts";
import { allShards, holdersOf } from "../../placement/map.ts";
import { listed } from "../../placement/planning/notes.ts";
import type { Api } from "../api/api.ts";
import type { View } from "../call/json.ts";
import { outlook, transferView } from "./transfers.ts";

// What the calls about a leaving member say of its shards. Without homes they say nothing.

export interface DrainedShards {
  readonly progress: { readonly shardsLeft?: number; readonly bytesLeft?: number; readonly transfers?: View };
  readonly problems: readonly string[];
}

export function shardsOfDrain(api: Api, node: string): DrainedShards {
  const { state } = api.plane;
  if (!state?.homes.size) return { progress: {}, problems: [] };
  const { moving, plan } = outlook(api, false);
  const its = moving.filter(({ from }) => from === node);
  const held = allShards(state).filter((shard) => nodesOf(holdersOf(state, shard) ?? { holds: [] }).includes(node));
  const bytesLeft = its.reduce((sum, one) => sum + one.bytesLeft, 0);
  return {
    progress: { shardsLeft: held.length, bytesLeft, transfers: its.map(transferView) },
    problems: plan.notes.filter((note) => note.includes(`: ${node} `)),
  };
}

export interface LastCopies {
  readonly shards?: readonly string[];
  /** Continues a sentence about what may be lost. */
  readonly sentence: string;
}

/** The shards of which only this member has a copy. */
export function lastCopiesAt(state: ControlState, node: string): LastCopies {
  if (state.homes.size === 0) return { sentence: "" };
  const shards = allShards(state)
    .filter((shard) => String(holdersOf(state, shard)?.holds) === node)
    .map(({ name }) => name);
  const sentence = `. ${node} has the last copy of ${listed(shards)}: all records there are lost, and these shards begin anew, empty`;
  return { shards, sentence: shards.length === 0 ? "" : sentence };
}
