// npm run -s sim:redis -- A..B

import { tallySeeds } from "../../sim/tally-seeds.ts";
import { liveWithRedis } from "./life.ts";

await tallySeeds(liveWithRedis);
