import { describeSeeds } from "./seeds.ts";

// `npm test` has a time budget and the cost of seeds varies widely, so it always runs the same one.
describeSeeds([{ seed: 1, small: true }]);
