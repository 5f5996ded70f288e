import { ISSUERS_MAX } from "../../../src/core/metadata/issuers.ts";
import { SCHEMA_BYTES_MAX, SCHEMAS_MAX } from "../../../src/core/metadata/record-schemas.ts";
import { MANY_MAX, MAX, TOKEN_LIFE_MS_MAX } from "../../../src/core/metadata/schemas.ts";
import { FEW_TABLES_MAX } from "../../../src/core/metadata/tables.ts";
import { TEXT_BYTES_MAX, TEXTS_MAX } from "../../../src/core/metadata/texts.ts";
import { Cluster, MINUTE_MS, nodeNamed, START_MS } from "./cluster.ts";
import { type Case, DAY_MS, filled, four, HASH, refused, three, tokenFields, withToken } from "./refusal-case.ts";

const content = { format: "yaml", text: "a: 1\n" } as const;
const longest = { format: "yaml", text: "x".repeat(TEXT_BYTES_MAX) } as const;
const longestSchema = "1".repeat(SCHEMA_BYTES_MAX);
const declaration = { bucket: "b", columns: [], indexes: [] };
const settings = { type: null, requiresContext: false, quotaBytes: null, historyMs: null };
const apiToken = { token: "key1", hash: HASH, label: "ci", roles: ["reader"], expiresAtMs: START_MS + DAY_MS };

const trust = { url: "https://one.test", audiences: ["shop"], roles: ["reader"], skewMs: 0 };
const other = { issuer: "two", trust: { ...trust, url: "https://two.test" } };
const ownCart = [{ verb: "write" as const, bucketPrefix: "shop", keyPattern: "cart/{sub}/" }];
const withIssuer = (): Cluster => withRole().ok("set-issuer", { issuer: "one", trust });

export const ofRoles: readonly Case[] = [
  refused("last-voter", "the only voter is demoted", /promote/, () => new Cluster("eu", "us"), "demote", {
    member: "n1",
    to: "none",
  }),
  refused(
    "wrong-state",
    "who isn't in the group is demoted to learner",
    /promote/,
    () => three().join(nodeNamed("n4")),
    "demote",
    { member: "n4", to: "learner" },
  ),
  refused(
    "wrong-state",
    "a draining member shall vote",
    /draining/,
    () => four().ok("drain", { member: "n4" }),
    "promote",
    { member: "n4", to: "voter", instead: null },
  ),
  refused("wrong-state", "a voter is promoted to learner", /voter already/, three, "promote", {
    member: "n1",
    to: "learner",
    instead: null,
  }),
  refused("wrong-state", "who gives no vote has none", /n4 is not a voter/, () => four(), "promote", {
    member: "n4",
    to: "voter",
    instead: "n4",
  }),
  refused(
    "no-instance",
    "who has claimed no log shall be in the group",
    /claimed/,
    () => three().joinUnclaimed(nodeNamed("n4")),
    "promote",
    { member: "n4", to: "learner", instead: null },
  ),
  refused(
    "too-many-voters",
    "there are as many as there may be",
    /replaces/,
    () => four().ok("set-autopilot", { settings: { on: true, deadAfterMs: 1000, stabiliseMs: 0, votersMax: 3 } }),
    "promote",
    { member: "n4", to: "voter", instead: null },
  ),
];

const bucketKey = { bucket: "b", fingerprint: HASH, wrapped: "A".repeat(80) };
const withBucketKey = (): Cluster => three().ok("set-bucket-key", bucketKey);
const defaultKey = { fingerprint: HASH, wrapped: "A".repeat(80), existing: [] };
const withDefaultKey = (): Cluster => three().ok("set-default-key", defaultKey);

export const ofSettings: readonly Case[] = [
  refused("no-such-bucket", "there is no policy to take back", /default/, three, "set-policy", {
    bucket: "b",
    policy: null,
  }),
  refused("no-such-bucket", "there are no settings to take back", /b has/, three, "set-bucket", {
    bucket: "b",
    settings: null,
  }),
  refused("no-such-drop", "no drop runs", /not being dropped/, three, "end-drop", {
    bucket: "b",
    since: null,
    outcome: "cancelled",
  }),
  refused(
    "bucket-dropping",
    "the bucket is being dropped",
    /cancel/,
    () => three().ok("drop-bucket", { bucket: "b" }),
    "set-bucket",
    { bucket: "b", settings: null },
  ),
  refused("no-such-table", "there is no table to drop", /stock/, three, "set-table", {
    table: "stock",
    declaration: null,
  }),
  refused(
    "table-full",
    "there are as many tables as there may be",
    /32 tables/,
    () => filled(three(), FEW_TABLES_MAX, "set-table", (i) => ({ table: `t${i}`, declaration })),
    "set-table",
    { table: "more", declaration },
  ),
  refused("no-such-text", "there is no text to delete", /access/, three, "set-text", { name: "access", content: null }),
  refused(
    "table-full",
    "there are as many texts as there may be",
    /64 texts/,
    () => filled(three(), TEXTS_MAX, "set-text", (i) => ({ name: `t${i}`, content })),
    "set-text",
    { name: "more", content },
  ),
  refused(
    "table-full",
    "all texts together are too long",
    /1 MiB/,
    () => filled(three(), 31, "set-text", (i) => ({ name: `t${i}`, content: longest })),
    "set-text",
    { name: "more", content: longest },
  ),
  refused("no-such-schema", "there is no schema to remove", /app/, three, "set-schema", { bucket: "app", text: null }),
  refused("gateway-bucket", "a gateway has the bucket", /locks/, three, "set-schema", { bucket: "locks", text: "{}" }),
  refused(
    "table-full",
    "there are as many schemas as there may be",
    /256 schemas/,
    () => filled(three(), SCHEMAS_MAX, "set-schema", (i) => ({ bucket: `b${i}`, text: "{}" })),
    "set-schema",
    { bucket: "more", text: "{}" },
  ),
  refused(
    "table-full",
    "a bucket has as many schemas as it may",
    /32 prefixes/,
    () => filled(three(), MAX.prefixes, "set-schema", (i) => ({ bucket: "app", prefix: `${i}/`, text: "{}" })),
    "set-schema",
    { bucket: "app", prefix: "more/", text: "{}" },
  ),
  refused(
    "table-full",
    "all schemas together are too long",
    /1 MiB/,
    () => filled(three(), 31, "set-schema", (i) => ({ bucket: `b${i}`, text: longestSchema })),
    "set-schema",
    { bucket: "more", text: longestSchema },
  ),
  refused("no-such-key", "there is no key", /k/, three, "set-key", { key: "k", reference: null }),
  refused(
    "table-full",
    "every bucket has a policy",
    /4096 buckets/,
    () => filled(three(), MANY_MAX, "set-policy", (i) => ({ bucket: `b${i}`, policy: { show: "max" as const } })),
    "set-policy",
    { bucket: "more", policy: { show: "max" } },
  ),
  refused(
    "table-full",
    "every bucket has settings",
    /4096 buckets/,
    () => filled(three(), MANY_MAX, "set-bucket", (i) => ({ bucket: `b${i}`, settings })),
    "set-bucket",
    { bucket: "more", settings },
  ),
  refused(
    "table-full",
    "there are as many keys as there may be",
    /64 keys/,
    () =>
      filled(three(), MAX.keys, "set-key", (i) => ({
        key: `k${i}`,
        reference: { kind: "ca" as const, location: "", fingerprint: HASH },
      })),
    "set-key",
    { key: "more", reference: { kind: "ca", location: "", fingerprint: HASH } },
  ),
  refused("wrong-key", "a bucket has a key of its own already", /another key/, withBucketKey, "set-bucket-key", {
    ...bucketKey,
    fingerprint: "1".repeat(64),
  }),
  refused(
    "key-destroyed",
    "a bucket's key is gone for good",
    /another name/,
    () => withBucketKey().ok("set-bucket-key", { ...bucketKey, wrapped: null }),
    "set-bucket-key",
    bucketKey,
  ),
  refused(
    "has-table",
    "a table has its values",
    /stock/,
    () => three().ok("set-table", { table: "stock", declaration }),
    "set-bucket-key",
    bucketKey,
  ),
  refused("wrong-key", "there is a default key already", /another default key/, withDefaultKey, "set-default-key", {
    ...defaultKey,
    fingerprint: "1".repeat(64),
  }),
  refused("table-full", "too many buckets would stay plain", /1900 buckets/, three, "set-default-key", {
    ...defaultKey,
    existing: Array.from({ length: 1_900 }, (_, n) => `${n}`.padEnd(64, "b")),
  }),
  refused("derived-key", "a new bucket shall get its own key", /derives/, withDefaultKey, "set-bucket-key", bucketKey),
  refused("bucket-encrypted", "a table would have a new bucket's values", /all new/, withDefaultKey, "set-table", {
    table: "stock",
    declaration,
  }),
  refused("bucket-encrypted", "a table would have its values", /can't have a table/, withBucketKey, "set-table", {
    table: "stock",
    declaration,
  }),
];

const withRole = (): Cluster => three().ok("set-role", { role: "reader", grants: [] });
export const ofAccess: readonly Case[] = [
  refused("bad-expiry", "a join token has expired already", /366 days/, three, "token-create", {
    ...tokenFields,
    expiresAtMs: START_MS,
  }),
  refused("bad-expiry", "a token would outlive who made it", /366 days/, withRole, "api-token-create", {
    ...apiToken,
    expiresAtMs: START_MS + 2 * MINUTE_MS + TOKEN_LIFE_MS_MAX + 1,
  }),
  refused("token-exists", "a join token has that id", /another id/, withToken, "token-create", tokenFields),
  refused(
    "token-exists",
    "a token has that id",
    /another id/,
    () => withRole().ok("api-token-create", apiToken),
    "api-token-create",
    apiToken,
  ),
  refused("no-such-token", "there is no join token to revoke", /nope/, three, "token-revoke", { token: "nope" }),
  refused("no-such-token", "there is no token to revoke", /nope/, three, "api-token-revoke", { token: "nope" }),
  refused("no-such-role", "a token's role isn't there", /reader/, three, "api-token-create", apiToken),
  refused("no-such-role", "there is no role to take away", /reader/, three, "set-role", {
    role: "reader",
    grants: null,
  }),
  refused("no-such-issuer", "there is no issuer to remove", /one/, three, "set-issuer", { issuer: "one", trust: null }),
  refused("no-such-role", "an issuer's role isn't there", /reader/, three, "set-issuer", other),
  refused("issuer-exists", "another issuer has the URL", /one/, withIssuer, "set-issuer", { issuer: "two", trust }),
  refused("last-issuer", "the only issuer must stay", /one/, withIssuer, "set-issuer", {
    issuer: "one",
    trust: null,
    unlessLast: true,
  }),
  refused("role-in-use", "an issuer has the role", /one/, withIssuer, "set-role", { role: "reader", grants: null }),
  refused(
    "issuers-share-records",
    "a second issuer gets a role that goes by sub alone",
    /\{iss\}/,
    () => withIssuer().ok("set-role", { role: "reader", grants: ownCart }),
    "set-issuer",
    other,
  ),
  refused(
    "issuers-share-records",
    "a role of two issuers shall go by sub alone",
    /shop\/cart/,
    () => withIssuer().ok("set-issuer", other),
    "set-role",
    { role: "reader", grants: ownCart },
  ),
  refused(
    "table-full",
    "there are as many issuers as there may be",
    /16 issuers/,
    () =>
      filled(withRole(), ISSUERS_MAX, "set-issuer", (i) => ({
        issuer: `i${i}`,
        trust: { ...trust, url: `https://${i}.test` },
      })),
    "set-issuer",
    other,
  ),
  refused("no-such-limits", "somebody has none", /till/, three, "set-limits", { who: "till", limits: null }),
  refused(
    "table-full",
    "there are as many limits as there may be",
    /128 limits/,
    () => filled(three(), MAX.limits, "set-limits", (i) => ({ who: `w${i}`, limits: { reads: 1 } })),
    "set-limits",
    { who: "more", limits: { reads: 1 } },
  ),
  refused(
    "role-in-use",
    "a token has the role",
    /key1/,
    () => withRole().ok("api-token-create", apiToken),
    "set-role",
    { role: "reader", grants: null },
  ),
  refused(
    "table-full",
    "there are as many roles as there may be",
    /64 roles/,
    () => filled(three(), MAX.roles, "set-role", (i) => ({ role: `r${i}`, grants: [] })),
    "set-role",
    { role: "more", grants: [] },
  ),
  refused(
    "table-full",
    "there are as many join tokens as there may be",
    /128 join/,
    () => filled(three(), MAX.joinTokens, "token-create", (i) => ({ ...tokenFields, token: `t00${i}` })),
    "token-create",
    tokenFields,
    { atMs: START_MS },
  ),
  refused(
    "table-full",
    "there are as many tokens as there may be",
    /4096 tokens/,
    () => filled(withRole(), MANY_MAX, "api-token-create", (i) => ({ ...apiToken, token: `t00${i}` })),
    "api-token-create",
    apiToken,
    { atMs: START_MS },
  ),
];
