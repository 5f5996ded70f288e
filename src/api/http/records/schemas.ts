import { z } from "@hono/zod-openapi";
import { TYPE_NAMES } from "../../../../crdt/index.ts";
import { errorType, problem } from "../problem-schemas.ts";

// Schemas of the responses about records. /openapi.json publishes them, and a test compares them with real responses.

export const anyJson = z.unknown();
export const time = z.string().openapi({ format: "date-time" });
export const count = z.int().min(0);
const expires = time.optional().openapi({ description: "When the record expires; absent if it never does." });
export const type = z.enum(TYPE_NAMES);
export const path = z.array(z.string()).openapi({ description: "The fields of maps that lead to the value." });
export const value = z.unknown().openapi({ description: "The value as JSON; bytes are {$b64, contentType}." });
export const context = z.string().openapi({ description: "A token for the header Starling-Context." });
export const conflictIdOrNull = z
  .string()
  .nullable()
  .openapi({ description: "The id of the record's conflict, if there is one." });
export const policy = z.object({
  name: z.string(),
  version: z.int(),
  fields: z.record(z.string(), z.string()).optional().openapi({ description: "The policies of single fields." }),
});

export const dot = z
  .object({
    dot: z.string(),
    node: z.string(),
    region: z.string().nullable(),
    author: z.string(),
    reason: z.string().optional(),
    request: z
      .string()
      .optional()
      .openapi({ description: "The id of the request that wrote the value, if the log still has it." }),
    time,
    replaced: z.array(z.string()).nullable().optional().openapi({
      description: "For one conflict: the dots that the writer replaced there. Null if the log no longer has this.",
    }),
    hlc: z.object({ ms: count, counter: count }),
    clockSuspect: z.boolean().optional(),
  })
  .openapi("Dot", { description: "Who wrote a value, where, when and why." });
export const sibling = z
  .object({
    path: path.optional(),
    type,
    engine: z.string().optional().openapi({ description: "The library of a document: yjs or automerge." }),
    value: value.optional(),
    contentType: z.string().optional(),
    deleted: z.literal(true).optional().openapi({ description: "This side of a conflict has deleted the record." }),
    dots: z.array(dot),
  })
  .openapi("Sibling");

export const buckets = z
  .object({
    buckets: z.array(z.object({ bucket: z.string(), records: count })),
    missing: z.array(z.string()).optional().openapi({
      description: "Shards with no reachable holder. Their records are not counted. Absent if there are none.",
    }),
    leftOut: z.array(z.string()).optional().openapi({
      description:
        "Homes that only nodes of other regions serve. Their buckets are not listed. Absent if there are none.",
    }),
  })
  .openapi("Buckets");

export const keyPage = z
  .object({
    bucket: z.string(),
    prefix: z.string(),
    folders: z
      .array(z.string())
      .optional()
      .openapi({ description: "With a delimiter: prefixes that you can list next." }),
    items: z.array(
      z.object({
        key: z.string(),
        type,
        sizeBytes: count.optional().openapi({ description: "Absent for a document, unless the listing has ?values." }),
        contentType: z.string().optional(),
        conflict: z.string().optional(),
        expires,
        value: value.optional(),
        siblings: z
          .array(z.object({ path: path.optional(), value, contentType: z.string().optional() }))
          .optional()
          .openapi({ description: "With the policy `siblings`: the other concurrent values." }),
      }),
    ),
    complete: z.boolean().openapi({ description: "True if this is the last page." }),
    cursor: z.string().optional().openapi({ description: "The cursor for the next page; absent on the last page." }),
    missing: z
      .array(z.string())
      .optional()
      .openapi({ description: "With ?partial: the shards missing from this page, because no holder responded." }),
  })
  .openapi("KeyPage");

export const deletionTrial = z
  .object({
    bucket: z.string(),
    prefix: z.string(),
    segment: count.optional(),
    name: z.string().optional(),
    dryRun: z.boolean(),
    records: count,
  })
  .openapi("DeletionTrial");

export const record = z
  .object({
    bucket: z.string(),
    key: z.string(),
    type,
    shown: value,
    contentType: z.string().optional(),
    min: z.union([z.int(), z.string()]).optional(),
    max: z.union([z.int(), z.string()]).optional(),
    policy,
    expires,
    conflict: conflictIdOrNull,
    siblings: z.array(sibling),
    context: context.nullable(),
  })
  .openapi("Record", { description: "The response with ?view=record." });

export const readValue = z
  .union([record, z.unknown()])
  .openapi({ description: "The value as it was written; with ?view=record, a Record." });

export const siblings = z
  .object({
    type,
    conflict: conflictIdOrNull,
    siblings: z.array(sibling),
    latest: value.optional().openapi({ description: "With the policy `siblings`: the latest of the values." }),
  })
  .openapi("Siblings");

export const hold = z
  .object({
    state: z.enum(["held", "kept"]),
    counter: z.object({ bucket: z.string(), key: z.string(), path: z.array(z.string()) }),
    by: z
      .union([z.int(), z.string()])
      .openapi({ description: "How much was taken from the counter; beyond 2^53 as text." }),
    id: z.string(),
    heldFrom: z
      .string()
      .openapi({ description: "Distinguishes the counter from another one that is created later with the same key." }),
  })
  .openapi("HoldRecord", { description: "The header Starling-Expires says when the hold expires." });
export const batchResults = z
  .object({
    results: z.array(
      z.object({
        status: z.int(),
        type: type.optional(),
        etag: z.string().optional(),
        context: context.optional(),
        conflict: z.string().optional(),
        contentType: z.string().optional(),
        value: value.optional(),
        durable: z.string().optional(),
        expires,
        problem: problem.optional(),
      }),
    ),
    late: z
      .literal(true)
      .optional()
      .openapi({ description: "Some values that the writer had seen may remain as siblings of its writes." }),
  })
  .openapi("BatchResults", { description: "One result for each item, in the order of the items." });

export const receipt = z
  .object({
    writtenBefore: time,
    durable: z.record(z.string(), count).openapi({ description: "For each region, how many owners have the write." }),
    have: z.array(z.string()).openapi({ description: "The owners that have the write on disk." }),
    missing: z.array(z.string()).openapi({ description: "The owners that haven't confirmed the write yet." }),
  })
  .openapi("Receipt");

export const imported = z
  .object({
    written: count,
    refused: count,
    empty: count.openapi({ description: "Lines that are empty, or whose records have expired." }),
    errors: z.array(z.object({ line: z.int(), slug: errorType, detail: z.string() })),
    dryRun: z.boolean().optional(),
  })
  .openapi("Imported");

const vector = z
  .record(z.string(), count)
  .openapi({ description: "For each run of a node: how many of its writes are here." });
export const vectorOfPartition = vector;
const integer = z.union([z.int(), z.string()]);
const amount = integer.nullable();
export const taken = z
  .object({
    path,
    amount: integer.openapi({
      description:
        "The sum of all changes that the delete had not seen, as far as this node knew them at that time. Sales are negative.",
    }),
    seen: integer.openapi({ description: "The value that the deleting client saw." }),
    changes: z
      .array(
        z.object({
          node: z.string(),
          region: z.string().nullable(),
          author: z.string().optional(),
          reason: z.string().optional(),
          time: time.optional(),
        }),
      )
      .openapi({
        description: "Where the changes that this event adds were made, and who made the last one, if known.",
      }),
  })
  .openapi("Taken", {
    description:
      "For the event `taken`: the concurrent changes that went with a deleted bounded counter. `by` is the delete.",
  });
export const explained = z
  .object({
    bucket: z.string(),
    key: z.string(),
    node: z.string(),
    partition: count,
    keyHash: z.string(),
    owners: z.array(z.object({ node: z.string(), region: z.string() })),
    policy,
    shown: value,
    type: type.nullable(),
    types: z.array(type),
    conflict: conflictIdOrNull,
    expires,
    dots: z.array(
      dot.extend({
        path: path.optional(),
        type,
        value: value.optional(),
        contentType: z.string().optional(),
        plus: z.union([z.int(), z.string()]).optional(),
        minus: z.union([z.int(), z.string()]).optional(),
        reset: z.boolean().optional(),
        shown: z.boolean(),
        why: z.string(),
      }),
    ),
    held: z
      .array(z.object({ path, node: z.string(), down: amount, up: amount, unopened: z.literal(true).optional() }))
      .openapi({
        description:
          "For a bounded counter: how much each node may add or subtract without contacting others. Null means no bound. `unopened`: the share has the initial stock of a new counter, which can't be sold yet.",
      }),
    createdTwice: z
      .array(z.object({ path, creations: count }))
      .optional()
      .openapi({
        description:
          "The bounded counters in which the initial stocks of concurrent creations add up. Absent if there is none.",
      }),
    overdrawn: z
      .array(z.object({ path, by: integer }))
      .optional()
      .openapi({
        description:
          "The bounded counters that nodes have counted beyond a bound before they had the bounds. Absent if there is none.",
      }),
    removedBeforeTheyCame: count,
    vector: vector.optional().openapi({
      description:
        "For each run of a node: how many of its writes are here. Absent unless the caller may read the whole bucket.",
    }),
    deletion: z
      .object({
        author: z.string(),
        node: z.string(),
        region: z.string().nullable(),
        time,
        reason: z.string().optional(),
      })
      .nullable(),
    journal: z.array(
      z.object({
        seq: count,
        time,
        event: z.string(),
        before: z.string().nullable().optional(),
        id: z.string().nullable().optional(),
        by: z.object({ author: z.string(), reason: z.string().optional(), time }).optional(),
        lost: z.array(
          z.object({
            dot: z.string(),
            path,
            kind: z.string(),
            contentType: z.string().optional(),
            value: value.optional(),
            author: z.string(),
            node: z.string(),
            region: z.string().nullable(),
            time,
          }),
        ),
        taken: taken.optional(),
      }),
    ),
  })
  .openapi("Explained");
