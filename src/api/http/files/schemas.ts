import { z } from "@hono/zod-openapi";

// Schemas of the responses about files.

export const parts = z.object({
  parts: z.array(z.int().min(0)).openapi({ description: "The numbers of the parts that need not be sent again." }),
});
