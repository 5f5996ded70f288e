import { z } from "@hono/zod-openapi";
import {
  accessRoleSchema,
  apiTokenSchema,
  autopilotSchema,
  grantSchema,
  joinTokenSchema,
  limitsOfSchema,
  policySchema,
} from "../../../core/metadata/schemas.ts";

// Schemas of the responses about the committed configuration: policies, texts, keys, tokens, roles and limits.

const count = z.int().min(0);
const time = z.string().openapi({ format: "date-time" });
const tree = z.record(z.string(), z.unknown());
const autopilot = z.object(autopilotSchema.shape);

export const config = z
  .object({
    version: count,
    hash: z.string().nullable(),
    consistent: z.boolean(),
    config: z
      .object({
        cluster: z.object({ id: z.string(), name: z.string(), incarnation: count }),
        partitionBits: count,
        featureLevel: count,
        members: z.record(z.string(), tree),
        removed: z.record(z.string(), tree),
        placement: tree,
        homes: z.record(z.string(), tree).optional(),
        pins: z.record(z.string(), tree).optional(),
        buckets: z.record(z.string(), tree),
        declaredBucketsOnly: z.literal(true).optional(),
        policies: z.record(z.string(), tree),
        tables: z.record(z.string(), tree),
        joinTokens: z.record(z.string(), tree),
        roles: z.record(z.string(), tree),
        apiTokens: z.record(z.string(), tree),
        issuers: z.record(z.string(), tree).optional(),
        limits: z.record(z.string(), tree).optional(),
        schemas: z.record(z.string(), tree).optional(),
        texts: z.record(z.string(), tree).optional(),
        keys: z.record(z.string(), tree),
        bucketKeys: z.record(z.string(), tree),
        defaultKey: z.object({ plainBuckets: z.array(z.string()) }).optional(),
        autopilot,
        security: tree.optional(),
      })
      .openapi({ description: "The cluster's committed configuration, without secrets." }),
  })
  .openapi("Config");
export const autopilotSet = z.object({ version: count, autopilot }).openapi("AutopilotSet");

const prefix = z
  .string()
  .optional()
  .openapi({ description: "The policy applies to keys that begin with this text; without it, to the whole bucket." });
const set = {
  version: count,
  policy: policySchema.nullable(),
  by: z.string().nullable(),
  reason: z.string().nullable(),
  at: time.nullable(),
};
export const policy = z
  .object({ bucket: z.string(), prefix, ...set, policy: policySchema, isDefault: z.boolean() })
  .openapi("BucketPolicy");
export const policies = z
  .object({
    version: count,
    default: policySchema,
    policies: z.array(z.object({ bucket: z.string(), prefix, ...set })),
  })
  .openapi("Policies");
export const policyHistory = z
  .object({ bucket: z.string(), prefix, history: z.array(z.object(set)) })
  .openapi("PolicyHistory", { description: "The newest one comes first." });
export const policySet = z
  .object({ bucket: z.string(), prefix, version: count, policy: policySchema })
  .openapi("PolicySet");

const tally = { conflicts: count, changes: count, complete: z.boolean() };
export const simulated = z
  .object({
    bucket: z.string(),
    prefix,
    policy: policySchema,
    open: z.object(tally).openapi({ description: "Conflicts that are open now." }),
    past: z.object({ ...tally, unknown: count }).openapi({
      description:
        "Resolved conflicts in the journal. `unknown`: how many of them have values that the journal no longer has.",
    }),
    changes: z.array(z.object({ key: z.string(), at: time.optional(), before: z.unknown(), after: z.unknown() })),
  })
  .openapi("Simulated");

export const bucketKey = z
  .object({
    bucket: z.string(),
    changed: z
      .boolean()
      .optional()
      .openapi({ description: "After a PUT: false if the newest line of the key file wrapped the key already." }),
    nodes: z.array(
      z.object({
        node: z.string(),
        state: z.enum(["plain", "encrypting", "encrypted", "destroyed", "unknown"]),
        keyIsLeft: z
          .string()
          .nullable()
          .openapi({ description: "What you must still do before copies of the data can't be read any more." }),
        plainIsLeft: z
          .boolean()
          .openapi({ description: "True while the log still has values from before the bucket was encrypted." }),
      }),
    ),
  })
  .openapi("BucketKey");
export const defaultKey = z
  .object({
    plainBuckets: z.array(z.string()).openapi({ description: "The buckets that stay in plain text." }),
    changed: bucketKey.shape.changed,
    nodes: bucketKey.shape.nodes,
  })
  .openapi("DefaultKey");
const lostWithKey = z.object({ bucket: z.string(), dryRun: z.boolean(), records: count }).openapi("LostWithKey");
export const destroyedKey = z.union([bucketKey, lostWithKey]);

const format = z.enum(["yaml", "json"]);
const textVersion = {
  version: count,
  format: format.nullable().openapi({ description: "null: it was deleted" }),
  bytes: count,
  by: z.string(),
  reason: z.string().nullable(),
  at: time,
};
export const texts = z
  .object({ version: count, texts: z.array(z.object({ name: z.string(), ...textVersion })) })
  .openapi("Texts");
export const textHistory = z
  .object({ name: z.string(), history: z.array(z.object(textVersion)) })
  .openapi("TextHistory");
export const textSet = z.object({ name: z.string(), version: count, format }).openapi("TextSet");

const { uses, region } = joinTokenSchema.shape;
export const joinTokenMade = z
  .object({ token: z.string(), secret: z.string(), uses, region, expiresAt: time, version: count })
  .openapi("JoinTokenMade", { description: "The secret is shown only in this response." });
export const joinTokens = z
  .object({
    version: count,
    tokens: z.array(
      z.object({
        token: z.string(),
        state: z.enum(["open", "used", "expired"]),
        uses,
        usesLeft: count,
        region,
        expiresAt: time,
        by: z.string(),
        at: time,
      }),
    ),
  })
  .openapi("JoinTokens");

const { token, label, roles: rolesOfToken } = apiTokenSchema.shape;
export const apiTokenMade = z
  .object({
    token,
    secret: z.string().optional(),
    s3Secret: z.string().optional(),
    label,
    roles: rolesOfToken,
    expiresAt: time,
    version: count,
  })
  .openapi("TokenMade", {
    description:
      "The secrets are shown only in this response; a certificate has none. Clients of S3 use `token` as their access key, and `s3Secret` as their secret key.",
  });
const state = z.enum(["valid", "expired"]);
export const apiTokens = z
  .object({
    version: count,
    tokens: z.array(z.object({ token, label, roles: rolesOfToken, state, expiresAt: time, by: z.string(), at: time })),
  })
  .openapi("Tokens");
const { role, grants } = accessRoleSchema.shape;
export const roles = z
  .object({ version: count, roles: z.array(z.object({ role, builtIn: z.boolean(), version: count, grants })) })
  .openapi("Roles");
const rights = z.array(z.string());
export const roleSet = z
  .object({ role, grants, added: rights, removed: rights, dryRun: z.literal(true).optional(), version: count })
  .openapi("RoleSet", { description: "After a dry run, `version` is the one that the role still has." });
const roleVersion = z.object({
  version: count,
  grants,
  by: z.string().nullable(),
  reason: z.string().nullable(),
  at: time.nullable(),
});
export const roleHistory = z.object({ role, history: z.array(roleVersion) }).openapi("RoleHistory");
export const limits = z
  .object({ version: count, limits: z.array(z.object(limitsOfSchema.shape)) })
  .openapi("LimitsOfAll");
export const limitsSet = z.object({ ...limitsOfSchema.shape, version: count }).openapi("LimitsSet");
export const caller = z
  .object({
    name: z.string(),
    clients: z.enum(["open", "tokens"]),
    grants: z.array(grantSchema).nullable(),
    auto: z
      .object({ hasAdminToken: z.boolean() })
      .optional()
      .describe(
        "set if security.clients is auto: only a caller with an administrator's token may add the first issuer",
      ),
  })
  .openapi("Caller", { description: "If `grants` is null, the caller may do everything." });
export const loggedIn = z.object({ name: z.string() }).openapi("LoggedIn");
