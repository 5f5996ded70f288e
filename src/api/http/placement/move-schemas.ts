import { z } from "@hono/zod-openapi";
import { PHASES } from "../../../core/metadata/moves.ts";
import { regionChanges, warnings } from "./schemas.ts";

// Schemas of the responses about buckets that move between homes.

const count = z.int().min(0);
const ofBucket = { bucket: z.string(), from: z.string(), to: z.string() };

export const move = z
  .object({
    id: z.string(),
    kind: z.literal("move"),
    ...ofBucket,
    state: z.enum(["running", "paused", "done", "cancelled"]),
    phase: z.enum(PHASES).nullable(),
    started: z.string(),
    finished: z.string().nullable(),
    coordinator: z.string().nullable(),
    progress: z.object({ done: count, total: count.nullable(), unit: z.literal("records") }).nullable(),
    lastRoundMs: count.nullable(),
    waitsFor: z.string().nullable(),
  })
  .openapi("Move");

export const moves = z.object({ moves: z.array(move) }).openapi("Moves");

const trial = z
  .object({
    dryRun: z.literal(true),
    ...ofBucket,
    records: count.nullable(),
    unreachable: z.array(z.string()),
    regionChanges,
    warnings,
  })
  .openapi("MoveTrial");

export const moveOrTrial = z.union([move, trial]);
