import { z } from "@hono/zod-openapi";

// Schemas of the responses about documents and their history.

const time = z.string().openapi({ format: "date-time" });
const count = z.int().min(0);

export const document = z.unknown().openapi({ description: "The fields of the document with their values." });

export const history = z
  .object({
    bucket: z.string(),
    key: z.string(),
    engine: z.enum(["yjs", "automerge"]),
    deleted: z.object({ by: z.string(), at: time, reason: z.string().optional() }).optional(),
    edits: z.array(
      z.object({
        author: z.string().nullable().openapi({ description: "Null if the edit is too old for this to be known." }),
        node: z.string().nullable(),
        region: z.string().nullable(),
        from: time,
        to: time,
        edits: count,
        bytes: count,
        reason: z.string().optional(),
        undone: z.boolean().optional(),
      }),
    ),
    cursor: z.string().optional().openapi({ description: "The cursor for the next page; absent on the last page." }),
  })
  .openapi("DocumentHistory");

export const undone = z
  .object({
    bucket: z.string(),
    key: z.string(),
    dryRun: z.boolean().optional(),
    author: z.string(),
    from: time,
    to: time,
    edits: count,
    shown: document,
  })
  .openapi("Undone");
