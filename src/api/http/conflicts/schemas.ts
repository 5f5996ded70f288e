import { z } from "@hono/zod-openapi";
import {
  conflictIdOrNull,
  context,
  count,
  dot,
  path,
  policy,
  sibling,
  taken,
  time,
  type,
  value,
} from "../records/schemas.ts";

// Schemas of the responses about conflicts, and about earlier values.

const place = z
  .object({
    path,
    kind: z.enum(["siblings", "clash", "deleted"]),
    types: z.array(type),
    shown: z.string().nullable().openapi({
      description: "The dot of the winning value. Null if a read returns all values, or a value derived from them.",
    }),
    contested: z
      .array(path)
      .optional()
      .openapi({ description: "For JSON that was merged by fields: the fields that several writers had changed." }),
    siblings: z.array(sibling),
  })
  .openapi("ConflictPlace");
const conflict = z
  .object({
    id: z.string(),
    bucket: z.string(),
    key: z.string(),
    state: z.string(),
    openedAt: time.openapi({ description: "When the second of its values was written." }),
    policy,
    shown: value,
    places: z.array(place),
  })
  .openapi("Conflict");
/** In a cluster with homes, a response about all buckets says which parts are missing. */
const incomplete = {
  missing: z.array(z.string()).optional().openapi({ description: "Shards of which no holder could be reached." }),
  elsewhere: z.array(z.string()).optional().openapi({ description: "Homes that only nodes in their regions serve." }),
};

export const conflictPage = z
  .object({ conflicts: z.array(conflict), cursor: z.string().optional(), ...incomplete })
  .openapi("ConflictPage");

export const conflictSummary = z
  .object({
    ...incomplete,
    open: count,
    byBucket: z.record(z.string(), count),
    complete: z.boolean().openapi({ description: "True if all open conflicts were counted by bucket." }),
    oldest: time.nullable(),
    groups: z.array(z.object({ bucket: z.string(), regions: z.array(z.string()), open: count, oldest: time })).openapi({
      description: "Groups by bucket and by the regions in which the values were written, the largest one first.",
    }),
  })
  .openapi("ConflictSummary");

export const fieldSummary = z
  .object({
    ...incomplete,
    complete: z.boolean().openapi({ description: "True if the groups count all open conflicts of the selected keys." }),
    groups: z.array(
      z.object({
        bucket: z.string(),
        prefix: z.string().openapi({ description: "The key up to and including its first `/`; empty if it has none." }),
        field: z.string().nullable().openapi({
          description: "A top-level field of a map. Null for conflicts of the record as a whole.",
        }),
        open: count.openapi({ description: "How many records have a conflict at or below the field." }),
        oldest: time.openapi({
          description: "Since when the oldest of these records has had a conflict in any field.",
        }),
      }),
    ),
  })
  .openapi("ConflictFieldSummary");

const written = {
  path: path.optional(),
  type,
  value: value.optional(),
  contentType: z.string().optional(),
};
const fields = z
  .array(z.string())
  .openapi({ description: "The fields of the JSON that lead to the value; an empty list means the whole value." });
const proposal = z
  .object({
    value,
    contentType: z.string(),
    taken: z
      .array(z.object({ path: fields, dot: z.string() }))
      .openapi({ description: "What only one side changed, with a dot of that side." }),
    contested: z.array(fields).openapi({
      description:
        "What several sides changed. At these places, `value` has the current winner; a user should check it.",
    }),
  })
  .openapi("Proposal");
export const oneConflict = conflict
  .extend({
    places: z.array(
      place.extend({
        base: dot.extend(written).nullable().openapi({ description: "The last value that all sides had seen." }),
        why: z
          .enum(["nothing-before", "log-cut", "several", "too-far"])
          .optional()
          .openapi({ description: "Why there is no `base`." }),
        proposal: z.union([proposal, z.null()]),
      }),
    ),
    outdated: z
      .string()
      .optional()
      .openapi({ description: "The requested id, if the values of the conflict have changed since." }),
    context: context.nullable(),
  })
  .openapi("OneConflict");

const named = { id: z.string(), bucket: z.string(), key: z.string() };
export const resolved = z
  .object({
    bucket: z.string(),
    key: z.string(),
    dryRun: z.boolean().optional(),
    settled: z.boolean(),
    shown: value,
    conflict: conflictIdOrNull.optional(),
  })
  .openapi("Resolved");
export const resolvedAll = z
  .object({
    dryRun: z.boolean().optional(),
    settled: z.array(z.object({ ...named, shown: value })),
    left: z
      .array(z.object({ ...named, why: z.string(), detail: z.string() }))
      .openapi({ description: "Conflicts that the rule leaves to a user, or that changed meanwhile." }),
    cursor: z.string().optional(),
    ...incomplete,
  })
  .openapi("ResolvedAll");

export const settledConflict = z
  .object({
    ...named,
    event: z.enum(["opened", "changed", "settled", "taken"]),
    time,
    by: z.object({ author: z.string(), reason: z.string().optional(), time }).optional(),
    lost: z.array(dot.extend(written).extend({ path })),
    values: count.openapi({ description: "How many values were removed; `lost` has the first 100." }),
    kept: z.boolean().openapi({ description: "True if all values are stored in full, so that they can be restored." }),
    taken: taken.optional(),
    record: z.string().openapi({ description: "The id of the same event on other nodes." }),
  })
  .openapi("SettledConflict");
export const undone = z
  .object({
    bucket: z.string(),
    key: z.string(),
    undone: z.string(),
    values: count,
    place: z.enum(["instead", "beside"]).openapi({
      description:
        "`instead`: the restored values replace the values that resolved the conflict. `beside`: they become siblings of values that were written since.",
    }),
    dryRun: z.boolean().optional(),
    shown: value,
    conflict: conflictIdOrNull.optional(),
  })
  .openapi("BroughtBack");

export const history = z
  .object({
    bucket: z.string(),
    key: z.string(),
    writes: z.array(
      dot.omit({ replaced: true }).extend({
        values: z.array(
          z.object({
            dot: z.string(),
            ...written,
            partial: z
              .literal(true)
              .optional()
              .openapi({ description: "`value` is one node's part of a counter, and not the counter's value." }),
            plus: z.union([z.int(), z.string()]).optional(),
            minus: z.union([z.int(), z.string()]).optional(),
          }),
        ),
        more: count.optional().openapi({ description: "How many more values there are that aren't listed." }),
        expires: time.optional().openapi({ description: "When the record would have expired." }),
        replaced: z.array(z.string()),
      }),
    ),
    end: z.enum(["beginning", "log-cut", "limit", "too-large"]),
  })
  .openapi("KeyHistory");
