import { z } from "@hono/zod-openapi";
import { columnSchema, TABLE_SHAPE } from "../../../core/metadata/tables.ts";
import { errorType } from "../problem-schemas.ts";

// Schemas of the responses about SQL tables and queries.

const count = z.int().min(0);
const agreed = { table: z.string(), version: count, ...TABLE_SHAPE };

export const tableSet = z.object(agreed).openapi("TableSet");
const progress = {
  state: z.enum(["building", "ready", "failed"]),
  done: count.openapi({ description: "How many records the table has read so far." }),
  total: count,
  behind: count.openapi({ description: "How many records have changed since the table last read them." }),
  problem: z.string().nullable(),
};
const tableReplica = z.object({
  node: z.string(),
  ...progress,
  state: z.enum([...progress.state.options, "unreachable"]),
});

export const table = z
  .object({
    ...agreed,
    ...z.object(progress).partial().shape,
    state: progress.state,
    home: z.string().exactOptional().openapi({ description: "Only for a bucket in a home." }),
    keepers: z.array(tableReplica).exactOptional().openapi({
      description:
        "For a bucket in a home: the nodes with a replica of the table. The table's state is that of the most advanced replica.",
    }),
  })
  .openapi("Table", {
    description: "A caller who may read only some keys of the bucket gets the declaration and `state` alone.",
  });
export const tables = z.object({ tables: z.array(table) }).openapi("Tables");

const columns = z.array(z.object({ name: z.string(), type: columnSchema.shape.type.nullable() }));
export const result = z
  .object({
    columns,
    rows: z.array(z.array(z.unknown())),
  })
  .openapi("QueryResult", {
    description: "A boolean is 0 or 1. JSON is text, and so is an integer beyond 2^53. A computed column has no type.",
  });

const row = z.object({ id: z.string(), values: z.array(z.unknown()) });
const change = z
  .object({
    change: z.enum(["insert", "update", "delete"]),
    id: z.string(),
    at: count.optional(),
    values: row.shape.values.optional(),
  })
  .openapi("RowChange", { description: "A delete has no `at` and no `values`." });
export const event = z
  .union([
    z.object({ event: z.literal("snapshot"), data: z.object({ columns, rows: z.array(row) }) }),
    z.object({ event: z.literal("changes"), data: z.object({ changes: z.array(change) }) }),
    z.object({ event: z.literal("problem"), data: z.object({ type: errorType, detail: z.string() }) }),
  ])
  .openapi("QueryEvent", { description: "One server-sent event of a live query, with its `data` parsed as JSON." });
