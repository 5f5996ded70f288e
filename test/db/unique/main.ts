// npm run -s sim:unique -- A..B

import { tallySeeds } from "../../sim/tally-seeds.ts";
import { liveWithUniqueKeys } from "./life.ts";

await tallySeeds(liveWithUniqueKeys);
