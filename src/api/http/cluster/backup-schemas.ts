import { z } from "@hono/zod-openapi";

// Schemas of the responses about backups, and about the entries that a restore offers.

const count = z.int().min(0);
const time = z.string().openapi({ format: "date-time" });
const damage = z
  .string()
  .optional()
  .openapi({ description: "a lost or damaged file of the earlier backups, because of which this is a full backup" });

export const run = z
  .object({
    id: z.string(),
    state: z.enum(["running", "done", "failed"]),
    to: z.string(),
    started: time,
    finished: time.nullable(),
    progress: z.object({ done: count, total: count, unit: z.literal("partitions") }),
    rows: count,
    entries: count,
    storedBytes: count,
    backup: z.object({ name: z.string(), at: time, before: z.string().nullable(), full: z.boolean() }).nullable(),
    without: z
      .array(z.object({ node: z.string(), since: time.nullable() }))
      .openapi({ description: "nodes whose latest changes may be missing; later backups have them" }),
    reason: z.string().nullable(),
    damage,
    shards: z
      .object({
        count,
        made: z.array(
          z.object({
            shard: z.string(),
            node: z.string(),
            to: z.string(),
            storedBytes: count,
            without: z.array(z.string()),
            damage,
          }),
        ),
        failed: z.array(z.object({ shard: z.string(), reason: z.string() })),
      })
      .optional()
      .openapi({ description: "with homes: the backups that holders have made, each to its own backup.to" }),
  })
  .openapi("BackupRun");

export const backups = z
  .object({
    node: z.string(),
    to: z.string().nullable(),
    every: z
      .string()
      .openapi({ description: "the time between two backups: backup.every, or less if the log is short" }),
    keep: z.string(),
    newest: z.object({ name: z.string(), at: time }).nullable(),
    shards: z
      .object({
        count,
        oldest: z.object({ shard: z.string(), at: time.nullable() }),
        all: z.array(z.object({ shard: z.string(), at: time.nullable(), late: z.boolean() })),
      })
      .optional()
      .openapi({ description: "with homes: the time of the newest backup of each shard, and the oldest of them" }),
    late: z.boolean(),
    trouble: z.string().nullable(),
    failures: count,
    run: run.nullable(),
  })
  .openapi("Backups", { description: "`newest`: of the whole cluster, in the place that backup.to names" });

export const offered = z
  .object({
    gaps: z.array(z.object({ partition: count, actor: z.string(), from: count })),
    vectors: z
      .array(z.string())
      .optional()
      .openapi({ description: "with `runs`, or with `shard` and no entries: the vector of each partition, in base64" }),
    isHeld: z.boolean().optional().openapi({ description: "with `chunk`: whether the node has it now" }),
    wanted: z
      .array(z.object({ bucket: z.string(), key: z.string(), bodies: z.array(z.unknown()) }))
      .optional()
      .openapi({ description: "with `wantedAfter`: the next records whose chunks the node may be missing" }),
  })
  .openapi("Offered");
