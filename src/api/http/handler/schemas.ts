import { z } from "@hono/zod-openapi";
import { MAX_DEPTH } from "../../../../crdt/index.ts";
import { CHANGED_MAX } from "../../../core/conflicts/offline-timestamps.ts";
import {
  apiTokenSchema,
  clusterSchema,
  featureLevel,
  joinTokenSchema,
  limitsSchema,
  newMemberSchema,
  placeSchema,
  policySchema,
  TOKEN_LIFE_MS_MAX,
} from "../../../core/metadata/schemas.ts";
import { editSchema, editsSchema } from "../../../db/api.ts";
import { OPS_MAX, opSchema, valueSchema } from "./op-schemas.ts";

// The schemas of request bodies. Requests are checked against them, and /openapi.json publishes them.

export const LOGIN_TOKEN_CHARS_MAX = 4_000;

const counterPlace = z
  .strictObject({ bucket: z.string(), key: z.string(), path: z.array(z.string()).max(MAX_DEPTH).optional() })
  .openapi({ description: "A counter with bounds. `path` has the fields that lead to a counter in a map." });
const AT_LEAST_ONE = { error: "must be a whole number, 1 or more; one beyond 2^53 is sent as text" };
const held = z
  .union([z.int(AT_LEAST_ONE).min(1, AT_LEAST_ONE), z.string().regex(/^0*[1-9]\d{0,39}$/, AT_LEAST_ONE)], AT_LEAST_ONE)
  .openapi({ description: "The default is 1. Numbers beyond 2^53 are sent as text." });
export const holdSchema = z
  .discriminatedUnion("op", [
    z.strictObject({ op: z.literal("take"), counter: counterPlace, by: held.optional() }).openapi({
      description:
        "Takes an amount from a counter for the time in `ttl`, and stores this in the record at this key. Errors with 409: `no-bounds` and `out-of-bounds` as for /v1/ops, and `key-in-use` if this record exists already.",
    }),
    z.strictObject({ op: z.literal("keep") }).openapi({
      description:
        "Keeps the amount that was taken. If the hold has ended, the response is 409 `hold-ended`. The record says `kept` for a day; during this time you can repeat the request.",
    }),
    z.strictObject({ op: z.literal("giveBack") }).openapi({
      description:
        "Gives the amount back now. If the node doesn't know the hold, nothing happens, and the amount comes back when the hold expires. If the hold was kept, the response is 409 `hold-kept`. If its counter was deleted or restored, the response is 409 `no-bounds`.",
    }),
  ])
  .openapi("Hold");

const keyed = { bucket: z.string(), key: z.string() };
const writeOptions = {
  context: z.string().optional().openapi({ description: "Has the same meaning as the header Starling-Context." }),
  ifMatch: z.string().optional(),
  ifNoneMatch: z.string().optional(),
  reason: z.string().optional(),
};
const ttl = z.string().optional().openapi({ description: "Has the same meaning as ?ttl: 90s, 12h, 30d; `none`." });
const fields = z.array(z.string()).max(MAX_DEPTH);
const assignment = z.strictObject({
  path: fields.openapi({ description: "The fields that lead to the register; empty for the record itself." }),
  ageMs: z.int().min(0).openapi({ description: "How long ago the value was written." }),
  maxAgeMs: z
    .int()
    .min(0)
    .optional()
    .openapi({ description: "An upper bound on the age, if the device's clock was changed since." }),
  changed: z.array(fields).max(CHANGED_MAX).nullable().optional().openapi({
    description:
      "The members in which this JSON object differs from the one that the writer saw, for `json-merge`. Null: it was written for another place, and replaces nothing that the writer saw here.",
  }),
});
const offline = z
  .strictObject({
    revision: z.string().max(64).nullable().optional().openapi({
      description:
        "For an edit without `names`: the revision of the record as the writer received it; null if there was no record.",
    }),
    expires: z.iso.datetime().nullable().optional().openapi({
      description:
        "The expiry of the record as the writer received it; null if it had none. The item is refused if it would expire earlier.",
    }),
    sentMs: z.number().nullable().optional().openapi({
      description: "When the request was sent, by the node's clock, in ms since 1970. Ages count back from this time.",
    }),
    assigned: z.array(assignment).max(OPS_MAX).optional(),
  })
  .openapi("OfflineEdit", {
    description: "When the edit of a device was made, and what its author knew of the record. It needs `edit`.",
  });
const edit = editSchema.meta({
  description:
    "The item is an edit of a device, and names the values that it removes or replaces. It needs `edits` and `seen`.",
});
const putItem = z.strictObject({
  action: z.literal("put"),
  ...keyed,
  value: valueSchema,
  contentType: z.string().optional(),
  ttl,
  ...writeOptions,
});
const opsItem = z.strictObject({
  action: z.literal("ops"),
  ...keyed,
  ops: z.array(opSchema).max(OPS_MAX),
  ttl,
  offline: offline.optional(),
  edit: edit.optional(),
  ...writeOptions,
});
const deleteItem = z.strictObject({
  action: z.literal("delete"),
  ...keyed,
  offline: offline.optional(),
  edit: edit.optional(),
  ...writeOptions,
});
const getItem = z.strictObject({ action: z.literal("get"), ...keyed });
const deviceOptions = {
  seen: z.string().optional().openapi({
    description:
      "A token of /v1/changes, or an empty string if the writer has never received anything. The items replace only values that the writer had received. It needs ?atomic, and writes of one bucket.",
  }),
  edits: editsSchema.optional().meta({
    description: "The device whose edits the items are, and what it knows of its marks. The items need `edit`.",
  }),
  late: z.boolean().optional().openapi({
    description:
      "The node accepts the items even if it is missing some values that the writer saw. Those values then stay as siblings.",
  }),
};
export const batchSchema = z
  .strictObject({
    items: z.array(z.discriminatedUnion("action", [putItem, opsItem, deleteItem, getItem])),
    ...deviceOptions,
  })
  .openapi("Batch");

const take = z
  .union(
    [z.enum(["shown", "proposal"]), z.strictObject({ region: z.string().max(64) })],
    'expected "shown", "proposal" or {"region": NAME}',
  )
  .openapi({
    description:
      "`shown` keeps the winning values. `proposal` merges what only one side changed. `region` keeps what was written there.",
  });
export const resolveSchema = z
  .strictObject({
    choose: z
      .union([z.string(), z.array(z.string()).min(1).max(64)])
      .optional()
      .openapi({ description: "The dot of the value that stays; one for each field in conflict." }),
    value: valueSchema.optional(),
    values: z
      .array(z.strictObject({ path: z.array(z.string()).max(16), value: valueSchema }))
      .min(1)
      .max(64)
      .optional()
      .openapi({ description: "New values for several fields at once. `choose` may name dots for other fields." }),
    take: take.optional(),
    reason: z.string().optional(),
  })
  .openapi("Resolve");
export type ResolveBody = z.infer<typeof resolveSchema>;
export const resolveAllSchema = z
  .strictObject({ take, reason: z.string().optional() })
  .openapi("ResolveAll", { description: "The parameters select the conflicts, as they do for the list." });
export const bringBackSchema = z.strictObject({ reason: z.string().optional() }).openapi("BringBack");

const moment = z.iso.datetime({ offset: true, error: "must be a time as 2026-11-30T09:00:00Z" });
export const undoSchema = z
  .strictObject({
    author: z.string().max(200),
    from: moment,
    to: moment.optional(),
    reason: z.string().optional(),
  })
  .openapi("Undo", { description: "Undoes what this author edited from this time on, or until `to`." });

export const backupSchema = z
  .strictObject({ to: z.string().min(1).max(4096).optional(), full: z.boolean().optional() })
  .openapi("BackupRequest", {
    description:
      "`to`: a directory or s3://bucket/prefix; by default, the setting backup.to. `full`: store all data again, and rely on no earlier file",
  });

export const gossipKeySchema = z
  .strictObject({ operation: z.enum(["install", "use", "remove"]), key: z.string() })
  .openapi("GossipKey", { description: "`key`: 16, 24 or 32 bytes in base64." });

export const joinTokenRequestSchema = z
  .strictObject({
    uses: joinTokenSchema.shape.uses.optional(),
    region: joinTokenSchema.shape.region.optional(),
    ttlMs: z.int().min(1_000).max(TOKEN_LIFE_MS_MAX).optional(),
  })
  .openapi("JoinTokenRequest", { description: "By default, the token can be used once, in any region, for one hour." });

const lifetimeMs = z.int().min(1_000).max(TOKEN_LIFE_MS_MAX).optional();
export const apiTokenRequestSchema = z
  .strictObject({
    roles: apiTokenSchema.shape.roles,
    label: apiTokenSchema.shape.label.optional(),
    certificate: apiTokenSchema.shape.label.min(1).optional(),
    ttlMs: lifetimeMs,
  })
  .openapi("TokenRequest", {
    description:
      "`label`: the author of the values that are written with the token, which is valid for 30 days by default. Use `certificate` " +
      "instead to give these roles to a client certificate with this common name: it has no secret, and a year is the default.",
  });
export const renewSchema = z
  .strictObject({ ttlMs: lifetimeMs })
  .openapi("Renew", { description: "By default, the new token is valid for as long as the old one was." });
export const limitsRequestSchema = z.strictObject(limitsSchema.shape).openapi("Limits", {
  description:
    "Limits for one caller at one node: reads, writes and sent bytes for each second, and how many streams and connections the caller may have open.",
});
export const loginSchema = z.strictObject({ token: z.string().max(LOGIN_TOKEN_CHARS_MAX) }).openapi("Login");

const cluster = clusterSchema.shape.name;
const { id, region, zone, weight } = newMemberSchema.shape;
const address = z.string().max(200).nullable().optional();
const host = z.string().regex(/^[A-Za-z0-9._:-]{1,253}$/, "must be an IP address or a name");
export const joinRequestSchema = z
  .strictObject({
    token: z
      .string()
      .regex(
        /^[A-Za-z0-9_-]{4,32}\.[A-Za-z0-9_-]{1,128}(?:\.[A-Za-z0-9_-]{43})?$/,
        "must be a join token: <id>.<secret>",
      ),
    cluster: cluster.optional(),
    node: z.strictObject({
      id,
      region,
      zone: zone.optional(),
      weight: weight.optional(),
      addresses: z.strictObject({ client: address, gossip: address, peer: address }).optional(),
    }),
    replace: id.optional(),
    acceptLoss: z.boolean().optional(),
    follower: z.boolean().optional(),
    certificate: z.strictObject({ publicKey: z.string().max(1_000), hosts: z.array(host).max(32) }).optional(),
  })
  .openapi("Join", {
    description:
      "Addresses are host:port, as other nodes reach them. `replace` names a dead member; if that has the last copy of a shard, the request needs `acceptLoss`. A `follower` needs no addresses. With `certificate`, the cluster's own " +
      "authority issues one: it has the node's public key (PEM), and the names by which clients address the node.",
  });
export const ofClusterSchema = z.strictObject({ cluster: cluster.optional() }).openapi("OfCluster");
export const rotateSchema = z
  .strictObject({ what: z.enum(["authority", "certificates", "gossip-key"]) })
  .openapi("Rotate");
export const removeSchema = z.strictObject({ cluster }).openapi("Remove");
export const leaveSchema = z
  .strictObject({
    node: id,
    cluster,
    fewerCopies: z.boolean().optional().openapi({
      description: "If true, fewer than three copies are accepted, provided that all other owners are alive.",
    }),
  })
  .openapi("Leave");
export const finalizeSchema = z
  .strictObject({ cluster: cluster.optional(), level: featureLevel.optional() })
  .openapi("Finalize", { description: "By default, the highest level that all members know." });

export const networkSchema = z
  .strictObject({
    cut: z
      .array(z.tuple([z.string(), z.string()]))
      .max(1_000)
      .optional(),
    delayMs: z.record(z.string(), z.number()).optional(),
    lossPercent: z.union([z.number(), z.record(z.string(), z.number())]).optional(),
  })
  .openapi("Network", {
    description: "Network partitions that aren't in the request are healed; {} heals all of them.",
  });

export const setPolicySchema = placeSchema.extend({ policy: policySchema });
