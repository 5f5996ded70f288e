import type { CommandRequest } from "../../src/cluster/control-plane/api.ts";
import { initialPlacement } from "../../src/cluster/placement/balancer/initial-placement.ts";
import { homeNamed } from "../../src/core/metadata/resharding.ts";
import type { ControlState } from "../../src/core/metadata/state.ts";
import { present } from "../../src/kernel/assert.ts";
import { HOME } from "./home-plan.ts";

/** The command that begins the run's one resharding, or that turns it back. Null once it has ended: the checkers know two generations. */
export function nextResharding(state: ControlState, shards: number): CommandRequest | null {
  const home = present(homeNamed(state, HOME), "the home was made");
  const { resharding, reshardings } = state.sharding ?? {};
  const wish = { kind: "reshard", home: HOME, by: "tester", reason: null, ifVersion: home.version } as const;
  if (resharding) return { ...wish, shards: state.homes.get(resharding.from)?.shards ?? 0, holders: [] };
  return reshardings ? null : { ...wish, shards, holders: initialPlacement(state, { ...home, shards }) };
}
