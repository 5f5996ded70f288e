import { gauge, type Metrics } from "./sources.ts";

// No metric has a label for each shard: a cluster may have a thousand. They are absent in a cluster without homes.
export const SHARD_METRICS: Metrics = {
  starling_shards_held: gauge("Shards of which this node has a folder.", ({ homes }) => homes?.held ?? null),
  starling_shards_not_ready: gauge(
    "Shards that this node holds and can't serve yet.",
    ({ homes }) => homes?.notReady ?? null,
  ),
  starling_shards_short_of_copies: gauge(
    "Shards of all homes with fewer ready holders than their home asks for, as this node has heard.",
    ({ homes }) => homes?.shortOfCopies ?? null,
  ),
  starling_shards_changing: gauge(
    "Shards of all homes at which a holder comes or goes.",
    ({ homes }) => homes?.changing ?? null,
  ),
  starling_homes_needing_nodes: gauge(
    "Homes that need another node now or soon. GET /cluster/homes says where.",
    ({ homes }) => homes?.needingNodes ?? null,
  ),
};
