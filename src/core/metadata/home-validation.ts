import { InputError } from "../kernel/assert.ts";
import { nodesOf } from "./homes.ts";
import { type ControlState, sorted } from "./state.ts";

// Validates the homes of a state that didn't come from applying commands here.

/** Returns the state. Throws InputError `bad-state` if no command can have made its homes: a node that followed them would stop. */
export function validateHomes(state: ControlState): ControlState {
  const why = whyHomesUnsound(state);
  if (why !== null) throw new InputError("bad-state", why);
  return state;
}

function whyHomesUnsound({ homes, members }: Pick<ControlState, "homes" | "members">): string | null {
  let next = 1;
  for (const { home, first, shards, holders } of sorted(homes).sort((a, b) => a.first - b.first)) {
    if (holders.length !== shards) return `home ${home} has ${shards} shards, and holders for ${holders.length}`;
    if (first < next) return `the shards of home ${home} have the numbers of other shards`;
    next = first + shards;
    for (const nodes of holders.map(nodesOf)) {
      if (new Set(nodes).size < nodes.length) return `a shard of home ${home} names a holder twice`;
      const stranger = nodes.find((node) => !members.has(node));
      if (stranger !== undefined) return `${stranger} holds a shard of home ${home}, and is no member`;
    }
  }
  return null;
}
