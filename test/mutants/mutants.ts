// Plausible wrong forms of the rules, as small patches. The tests must find each of them; a survivor is a missing test.

import type { Mutant } from "./mutant.ts";
import { ofTheControl } from "./of-the-control.ts";
import { ofTheDerived } from "./of-the-derived.ts";
import { ofTheDevices } from "./of-the-devices.ts";
import { ofTheDocuments } from "./of-the-documents.ts";
import { ofTheDriver } from "./of-the-driver.ts";
import { ofTheDuplicates } from "./of-the-duplicates.ts";
import { ofTheFolds } from "./of-the-folds.ts";
import { ofTheGossip } from "./of-the-gossip.ts";
import { ofTheHomes } from "./of-the-homes.ts";
import { ofTheLargeRows } from "./of-the-large-rows.ts";
import { ofTheLifetime } from "./of-the-lifetime.ts";
import { ofTheLines } from "./of-the-lines.ts";
import { ofTheMoves } from "./of-the-moves.ts";
import { ofTheNode } from "./of-the-node.ts";
import { ofTheObjects } from "./of-the-objects.ts";
import { ofThePages } from "./of-the-pages.ts";
import { ofThePlane } from "./of-the-plane.ts";
import { ofThePromises } from "./of-the-promises.ts";
import { ofTheRaft } from "./of-the-raft.ts";
import { ofTheRedis } from "./of-the-redis.ts";
import { ofTheRemovals } from "./of-the-removals.ts";
import { ofTheReplays } from "./of-the-replays.ts";
import { NOT_EXPRESSIBLE, ofTheModel, ofTheRules } from "./of-the-rules.ts";
import { ofTheShares } from "./of-the-shares.ts";
import { ofTheSnapshots } from "./of-the-snapshots.ts";
import { ofTheStore } from "./of-the-store.ts";
import { ofTheTtls } from "./of-the-ttls.ts";
import { ofTheKernel, ofTheTypes } from "./of-the-types.ts";
import { ofTheUpkeep } from "./of-the-upkeep.ts";
import { ofTheVectors } from "./of-the-vectors.ts";
import { ofTheWatermarks } from "./of-the-watermarks.ts";

export const MUTANTS: readonly Mutant[] = [
  ...ofTheModel,
  ...ofTheRules,
  ...ofTheKernel,
  ...ofTheTypes,
  ...ofTheNode,
  ...ofTheStore,
  ...ofTheUpkeep,
  ...ofTheSnapshots,
  ...ofTheLargeRows,
  ...ofThePages,
  ...ofTheTtls,
  ...ofTheVectors,
  ...ofTheWatermarks,
  ...ofTheDocuments,
  ...ofTheGossip,
  ...ofTheRaft,
  ...ofTheDriver,
  ...ofTheControl,
  ...ofThePlane,
  ...ofThePromises,
  ...ofTheReplays,
  ...ofTheLifetime,
  ...ofTheMoves,
  ...ofTheHomes,
  ...ofTheObjects,
  ...ofTheDerived,
  ...ofTheDevices,
  ...ofTheRemovals,
  ...ofTheFolds,
  ...ofTheShares,
  ...ofTheDuplicates,
  ...ofTheLines,
  ...ofTheRedis,
];

/** Every mutant of the model, by name: those here and those that can't be. */
export const MODEL_NAMES: readonly string[] = [
  ...ofTheModel.map((mutant) => mutant.name).filter((name) => !name.startsWith("token-ignored")),
  "token-only-dots",
  ...Object.keys(NOT_EXPRESSIBLE),
];
