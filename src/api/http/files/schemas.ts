import { z } from "@hono/zod-openapi";

// Schemas of the responses about files.

export const parts = z.object({
  parts: z.array(z.int().min(0)).openapi({ description: "The numbers of the parts that the node has." }),
  details: z.array(z.object({ part: z.int().min(0), size: z.int().min(1), hash: z.string() })).openapi({
    description: "The same parts, each with its size and the first 32 hexadecimal digits of its SHA-256.",
  }),
  partial: z
    .object({ part: z.int().min(0), size: z.int().min(1) })
    .nullable()
    .openapi({
      description: "The part of which the node has only the first `size` bytes, or null.",
    }),
});
