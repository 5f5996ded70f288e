import { z } from "@hono/zod-openapi";
import type { FeedKind } from "../../../db/api.ts";
import { count, path, time, type } from "./schemas.ts";

// Schemas of the change feed's events. /openapi.json publishes them, and a test compares them with real streams.

const integer = z.union([z.int(), z.string()]);
const keyed = { bucket: z.string(), key: z.string() };
const typed = {
  type,
  value: z
    .unknown()
    .nonoptional()
    .openapi({ description: "JSON. Bytes are {$b64}, and JSON in another form is {$b64: false, text}." }),
  contentType: z.string().optional(),
  min: integer.optional(),
  max: integer.optional(),
};
const FOR_DEVICES = { description: "Only with ?device." };
const names = z.unknown().optional().openapi(FOR_DEVICES);
const author = z.object({ by: z.string(), at: time }).openapi("FeedAuthor");
const sibling = z
  .object({
    path: path.optional(),
    ...typed,
    type: type.optional(),
    clash: z.boolean().optional(),
    ...author.shape,
    shown: author.optional(),
    names,
  })
  .openapi("FeedSibling");
const level = z.string().optional();

const values = {
  ...typed,
  siblings: z.array(sibling).optional(),
  expires: time.optional(),
  names,
  incarnations: z.array(count).optional().openapi(FOR_DEVICES),
  until: time.optional().openapi(FOR_DEVICES),
  get rest(): z.ZodOptional {
    return rest.optional();
  },
};
const rest: z.ZodType = z.object(values).openapi("FeedRest", { description: "The record from the time `until` on." });

/** The data of each kind of event. */
const DATA = {
  snapshot: z
    .object({ bucket: z.string(), prefix: z.string(), shards: z.array(count).optional().openapi(FOR_DEVICES) })
    .openapi("FeedSnapshot", { description: "Discard your copy and your token. All records follow." }),
  record: z
    .object({
      ...keyed,
      ...values,
      conflict: z.string().optional(),
      revision: z.string().optional().openapi(FOR_DEVICES),
    })
    .openapi("FeedRecord"),
  deleted: z
    .object({
      ...keyed,
      why: z.enum(["deleted", "ended"]).optional(),
      at: time.optional(),
      by: z.string().optional(),
      reason: z.string().optional(),
    })
    .openapi("FeedDeleted"),
  token: z
    .object({ early: z.boolean().optional() })
    .openapi("FeedToken", { description: "With `early`, changes that you have missed are still to come." }),
  edits: z
    .object({
      index: count,
      has: z.array(z.array(count)),
      batches: z.array(
        z.object({
          name: count,
          edits: z.array(z.object({ id: count, n: count, counts: z.array(z.array(z.array(z.unknown()))).optional() })),
        }),
      ),
      level,
    })
    .openapi("FeedEdits", FOR_DEVICES),
  mark: z.object({ values: z.array(z.string()), level }).openapi("FeedMark", FOR_DEVICES),
  lost: z.object({}).openapi("FeedLost", FOR_DEVICES),
} satisfies Record<FeedKind, z.ZodType>;

const token = z.string().openapi({ description: "Send it as ?since to resume." });
const id = z.string().optional().openapi({ description: "The same for one change at all nodes." });
/** The members of a line besides `kind`, where it has more than `data`. */
const LINE_MEMBERS: Partial<Record<string, z.ZodRawShape>> = {
  record: { id, session: z.string().optional() },
  deleted: { id },
  token: { token, data: DATA.token.optional() },
};

/** One form for each kind. `nameForms` adds their names and the discriminator. */
function eventsOf(membersOf: (kind: string, data: z.ZodType) => z.ZodRawShape): z.ZodType {
  return z.union(Object.entries(DATA).map(([kind, data]) => z.object(membersOf(kind, data))));
}

const NEW_KINDS = "Skip kinds that you don't know: later releases may add some.";

export const line = eventsOf((kind, data) => ({ kind: z.literal(kind), data, ...LINE_MEMBERS[kind] })).openapi(
  "FeedLine",
  { description: `One line of the stream. An empty line is a heartbeat. ${NEW_KINDS}` },
);

export const event = eventsOf((kind, data) => ({
  event: z.literal(kind),
  data,
  ...(kind === "token" && { id: token }),
  ...(kind === "snapshot" && { id: token.optional() }),
})).openapi("FeedEvent", { description: `One server-sent event, with its \`data\` parsed as JSON. ${NEW_KINDS}` });
