import { nameOfHome } from "../../../core/metadata/generations.ts";
import { homeOf } from "../../../core/metadata/homes.ts";
import { type ControlState, sorted } from "../../../core/metadata/state.ts";
import type { AgreedTable } from "../../../core/metadata/tables.ts";
import { type Reads, sees, type TableOwnerState, type TableStatus } from "../api.ts";
import { stateOf } from "../table-state.ts";
import type { NamedState } from "./rpc.ts";
import { tableOwnersOf } from "./table-owners.ts";

// Gathers the status of tables from the nodes that keep them.

const FURTHEST_FIRST: readonly TableOwnerState["state"][] = ["ready", "building", "failed", "unreachable"];

/** Returns the tables that a node keeps; null if it can't be reached. */
export type StatesAt = (node: string) => Promise<readonly NamedState[] | null>;

/** The tables that a caller may read. Each keeper is asked once. */
export function statusesIn(
  state: ControlState,
  { self, reads }: { readonly self: string; readonly reads: Reads },
  statesAt: StatesAt,
): Promise<TableStatus[]> {
  const asked = new Map<string, ReturnType<StatesAt>>();
  const stateAt = async (node: string, { table, version }: AgreedTable): Promise<TableOwnerState> => {
    if (!asked.has(node)) asked.set(node, statesAt(node));
    const states = await asked.get(node);
    if (!states) return { node, ...stateOf(null), state: "unreachable" };
    const found = states.find((one) => one.table === table && one.version === version) ?? stateOf(null);
    return {
      node,
      state: found.state,
      done: found.done,
      total: found.total,
      behind: found.behind,
      problem: found.problem,
    };
  };
  const statusOf = async (table: AgreedTable): Promise<TableStatus> => {
    const home = homeOf(state, table.declaration.bucket);
    const nodes = home ? tableOwnersOf(state.members, home) : [self];
    const keepers = await Promise.all(nodes.map((node) => stateAt(node, table)));
    const kept = home && { kept: { home: nameOfHome(home.home), keepers } };
    const rank = (keeper: TableOwnerState): number => FURTHEST_FIRST.indexOf(keeper.state);
    const [best] = [...keepers].sort((a, b) => rank(a) - rank(b) || b.done - a.done);
    if (!best || best.state === "unreachable")
      return { ...table, ...stateOf(null), state: "failed", problem: "no keeper can be reached", ...kept };
    const { node: _, ...progress } = best;
    return { ...table, ...progress, state: best.state, ...kept };
  };
  const readable = sorted(state.tables).filter((table) => sees(reads, table));
  return Promise.all(readable.map(statusOf));
}
