import { it } from "vitest";
import { seedsFor } from "../../seed.ts";
import { runModelChecks } from "./model-checks.ts";

const SEEDS = seedsFor("expiry model", { gate: 4, all: 40, campaign: process.env.EXPIRY_SEEDS });

it.each(SEEDS)("values expire as the rules say, also when their bucket moves: seed %i", (seed) => runModelChecks(seed));
