import { z } from "@hono/zod-openapi";
import { homeRequest } from "./homes.ts";

const count = z.int().min(0);

const home = z
  .object({
    ...homeRequest.shape,
    home: z.string(),
    version: count,
    holders: z.array(z.object({ shard: z.string(), holds: z.array(z.string()) })),
  })
  .openapi("Home");

export const homes = z.object({ version: count, homes: z.array(home) }).openapi("Homes");
export const homeSet = z.object({ home: z.string(), version: count }).openapi("HomeSet");
