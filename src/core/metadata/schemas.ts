import { z } from "zod";
import { BUCKET_TYPES } from "../../../crdt/type-names.ts";
import { isWellFormed, utf8 } from "../../kernel/bytes.ts";
import { splitHostPort } from "../../kernel/host-port.ts";
import { NAME } from "../../kernel/ids.ts";
import { POLICIES, POLICY_NAMES, type PolicyName } from "../conflicts/policy-names.ts";
import { FIELDS_OF_RULE_MAX, fieldRuleSchema, isEffect, RULE_BYTES_MAX, UNCHANGED } from "./field-rules.ts";
import { generationId } from "./generations.ts";
import { isPattern, KEY_VERBS, PATTERN_CHARS_MAX } from "./key-patterns.ts";

// Schemas for the fields of commands and of the state. Every text has a maximum length, so that the state has one too. The HTTP
// layer builds the schemas of its request bodies from these.

/** Limits of the state's tables. A command that would exceed one is refused (`table-full`). All tables together, at their limits,
 *  take less than 4 MiB as bytes, or 7 MiB with three tables of MANY_BYTES_MAX. */
export const MAX = {
  members: 256,
  /** Members that own data. The replica has the same limit (replica/types/replica-set.ts). */
  owners: 128,
  /** Ids of former members; the oldest are forgotten (see `Removed`). */
  removed: 512,
  founders: 128,
  buckets: 256,
  policies: 256,
  /** Policies of one bucket for keys with a common prefix. Each read checks all of them. */
  prefixes: 32,
  /** Fields that one policy names. */
  policyFields: 32,
  /** The last segment of a key that a column or a home can name. */
  segment: 16,
  /** Earlier policies that are kept of each bucket; the oldest are forgotten. */
  policyHistory: 5,
  joinTokens: 128,
  roles: 64,
  grantsOfRole: 16,
  /** Earlier versions that are kept of each role, and their bytes together. The largest version takes less than 10 KiB. */
  roleHistory: 10,
  roleHistoryBytes: 16_384,
  apiTokens: 512,
  rolesOfToken: 8,
  keys: 64,
  /** Keys of dropped buckets don't count (dropped-keys.ts). */
  bucketKeys: 256,
  /** A node that was down during more authority changes than this must join again. */
  authorities: 4,
  limits: 128,
  /** Nodes whose ended runs are recorded: all members, and former members while there is space. */
  endedRuns: 512,
} as const;

/** A cluster may have a token for each device, and a policy and settings for each customer's bucket. These
 *  tables may then have MANY_MAX entries. Above their limit in MAX, they may take at most MANY_BYTES_MAX each, because every node gets the
 *  whole state after each change. */
export const MANY_MAX = 4_096;
export const MANY_BYTES_MAX: number = 2 ** 20;

const DAY_MS = 86_400_000;
/** A token must not outlive its owner's memory of why it was created. */
export const TOKEN_LIFE_MS_MAX: number = 366 * DAY_MS;

/** Text without control characters, so that a character takes at most three bytes in JSON. */
export const text = (charsMax: number): z.ZodString =>
  z
    .string()
    .max(charsMax)
    .refine((value) => isWellFormed(value) && !/\p{Cc}/u.test(value), "must be text without control characters");

export const count = z.int().min(0);
export const timeMs = z.int().min(0);
export const name = z.string().regex(NAME, `must match ${NAME.source}`);
export const bucketName = z.string().regex(/^[a-z0-9._-]{1,64}$/, "must be 1 to 64 of a-z 0-9 . _ -");
export const author = text(128).min(1);
export const reasonText = text(256);
export const requestId = text(64).min(1);
export const tokenId = z.string().regex(/^[A-Za-z0-9_-]{4,32}$/, "must be 4 to 32 of A-Z a-z 0-9 _ -");
export const commandId = z.string().regex(/^[A-Za-z0-9_-]{8,64}$/, "must be 8 to 64 of A-Z a-z 0-9 _ -");
/** Identifies one Raft log: a random id, generated when the log is created. The replacement of a lost or damaged log has another instance,
 *  so that the old log's votes and acknowledgements aren't attributed to the new log. */
export const instance = z.string().regex(/^[0-9a-f]{32}$/, "must be 32 of 0-9 a-f");
/** SHA-256, lower-case hex. */
export const hash = z.string().regex(/^[0-9a-f]{64}$/, "must be a SHA-256 in lower-case hex");

const address = text(128).refine((value) => {
  const parts = splitHostPort(value);
  return parts !== undefined && parts.port > 0;
}, "must be host:port or [v6]:port");

/** Null: not known yet. The node announces its address once it runs. */
const addressOrNone = address.nullable();
export const addressesSchema = z.strictObject({ client: addressOrNone, gossip: addressOrNone, peer: addressOrNone });
/** Range of peer protocol versions, both ends included. */
export const protocolSchema = z
  .strictObject({ min: count, max: count })
  .refine(({ min, max }) => min <= max, "min must not be above max");
const weight = z.int().min(1).max(1000);

/** What a node says about itself when it joins. */
export const newMemberSchema = z.strictObject({
  id: name,
  region: name,
  zone: text(32),
  /** The member's share of the data, relative to other members; 100 is usual. */
  weight,
  addresses: addressesSchema,
  protocol: protocolSchema,
});
export type NewMember = z.infer<typeof newMemberSchema>;

/** `instance` is null except for the founder that writes the group's first entry. The others claim their logs once they run
 *  (`update-member`). */
export const founderSchema = newMemberSchema.extend({ instance: instance.nullable() });

export const roleSchema = z.enum(["voter", "learner", "none"]);

/** The certificate that a member presents on its links. */
export const certificateSchema = z.strictObject({
  /** SHA-256 of the member's public key, and of the public key of the authority that issued the certificate. */
  key: hash,
  authority: hash,
  /** The generation of the cluster's security in which the key was made. */
  generation: count,
  fromMs: timeMs,
  untilMs: timeMs,
});
export type MemberCertificate = z.infer<typeof certificateSchema>;

export const memberSchema = newMemberSchema.extend({
  /** joining: knows the cluster, owns nothing. active: owns data. draining: hands over its data, and is not ready. maintenance:
   *  owns data, takes no traffic. */
  state: z.enum(["joining", "active", "draining", "maintenance"]),
  /** What follows once a draining member has handed over its data. */
  afterDrain: z.enum(["leave", "remove"]).nullable(),
  /** The role that the member should have in the Raft group. The group follows it (autopilot.ts). */
  role: roleSchema,
  /** Instance of the member's Raft log; null until it has claimed one. A member without an instance is in no group, whatever its
   *  role. */
  instance: instance.nullable(),
  joinedAtMs: timeMs,
  /** Runs under this id that started at or before this time belong to a former member: they are closed. */
  actorsAfterMs: timeMs,
  /** Present if the cluster has its own certificate authority. */
  certificate: certificateSchema.exactOptional(),
});
export type Member = z.infer<typeof memberSchema>;

export const removedSchema = z.strictObject({
  id: name,
  how: z.enum(["left", "removed", "decommissioned", "replaced"]),
  by: author,
  atMs: timeMs,
  version: count,
  /** Known only of members that left at feature level 2 or later. */
  region: name.exactOptional(),
});
export type Removed = z.infer<typeof removedSchema>;

/** One node's ended runs, which every owner has completely: all its runs that began before a time. */
export const endedRunsSchema = z.strictObject({
  node: name,
  beforeMs: timeMs,
  /** Checksum and number of the entries that these runs wrote. With them each owner can tell whether it has exactly those entries
   *  (replica/gc/actor-retirement.ts). */
  sum: z.string().regex(/^[0-9a-f]{16}$/, "must be 16 of 0-9 a-f"),
  entries: count,
  /** The state's version in which the first of these runs ended, or in which they turned out to have written more. Records with an
   *  earlier edition are no longer valid. */
  edition: count,
});

/** True if conflicts that the policy can decide are resolved automatically. */
const settle = z.boolean().exactOptional();
const level = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9:,_-]{0,63}$/, "must be a level, such as quorum");
/** The default consistency level of the bucket's writes (kernel/consistency-levels.ts). */
const w = level.exactOptional();
/** The default consistency level of the bucket's reads. */
const r = level.exactOptional();
/** Policies that consist of their name alone. The others have further fields, below. */
type PlainPolicy = Exclude<PolicyName, "siblings" | "region-order">;
const isPlain = (show: PolicyName): show is PlainPolicy => show !== "siblings" && show !== "region-order";
const plainPolicy = z.enum(POLICY_NAMES.filter(isPlain));
/** The policies of single fields, by the field's name. Conflicts in these fields are resolved automatically. */
const fields = z
  .record(text(128).min(1), plainPolicy)
  .refine((all) => Object.keys(all).length <= MAX.policyFields, `a policy names at most ${MAX.policyFields} fields`)
  .exactOptional();
export const policySchema = z
  .discriminatedUnion("show", [
    z.strictObject({ show: plainPolicy, settle, fields, w, r }),
    z.strictObject({ show: z.literal("siblings"), fields, w, r }),
    z.strictObject({ show: z.literal("region-order"), regions: z.array(name).min(1).max(8), settle, fields, w, r }),
  ])
  .describe(
    `which value a read returns: ${POLICY_NAMES.map((show) => `\`${show}\` ${POLICIES[show].shows}`).join("; ")}`,
  );
export type Policy = z.infer<typeof policySchema>;

/** The prefix of the keys that a policy applies to. */
export const keyPrefix = text(128).min(1);

/** The keys that a policy applies to. */
export const placeSchema = z.strictObject({ bucket: bucketName, prefix: keyPrefix.exactOptional() });
export type PolicyPlace = z.infer<typeof placeSchema>;

/** One policy that a bucket has or had. Null: the bucket went back to the default. */
export const setPolicySchema = z.strictObject({
  version: count,
  policy: policySchema.nullable(),
  by: author,
  reason: reasonText.nullable(),
  atMs: timeMs,
});
export type SetPolicy = z.infer<typeof setPolicySchema>;
export const bucketPolicySchema = setPolicySchema.extend({
  bucket: bucketName,
  /** A policy without a prefix applies to all keys for which no other policy has a matching prefix. */
  prefix: keyPrefix.exactOptional(),
  /** Newest first. */
  history: z.array(setPolicySchema).max(MAX.policyHistory),
});
export type BucketPolicy = z.infer<typeof bucketPolicySchema>;

export const bucketSettingsSchema = z.strictObject({
  /** The only type that the bucket's records may have, checked when they are written. */
  type: z.enum(BUCKET_TYPES).nullable(),
  /** Writes without `Starling-Context` get status 428. */
  requiresContext: z.boolean(),
  quotaBytes: count.nullable(),
  /** The log reaches back at least this far. */
  historyMs: count.nullable(),
  /** The default TTL of records. */
  ttlMs: z
    .int()
    .min(1_000)
    .max(3_650 * DAY_MS)
    .exactOptional(),
  /** The prefixes of the unique keys. "" is the whole bucket. */
  unique: z.array(text(128)).min(1).max(MAX.prefixes).exactOptional(),
});
export const bucketSchema = bucketSettingsSchema.extend({ bucket: bucketName, version: count });
export type Bucket = z.infer<typeof bucketSchema>;

export const joinTokenSchema = z.strictObject({
  token: tokenId,
  hash,
  uses: z.int().min(1).max(1000),
  usesLeft: count,
  /** The only region that may join with this token. Null: any. */
  region: name.nullable(),
  expiresAtMs: timeMs,
  by: author,
  atMs: timeMs,
});
export type JoinToken = z.infer<typeof joinTokenSchema>;

export const grantSchema = z
  .strictObject({
    verb: z.enum(["read", "write", "create", "update", "delete", "resolve", "policy", "operate", "admin"]),
    /** A prefix of bucket names; "" means all buckets. With `exact` or a `keyPattern`, the full name of one bucket. */
    bucketPrefix: z.string().regex(/^[a-z0-9._-]{0,64}$/, "a bucket's name has 1 to 64 of a-z 0-9 . _ -"),
    /** From feature level 7 on. */
    exact: z.literal(true).exactOptional(),
    /** One key, or a key prefix if it ends in a slash or is empty. */
    keyPattern: text(PATTERN_CHARS_MAX)
      .refine(isPattern, "a claim must fill a whole segment, as in cart/{sub}/")
      .exactOptional(),
    /** Conditions on the fields of what is written. */
    fields: z.array(fieldRuleSchema).min(1).max(FIELDS_OF_RULE_MAX).exactOptional(),
  })
  .refine(({ verb, keyPattern }) => keyPattern === undefined || KEY_VERBS.includes(verb) || isEffect(verb), {
    error: "only read, write, create, update, delete and resolve can be given on keys",
  })
  .refine(({ verb, keyPattern, fields }) => keyPattern !== undefined || !(fields || isEffect(verb)), {
    error:
      "create, update, delete and conditions on fields are given on keys: for all keys of bucket shop, write shop/",
  })
  .refine(({ verb, fields }) => !fields || verb === "write" || isEffect(verb), {
    error: "only write, create, update and delete can have conditions on fields",
  })
  .refine(({ verb, fields }) => verb !== "delete" || !fields?.some(({ is }) => is === UNCHANGED), {
    error: "unchanged can't be a condition on deletes: use it with create, update or write",
  })
  .refine((grant) => !grant.fields || utf8(JSON.stringify(grant)).length <= RULE_BYTES_MAX, {
    error: `a rule with conditions on fields has at most ${RULE_BYTES_MAX} bytes as JSON`,
  })
  .refine(({ bucketPrefix, keyPattern }) => keyPattern === undefined || bucketPrefix !== "", {
    error: "a rule on keys must name its bucket",
  })
  .refine(({ bucketPrefix, exact }) => !exact || bucketPrefix !== "", {
    error: "a right on one bucket must name the bucket: for all buckets, write only the verb",
  })
  .refine(({ keyPattern, exact }) => !exact || keyPattern === undefined, {
    error: "a rule on keys is always about one bucket: leave out exact",
  });
const roleVersionSchema = z.strictObject({
  grants: z.array(grantSchema).max(MAX.grantsOfRole),
  /** Absent if the role was set before feature level 3. */
  set: z.strictObject({ version: count, by: author, reason: reasonText.nullable(), atMs: timeMs }).exactOptional(),
});
export const accessRoleSchema = roleVersionSchema.extend({
  role: name,
  /** Newest first. */
  history: z.array(roleVersionSchema).min(1).max(MAX.roleHistory).exactOptional(),
});
export type AccessRole = z.infer<typeof accessRoleSchema>;

export const apiTokenSchema = z.strictObject({
  token: tokenId,
  hash,
  label: text(64),
  roles: z.array(name).min(1).max(MAX.rolesOfToken),
  expiresAtMs: timeMs,
  by: author,
  atMs: timeMs,
});
export type ApiToken = z.infer<typeof apiTokenSchema>;

/** The rate limits of one caller at one node. A field that is left out sets no limit. */
export const limitsSchema = z.strictObject({
  /** Requests per second. */
  reads: z.int().min(1).exactOptional(),
  writes: z.int().min(1).exactOptional(),
  /** Open streams of events, lines and edits at a time. */
  streams: count.exactOptional(),
  /** Bytes that the caller sends per second. */
  bytes: z.int().min(1).exactOptional(),
  /** Connections on which the caller made the latest request. */
  connections: z.int().min(1).exactOptional(),
});
export type Limits = z.infer<typeof limitsSchema>;
/** Who the limits apply to: a role, a token's label, a user, `ISSUER:*` for each user of an issuer, or `anonymous`. */
export const limited = text(64).min(1);
export const limitsOfSchema = limitsSchema.extend({ who: limited });

/** Where a key is stored, and how to recognise it; never the key itself. */
export const keyReferenceSchema = z.strictObject({
  key: name,
  kind: z.enum(["gossip", "ca", "bucket"]),
  location: text(256),
  fingerprint: hash,
});
export type KeyReference = z.infer<typeof keyReferenceSchema>;

/** A bucket's own key. */
export const bucketKeySchema = z.strictObject({
  bucket: bucketName,
  /** Fingerprint of the key. It stays the same however the key is wrapped. */
  fingerprint: hash,
  /** The wrapped key in base64. Null: the key was destroyed, for good. */
  wrapped: z
    .string()
    .regex(/^[A-Za-z0-9+/]{80}$/, "must be 60 bytes of base64")
    .nullable(),
  /** The homes in which the bucket has lived since it got the key. Absent: only everywhere. */
  homes: z.array(generationId).min(1).max(64).exactOptional(),
  /** The version in which the bucket's drop ended, or in which the key expired (dropped-keys.ts). */
  dropped: count.exactOptional(),
  /** `wrapped` is null because the drop is long ago. Unlike a destruction, this leaves the key files as they are. */
  expired: z.literal(true).exactOptional(),
});
export type BucketKey = z.infer<typeof bucketKeySchema>;

/** A certificate: DER in base64. */
const der = z.string().regex(/^[A-Za-z0-9+/]{4,2048}={0,2}$/, "must be a certificate: DER in base64");
/** The security settings of a cluster with its own certificate authority. Members exchange the secrets directly, outside this state. */
export const securitySchema = z.strictObject({
  /** Newest first. The newest authority issues the certificates. */
  authorities: z
    .array(
      z.strictObject({
        /** SHA-256 of the authority's public key. */
        key: hash,
        certificate: der,
        /** The same certificate, signed by the authority before it, so that nodes which trust only the earlier one can follow. */
        bridge: der.nullable(),
        trusted: z.boolean(),
      }),
    )
    .min(1)
    .max(MAX.authorities),
  /** SHA-256 of the gossip keys: the one in use, the one that will be used once all members have it, and the one used before. */
  gossipKeys: z.strictObject({ now: hash, next: hash.nullable(), last: hash.nullable() }),
  /** Members replace keys of earlier generations. */
  generation: count,
  /** True until all members have certificates: plain text is accepted too. */
  plain: z.boolean(),
});
export type Security = z.infer<typeof securitySchema>;
export const agreedSecuritySchema = securitySchema.extend({ version: count });
export type AgreedSecurity = z.infer<typeof agreedSecuritySchema>;

export const REMOVE_AFTER_MS_MIN: number = 7 * DAY_MS;

export const autopilotSchema = z.strictObject({
  on: z.boolean(),
  /** How long a voter must be silent before it is replaced. */
  deadAfterMs: z.int().min(1000).max(DAY_MS),
  /** How long a candidate must have been healthy before it may vote. */
  stabiliseMs: z.int().min(0).max(DAY_MS),
  votersMax: z.union([z.literal(3), z.literal(5)]),
  /** How long a member must be silent before it is removed. Absent: nobody is removed. */
  removeAfterMs: z
    .int()
    .min(REMOVE_AFTER_MS_MIN)
    .max(366 * DAY_MS)
    .exactOptional(),
});
export type AutopilotSettings = z.infer<typeof autopilotSchema>;

export const clusterSchema = z.strictObject({
  /** Random, made once. */
  id: text(64).min(1),
  name: text(64).min(1),
  /** Raised on recovery from a lost quorum. Nodes with a lower incarnation are fenced off. */
  incarnation: z.int().min(1),
  /** SHA-256 of the secret salt. A node that has the salt can prove it, but nobody can read the salt here. */
  saltProof: hash,
});

export const partitionBits = z.int().min(0).max(16);
export const featureLevel = z.int().min(1);
export const minOwners = z.int().min(1).max(MAX.members).nullable();
