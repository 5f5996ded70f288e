import { compareText } from "../../kernel/bytes.ts";
import type { CommandOf } from "./commands.ts";
import type { Holders, Sharding } from "./homes.ts";
import type { RequestedTransfer } from "./rebalancing.ts";
import { refuse } from "./refusals.ts";
import type { ControlState } from "./state.ts";

// Commands that control the shard balancer. The functions work like those of member-commands.ts.

export function rebalance(state: ControlState, { order }: CommandOf<"rebalance">, version: number): ControlState {
  const { sharding } = state;
  if (!sharding) refuse("wrong-state", "there is no home, so no shard moves: every node holds all data");
  const pause = sharding.halt?.kind === "paused" ? sharding.halt : null;
  switch (order.what) {
    case "begin":
      return withRebalancing(withoutOperatorPlacements(state), { halt: pause, asked: order.asked });
    case "pause":
      return pause ? state : withRebalancing(state, { halt: { kind: "paused", since: version } });
    case "resume":
      return sharding.halt ? withRebalancing(state, { halt: null }) : state;
    case "cancel": {
      const halt = pause ?? { kind: "cancelled", since: version };
      return withRebalancing(withoutComing(state, sharding, version), { halt, newcomers: [], asked: [] });
    }
    case "forget":
      return withoutAsked(withoutNewcomers(state, order.newcomers), order.asked);
  }
}

/** A rebalance by an operator discards the operators' earlier placements of single shards. */
function withoutOperatorPlacements(state: ControlState): ControlState {
  const left = ({ placed, ...rest }: Holders): Holders => (placed?.cause === "load" ? { ...rest, placed } : rest);
  const homes = [...state.homes].map(([name, home]) => [name, { ...home, holders: home.holders.map(left) }] as const);
  return { ...state, homes: new Map(homes) };
}

/** Cancels all pending joins. No holder leaves before its replacement has joined, so each shard keeps its previous holders. */
function withoutComing(state: ControlState, sharding: Sharding, version: number): ControlState {
  const left = (holders: Holders): Holders => {
    const { change, ...settled } = holders;
    return change?.kind === "coming" ? settled : holders;
  };
  const homes = [...state.homes].map(([name, home]) => [name, { ...home, holders: home.holders.map(left) }] as const);
  return { ...state, homes: new Map(homes), sharding: { ...sharding, version } };
}

/** The state in which the balancer gives this member its share of the shards. */
export function withNewcomer(state: ControlState, node: string): ControlState {
  const { newcomers = [] } = state.sharding ?? {};
  if (state.homes.size === 0 || newcomers.includes(node)) return state;
  return withRebalancing(state, { newcomers: [...newcomers, node].sort(compareText) });
}

export function withoutNewcomers(state: ControlState, nodes: readonly string[]): ControlState {
  const { newcomers = [] } = state.sharding ?? {};
  const left = newcomers.filter((node) => !nodes.includes(node));
  return left.length === newcomers.length ? state : withRebalancing(state, { newcomers: left });
}

export function withoutAsked(
  state: ControlState,
  ended: readonly Pick<RequestedTransfer, "shard" | "to">[],
): ControlState {
  const { asked = [] } = state.sharding ?? {};
  const left = asked.filter(
    ({ shard, to }) => !ended.some((transfer) => transfer.shard === shard && transfer.to === to),
  );
  return left.length === asked.length ? state : withRebalancing(state, { asked: left });
}

interface Rebalancing {
  readonly halt?: NonNullable<Sharding["halt"]> | null;
  readonly newcomers?: string[];
  readonly asked?: RequestedTransfer[];
}

function withRebalancing(state: ControlState, changes: Rebalancing): ControlState {
  if (!state.sharding) return state;
  const { halt, newcomers = [], asked = [], ...rest } = { ...state.sharding, ...changes };
  const lists = { ...(newcomers.length > 0 && { newcomers }), ...(asked.length > 0 && { asked }) };
  return { ...state, sharding: { ...rest, ...lists, ...(halt && { halt }) } };
}
