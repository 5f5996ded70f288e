import type { CommandOf } from "./commands.ts";
import { refuse } from "./refusals.ts";
import { MAX } from "./schemas.ts";
import { type ControlState, sorted } from "./state.ts";

/** Keeps one record for each node, however often it was restarted: the time before which its runs have ended only grows. */
export function endRuns(state: ControlState, command: CommandOf<"end-runs">, version: number): ControlState {
  const { node, beforeMs, sum, entries, isAnew } = command;
  const { members, removed, endedRuns } = state;
  const isKnown = (id: string): boolean => members.has(id) || removed.ids.has(id);
  if (!isKnown(node)) refuse("unknown-node", `${node} is no member, and no former one that is remembered`);
  const before = endedRuns.get(node);
  if (before && beforeMs <= before.beforeMs) return state;
  const edition = before && !isAnew ? before.edition : version;
  const next = new Map(endedRuns).set(node, { node, beforeMs, sum, entries, edition });
  // A restored cluster also has runs of nodes that it never had as members. Readers who come back with an older token are told more than
  // they need of whoever is forgotten here.
  const least = [...sorted(next)].sort((a, b) => Number(isKnown(a.node)) - Number(isKnown(b.node)));
  const former = least.find((line) => !members.has(line.node));
  if (next.size > MAX.endedRuns && former) next.delete(former.node);
  return { ...state, endedRuns: next };
}
