import { z } from "@hono/zod-openapi";
import { CAUSES } from "../../../core/metadata/rebalancing.ts";

// The schema of a shard's transfer, which drains and rebalancing both show.

const count = z.int().min(0);

export const transfer = z
  .object({
    shard: z.string(),
    from: z.string().nullable(),
    to: z.string().nullable(),
    state: z.enum(["copying", "handing-over", "planned"]),
    cause: z.enum(CAUSES).nullable(),
    why: z.string(),
    waits: z.string().nullable(),
    bytes: count,
    bytesLeft: count,
  })
  .openapi("Transfer");
