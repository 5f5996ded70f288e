import { z } from "@hono/zod-openapi";

// The schema of the responses about the cluster's authorities, certificates and gossip keys.

const hash = z.string().openapi({ description: "The first 16 digits of a SHA-256 hash." });

export const security = z
  .object({
    fingerprint: z
      .string()
      .openapi({ description: "The fingerprint of the newest authority, as join tokens have it." }),
    authorities: z
      .array(z.object({ key: hash, trusted: z.boolean() }))
      .openapi({ description: "The newest one comes first." }),
    gossipKeys: z.object({ now: hash, next: hash.nullable(), last: hash.nullable() }),
    generation: z.int().min(0),
    plain: z.boolean().openapi({ description: "True if plain text is also accepted." }),
    nodes: z.array(
      z.object({
        id: z.string(),
        alive: z.boolean(),
        current: z
          .boolean()
          .openapi({ description: "True if the node has a certificate of the newest authority, and no old key." }),
        authority: hash.nullable(),
        expiresAt: z.string().nullable().openapi({ format: "date-time" }),
      }),
    ),
  })
  .openapi("Security");
