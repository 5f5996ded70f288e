import { describeSeeds, halfOfCases } from "./seeds.ts";

describeSeeds(halfOfCases(0));
