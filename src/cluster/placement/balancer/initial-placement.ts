import type { Home, HomeSettings } from "../../../core/metadata/homes.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { withAllPresent } from "./inputs.ts";
import { PlannedLayout } from "./planned-layout.ts";
import { addMissing, addToAll } from "./required-transfers.ts";

// The initial placement of a new home's shards, by the balancer's own rules.

/** No home can have this name. */
const NEW_HOME = "";

/** The holders of each shard of a new home: in different zones if there are several, and spread according to the nodes' weights. */
export function initialPlacement(state: ControlState, settings: HomeSettings): string[][] {
  const holders = Array.from({ length: settings.shards }, () => ({ holds: [] }));
  const home: Home = { ...settings, home: NEW_HOME, version: 0, first: (state.sharding?.made ?? 0) + 1, holders };
  const inputs = withAllPresent({ ...state, homes: new Map(state.homes).set(NEW_HOME, home) }, { of: () => undefined });
  // The command refuses a node with too many shards and says why. A limit here would silently leave replicas out.
  const layout = new PlannedLayout(inputs, { countsLoad: false, shardsOfNodeMax: Number.POSITIVE_INFINITY });
  return layout.shards
    .filter((planned) => planned.home === home)
    .map((planned) => {
      addMissing(layout, planned);
      addToAll(layout, planned);
      return [...planned.members].map(({ id }) => id);
    });
}
