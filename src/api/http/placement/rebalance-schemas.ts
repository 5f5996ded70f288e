import { z } from "@hono/zod-openapi";
import { transfer } from "../cluster/transfer-schemas.ts";

// The schema of the responses about rebalancing.

const count = z.int().min(0);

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
