import { z } from "zod";
import { type Feature, levelWith } from "../../kernel/features.ts";
import { defaultKeySchema } from "./default-key.ts";
import { newFollowerSchema } from "./followers.ts";
import { homeName, homeSettingsSchema, nodesSchema, READS_BY, SHARDS_MAX, SHARDS_OF_HOME_MAX } from "./homes.ts";
import { issuerSchema } from "./issuers.ts";
import { PINS_AT_ONCE } from "./moves.ts";
import { FIRST_LEVEL } from "./old-levels.ts";
import { causeSchema, orderSchema } from "./rebalancing.ts";
import { schemaText } from "./record-schemas.ts";
import {
  accessRoleSchema,
  addressesSchema,
  apiTokenSchema,
  author,
  autopilotSchema,
  bucketKeySchema,
  bucketName,
  bucketSettingsSchema,
  certificateSchema,
  clusterSchema,
  commandId,
  count,
  endedRunsSchema,
  featureLevel,
  founderSchema,
  grantSchema,
  instance,
  joinTokenSchema,
  keyPrefix,
  keyReferenceSchema,
  limited,
  limitsSchema,
  MAX,
  minOwners,
  name,
  newMemberSchema,
  partitionBits,
  policySchema,
  protocolSchema,
  reasonText,
  requestId,
  securitySchema,
  timeMs,
  tokenId,
} from "./schemas.ts";
import { tableName, tableSchema } from "./tables.ts";
import { textName, textSchema } from "./texts.ts";

// The schemas of the commands in the Raft log, and the feature level that each needs during a rolling upgrade.

/** Fields of every command. The proposer sets times and random ids, so that applying a command reads no clock. */
const envelope = {
  /** Random. A retry has the same id, so the command is applied once. */
  id: commandId,
  /** The version of the state that the proposer had when it made the command (see `Recent`). */
  basis: count,
  /** The feature level that a node needs to understand the command. */
  level: featureLevel,
  by: author,
  atMs: timeMs,
  reason: reasonText.nullable(),
  /** The id of the client's request, if a client requested the command. */
  request: requestId.exactOptional(),
  /** The command applies only at this version: the version of the policy, bucket settings or text that it sets, otherwise the version of
   *  the state. See `versionFor`. */
  ifVersion: count.nullable(),
};

function commandOf<K extends string, S extends z.ZodRawShape>(kind: K, fields: S) {
  return z.strictObject({ kind: z.literal(kind), ...envelope, ...fields });
}

const member = name;
/** The cluster's name, so that a request through a load balancer can't change the wrong cluster. */
const cluster = clusterSchema.shape.name;

const lifecycle = [
  commandOf("init", {
    cluster: clusterSchema,
    partitionBits,
    founders: z.array(founderSchema).min(1).max(MAX.founders),
  }),
  commandOf("join", {
    cluster,
    token: tokenId,
    tokenHash: joinTokenSchema.shape.hash,
    member: newMemberSchema,
    /** The member that the new member replaces, and when it was last seen. */
    replace: z.strictObject({ id: name, heardAtMs: timeMs }).nullable(),
  }),
  commandOf("add-follower", {
    cluster,
    token: tokenId,
    tokenHash: joinTokenSchema.shape.hash,
    follower: newFollowerSchema,
    /** True if it takes the place of a follower or a former member with the same id. */
    replaces: z.boolean(),
  }),
  commandOf("remove-follower", { follower: name, cluster }),
  /** The member has caught up, and owns data from now on. */
  commandOf("activate", { member }),
  commandOf("update-member", {
    member,
    addresses: addressesSchema,
    protocol: protocolSchema,
    weight: newMemberSchema.shape.weight,
    zone: newMemberSchema.shape.zone,
    /** Instance of the log that the member has now. If it differs from the one before, the member claims a new log and loses its
     *  role. */
    instance,
  }),
  commandOf("leave", { member, cluster }),
  commandOf("drain", { member, fewerCopies: z.literal(true).exactOptional() }),
  /** Also cancels a decommission. */
  commandOf("drain-cancel", { member }),
  commandOf("maintenance", { member, on: z.boolean() }),
  /** Drains the member, then removes it. */
  commandOf("decommission", { member, cluster }),
  /** Removes the member by force: data that only it has is lost. */
  commandOf("remove", { member, cluster }),
  /** The first command of a group that is bootstrapped again for recovery. Never propose it to a running group: the logs of its members
   *  would count as unknown. */
  commandOf("raise-incarnation", {
    incarnation: clusterSchema.shape.incarnation,
    /** The voters from now on. */
    voters: z.array(name).min(1).max(5),
    /** The node that recovers. It is one of the voters, and at first the only member of the new group. The others claim new logs. */
    member,
    /** Instance of the recovering node's new log. */
    instance,
  }),
  commandOf("finalize", { featureLevel }),
  /** A node's runs before this time have ended, and every owner has them completely. */
  commandOf("end-runs", {
    ...endedRunsSchema.omit({ edition: true }).shape,
    /** True if runs that were recorded as ended have written more since. */
    isAnew: z.boolean(),
  }),
] as const;

const group = [
  /** `instead`: the voter that gives up its vote for the new one. */
  commandOf("promote", { member, to: z.enum(["learner", "voter"]), instead: name.nullable() }),
  commandOf("demote", { member, to: z.enum(["learner", "none"]) }),
] as const;

/** The most buckets that one command creates. */
export const CREATED_AT_ONCE = 256;

const settings = [
  commandOf("set-policy", { bucket: bucketName, prefix: keyPrefix.exactOptional(), policy: policySchema.nullable() }),
  /** Null removes the schema. */
  commandOf("set-schema", { bucket: bucketName, prefix: keyPrefix.exactOptional(), text: schemaText.nullable() }),
  /** Null: back to the defaults, as if it had never been set. */
  commandOf("set-bucket", { bucket: bucketName, settings: bucketSettingsSchema.nullable() }),
  /** `create` names the buckets that have records, and must keep working. */
  commandOf("set-declared-buckets-only", { on: z.boolean(), create: z.array(bucketName).max(CREATED_AT_ONCE) }),
  commandOf("drop-bucket", { bucket: bucketName }),
  /** `since` identifies the drop; null means the current drop. */
  commandOf("end-drop", { bucket: bucketName, since: count.nullable(), outcome: z.enum(["done", "cancelled"]) }),
  /** Null removes the table. */
  commandOf("set-table", { table: tableName, declaration: tableSchema.nullable() }),
  /** Null deletes the text. */
  commandOf("set-text", { name: textName, content: textSchema.nullable() }),
  commandOf("set-placement", { minOwners }),
  commandOf("set-autopilot", { settings: autopilotSchema }),
  commandOf("set-bucket-key", bucketKeySchema.pick({ bucket: true, fingerprint: true, wrapped: true }).shape),
  /** `existing` names the buckets that stay as they are. */
  commandOf("set-default-key", {
    ...defaultKeySchema.pick({ fingerprint: true, wrapped: true }).shape,
    existing: defaultKeySchema.shape.exempt,
  }),
  commandOf("set-key", { key: name, reference: keyReferenceSchema.omit({ key: true }).nullable() }),
] as const;

/** For a switch or a retirement: the members that were queried, and the version of the holder table at that time. */
const checked = z.strictObject({ members: z.array(name).max(MAX.members), tableVersion: count }).nullable();
const holderFields = { shard: count, node: name, cause: causeSchema.exactOptional() };
const homes = [
  /** Null removes the home. `holders` names the first holders of each shard of a new home, and is empty otherwise. */
  commandOf("set-home", {
    home: homeName,
    settings: homeSettingsSchema.nullable(),
    holders: z.array(nodesSchema).max(SHARDS_OF_HOME_MAX),
    /** Applies only to a new home. */
    publicHash: z.literal(true).exactOptional(),
  }),
  commandOf("set-routing", { reads: z.enum(READS_BY) }),
  commandOf("change-holders", {
    steps: z
      .array(
        z.discriminatedUnion("step", [
          z.strictObject({ step: z.literal("come"), ...holderFields, instead: name.nullable() }),
          /** `cancel` aborts the node's join or departure. `give-up` drops a holder immediately, without a handoff. */
          z.strictObject({ step: z.enum(["go", "cancel", "give-up"]), ...holderFields }),
        ]),
      )
      .max(SHARDS_MAX),
  }),
  commandOf("rebalance", { order: orderSchema }),
  /** A member reports the new shards whose folder it has created, and the shards that it has finished joining or leaving. */
  commandOf("holder-report", {
    member,
    opened: z.array(count).max(SHARDS_MAX),
    done: z.array(z.strictObject({ shard: count, since: count })).max(SHARDS_MAX),
  }),
  commandOf("move-bucket", { bucket: bucketName, to: name }),
  commandOf("change-move", { bucket: bucketName, step: z.enum(["pause", "resume", "cancel"]) }),
  /** A member takes over a move, or advances it to its next phase. `attempt` and `phaseSince` are the move's state as the member saw it. */
  commandOf("move-report", {
    bucket: bucketName,
    member,
    attempt: count,
    phaseSince: count,
    step: z.enum(["take", "copy", "close", "reopen", "switch", "end"]),
    checked,
  }),
  /** `holders` lists the first holders of each new shard, and is empty for a reversal. */
  commandOf("reshard", {
    home: homeName,
    shards: homeSettingsSchema.shape.shards,
    holders: z.array(nodesSchema).max(SHARDS_OF_HOME_MAX),
  }),
  /** `pin` and `move` are about `buckets`; `close`, `reopen` and `switch` are about the home's prefixes. */
  commandOf("reshard-report", {
    since: count,
    step: z.enum(["pin", "move", "close", "reopen", "switch", "retire"]),
    buckets: z.array(bucketName).max(PINS_AT_ONCE),
    checked,
  }),
] as const;

const { token, hash, uses, region, expiresAtMs } = joinTokenSchema.shape;
const access = [
  commandOf("token-create", { token, hash, uses, region, expiresAtMs }),
  commandOf("token-revoke", { token: tokenId }),
  commandOf("set-role", {
    role: accessRoleSchema.shape.role,
    /** Null removes the role. */
    grants: z.array(grantSchema).max(MAX.grantsOfRole).nullable(),
  }),
  commandOf("api-token-create", {
    token: apiTokenSchema.shape.token,
    hash: apiTokenSchema.shape.hash,
    label: apiTokenSchema.shape.label,
    roles: apiTokenSchema.shape.roles,
    expiresAtMs: apiTokenSchema.shape.expiresAtMs,
  }),
  commandOf("api-token-revoke", { token: tokenId }),
  /** Null removes the issuer. With `unlessLast`, the removal of the only issuer is refused. */
  commandOf("set-issuer", {
    issuer: name,
    trust: issuerSchema.nullable(),
    unlessLast: z.literal(true).exactOptional(),
  }),
  commandOf("set-security", { security: securitySchema }),
  /** A member or a follower announces the certificate that it presents from now on. */
  commandOf("certify", { member, certificate: certificateSchema }),
  /** Null removes the limits. */
  commandOf("set-limits", { who: limited, limits: limitsSchema.nullable() }),
] as const;

/** All commands of the control plane. A new kind of command, or a new field, needs a higher `level`. */
export const commandSchema = z.discriminatedUnion("kind", [...lifecycle, ...group, ...settings, ...homes, ...access]);
export type Command = z.infer<typeof commandSchema>;
export type Kind = Command["kind"];
export type CommandOf<K extends Kind> = Extract<Command, { kind: K }>;

/** The `level` of the commands that a cluster below the base level needs to get there: they change its members and voters,
 *  and raise its level. Nodes of every release can read them. */
export const COMMAND_LEVEL: number = FIRST_LEVEL;

const MEMBER_KINDS: ReadonlySet<Kind> = new Set([
  "init",
  "join",
  "activate",
  "update-member",
  "leave",
  "drain",
  "drain-cancel",
  "maintenance",
  "decommission",
  "remove",
  "raise-incarnation",
  "finalize",
  "promote",
  "demote",
]);

/** The feature level that nodes need to read this command. */
export function levelNeeded(command: {
  readonly kind: Kind;
  readonly request?: string;
  readonly fewerCopies?: true;
  readonly grants?: readonly object[] | null;
  readonly unlessLast?: true;
  readonly settings?: object | null;
  readonly policy?: object | null;
  readonly declaration?: { readonly columns: readonly object[] } | null;
}): number {
  if (MEMBER_KINDS.has(command.kind) && command.request === undefined && !command.fewerCopies) return COMMAND_LEVEL;
  const features: Feature[] = [];
  if (command.grants?.some((grant) => "exact" in grant)) features.push("exactBuckets");
  if (command.kind === "set-declared-buckets-only") features.push("declaredBuckets");
  if (command.unlessLast) features.push("lastIssuer");
  if (command.settings && "unique" in command.settings) features.push("uniqueKeys");
  if (command.settings && "segment" in command.settings) features.push("segmentGroups");
  if (command.policy && "fields" in command.policy) features.push("fieldPolicies");
  if (command.declaration?.columns.some((column) => "segment" in column)) features.push("segmentColumns");
  return levelWith(...features);
}
