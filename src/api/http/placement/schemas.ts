import { z } from "@hono/zod-openapi";
import { homeRequest } from "./home-changes.ts";
import { routingRequest } from "./routing.ts";

// Schemas of the responses about homes, and about the routing of reads.

const count = z.int().min(0);

const nodes = z.array(z.string());
const shard = z.object({
  shard: z.string(),
  holds: nodes,
  ready: nodes.openapi({ description: "The holders that have lately said that they are ready." }),
  wanted: count,
  converged: z.boolean().nullable().openapi({ description: "True if all holders have reported the same digest." }),
  bytes: count,
  records: count,
  change: z.object({ kind: z.enum(["coming", "going"]), node: z.string(), waits: z.string().nullable() }).optional(),
});
const ofHome = {
  ...homeRequest.shape,
  home: z.string(),
  version: count,
  bytes: count,
  records: count,
  conflicts: count,
  moved: z.array(z.string()).openapi({ description: "Buckets that were moved here, whatever their names begin with." }),
  holders: z.array(shard),
};
export const home = z.object({ ...ofHome, advice: z.array(z.string()).optional() }).openapi("Home");
export const homes = z.object({ version: count, homes: z.array(home), advice: z.array(z.string()) }).openapi("Homes");
export const regionChanges = z.array(z.string()).openapi({
  description:
    "A sentence for each part of the data that the change takes out of a region, or brings into another one.",
});
export const warnings = z.array(z.string()).openapi({ description: "What may keep the change from its purpose." });
export const homeTrial = z
  .object({ dryRun: z.literal(true), home: z.string(), regionChanges, warnings })
  .openapi("HomeTrial");
export const homeSet = z
  .object({
    ...ofHome,
    warnings,
    waitingFor: nodes.openapi({ description: "Members that were not ready for the home in time." }),
  })
  .openapi("HomeSet");
export const homeSetOrTrial = z.union([homeSet, homeTrial]);
export const routing = z.object({ ...routingRequest.shape, version: count }).openapi("Routing");
