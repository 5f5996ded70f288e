import { z } from "@hono/zod-openapi";
import { BUCKET_TYPES } from "../../../../crdt/index.ts";

// Schemas of the responses about buckets.

const count = z.int().min(0);
const names = z.array(z.string());

const settings = {
  ttl: z.string().nullable().openapi({
    description: "The default TTL of records whose writers don't set one: 90s, 12h, 30d.",
  }),
  type: z.enum(BUCKET_TYPES).nullable().openapi({
    description: "The only type of record that nodes write to the bucket. Other writes get 409 `bucket-type`.",
  }),
  quota: z.string().nullable().openapi({
    description:
      "A size such as 500MiB. While the bucket is at least that large, writes that add values get 507 `quota-exceeded`.",
  }),
  history: z.string().nullable().openapi({
    description: "The minimum time for which the history of the bucket's keys is kept, if the log has space: 12h, 30d.",
  }),
  unique: z.array(z.string()).nullable().openapi({
    description:
      'The prefixes of the unique keys, such as `["email/"]`. A majority of the replicas decides who creates such a key. The list replaces the previous one.',
  }),
};

export const settingsRequest = z.strictObject(settings).partial().openapi("BucketSettings", {
  description: "The settings that change. Null removes a setting, and a setting that is left out stays as it is.",
});

const bucketFields = { bucket: z.string(), version: count, ...settings };
export const bucket = z.object(bucketFields).openapi("Bucket", {
  description: "`version` is 0 for a bucket that was not created explicitly.",
});

export const list = z
  .object({
    buckets: z.array(
      z.object({
        ...bucketFields,
        home: z.string(),
        state: z.enum(["open", "moving", "dropping"]),
        records: count.nullable().openapi({ description: "Null if a shard of the bucket did not respond." }),
        bytes: count.nullable().openapi({
          description: "The bytes that count against a quota. Null unless the bucket has a quota or `?bytes` is given.",
        }),
        quotaBytes: count.nullable(),
      }),
    ),
    absent: z.literal(true).optional().openapi({
      description: "With `?bucket`: the caller may read that bucket, and it has neither records nor settings.",
    }),
    missing: names.optional().openapi({ description: "Shards for which no holder responded." }),
    leftOut: names.optional().openapi({
      description: "Homes that only nodes of other regions serve. Of these, only buckets with settings are listed.",
    }),
  })
  .openapi("BucketList");

const kept = names.openapi({
  description: "What stays under the bucket's name: `key`, `policy`, `pin`, `table NAME`.",
});

export const drop = z
  .object({
    id: z.string(),
    kind: z.literal("drop"),
    bucket: z.string(),
    state: z.enum(["running", "done", "cancelled"]),
    started: z.string(),
    finished: z.string().nullable(),
    recordsLeft: count.nullable(),
    waitsFor: names,
    kept,
  })
  .openapi("Drop");

export const dropTrial = z
  .object({ dryRun: z.literal(true), bucket: z.string(), records: count, away: names, kept })
  .openapi("DropTrial");
