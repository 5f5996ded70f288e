import { describeSeeds, halfOfCases } from "./seeds.ts";

// A file of its own, for the other worker.
describeSeeds(halfOfCases(1));
