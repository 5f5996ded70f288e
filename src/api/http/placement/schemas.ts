import { z } from "@hono/zod-openapi";
import { PHASES } from "../../../core/metadata/moves.ts";
import { transfer } from "../cluster/schemas.ts";
import { homeRequest } from "./home-changes.ts";
import { routingRequest } from "./routing.ts";

// Schemas of the responses about homes, the routing of reads, moves and rebalancing.

const count = z.int().min(0);

const nodes = z.array(z.string());
const shard = z.object({
  shard: z.string(),
  holds: nodes,
  ready: nodes.openapi({ description: "The holders that have recently reported that they are ready." }),
  wanted: count,
  converged: z.boolean().nullable().openapi({ description: "True if all holders have reported the same digest." }),
  bytes: count,
  records: count,
  change: z.object({ kind: z.enum(["coming", "going"]), node: z.string(), waits: z.string().nullable() }).optional(),
});
const homeFields = {
  ...homeRequest.shape,
  home: z.string(),
  version: count,
  publicHash: z.boolean().openapi({ description: "True if clients can compute the shard of a key." }),
  bytes: count,
  records: count,
  conflicts: count,
  moved: z.array(z.string()).openapi({ description: "Buckets that were moved here, whatever their names begin with." }),
  movedAway: z.array(z.string()).optional().openapi({
    description: "Buckets that were moved elsewhere, although their names begin with a prefix of this home.",
  }),
  resharding: z
    .object({
      fromShards: count,
      started: z.string(),
      progress: z.object({ done: count, total: count, unit: z.literal("buckets") }),
      waitsFor: z.string().nullable(),
    })
    .optional()
    .openapi({
      description: "Only until the home has reached `shards`. Holders and totals then cover the old shards, too.",
    }),
  holders: z.array(shard),
};
export const home = z.object({ ...homeFields, advice: z.array(z.string()).optional() }).openapi("Home");
export const homes = z.object({ version: count, homes: z.array(home), advice: z.array(z.string()) }).openapi("Homes");
export const regionChanges = z.array(z.string()).openapi({
  description:
    "A sentence for each part of the data that the change takes out of a region, or brings into another one.",
});
export const warnings = z
  .array(z.string())
  .openapi({ description: "What may prevent the change from having its intended effect." });
export const homeTrial = z
  .object({
    dryRun: z.literal(true),
    home: z.string(),
    fromShards: count.optional().openapi({ description: "Only if the change would reshard the home." }),
    movedAway: homeFields.movedAway,
    regionChanges,
    warnings,
  })
  .openapi("HomeTrial");
export const homeSet = z
  .object({
    ...homeFields,
    warnings,
    waitingFor: nodes.openapi({ description: "Members that were not ready for the home in time." }),
  })
  .openapi("HomeSet");
export const homeSetOrTrial = z.union([homeSet, homeTrial]);
export const routing = z.object({ ...routingRequest.shape, version: count }).openapi("Routing");

export const declaredBucketsOnly = z
  .object({
    dryRun: z.literal(true).optional(),
    version: count,
    on: z.boolean(),
    created: z.array(z.string()).openapi({ description: "The buckets that `create` creates." }),
    warnings,
  })
  .openapi("DeclaredBucketsOnly");

const holdersByShard = z.array(z.array(z.object({ node: z.string(), region: z.string() })));
export const shardMap = z
  .object({
    version: count.openapi({ description: "Compare it with `Starling-Shard-Map`." }),
    seed: count.nullable().openapi({ description: "Of the public hash. Null if clients can't route this bucket." }),
    together: z.string().nullable(),
    shards: holdersByShard.openapi({
      description: "The holders of each shard, by its index. Empty if `seed` is null.",
    }),
    bySegment: z
      .object({ seed: count, together: z.string(), segment: count, shards: holdersByShard })
      .optional()
      .openapi({
        description: "The map of a home that groups keys by a later segment than the first. `seed` is then null.",
      }),
  })
  .openapi("ShardMap");

// ---- buckets that move between homes

const moveFields = { bucket: z.string(), from: z.string(), to: z.string() };

export const move = z
  .object({
    id: z.string(),
    kind: z.literal("move"),
    ...moveFields,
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
    ...moveFields,
    records: count.nullable(),
    unreachable: z.array(z.string()),
    regionChanges,
    warnings,
  })
  .openapi("MoveTrial");

export const moveOrTrial = z.union([move, trial]);

// ---- rebalancing

export const rebalance = z
  .object({
    version: count,
    state: z.enum(["idle", "moving", "paused", "cancelled"]),
    dryRun: z.boolean().optional(),
    transfers: z.array(transfer),
    bytesLeft: count,
    leftMs: count.nullable(),
    notes: z.array(z.string()),
  })
  .openapi("Rebalance");
