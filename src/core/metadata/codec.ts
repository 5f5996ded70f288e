import { z } from "zod";
import { assert, InputError } from "../../kernel/assert.ts";
import { compareText, equalBytes, fromUtf8, toHex, utf8 } from "../../kernel/bytes.ts";
import { LEVEL_KNOWN } from "../../kernel/features.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Control, RecentCommand, Result } from "./apply.ts";
import { RECENT_MAX } from "./apply.ts";
import { type Command, commandSchema } from "./commands.ts";
import { defaultKeySchema, EXEMPT_BYTES_MAX } from "./default-key.ts";
import { KEY_ROWS_MAX, keyReleasesSchema } from "./dropped-keys.ts";
import { DROPS_BYTES_MAX, DROPS_MAX, dropSchema, ENDED_DROPS_MAX, endedDropSchema } from "./drops.ts";
import { FOLLOWERS_MAX, followerSchema } from "./followers.ts";
import { HOMES_BYTES_MAX, HOMES_MAX, homeSchema, shardingSchema } from "./homes.ts";
import { agreedIssuerSchema, ISSUERS_MAX } from "./issuers.ts";
import {
  ENDED_MOVES_MAX,
  endedMoveSchema,
  MOVES_BYTES_MAX,
  MOVES_MAX,
  moveSchema,
  PINS_MAX,
  pinSchema,
} from "./moves.ts";
import { recordSchemaSchema, SCHEMA_PLACES_BYTES_MAX, SCHEMAS_BYTES_MAX, SCHEMAS_MAX } from "./record-schemas.ts";
import { REFUSALS, type Slug } from "./refusals.ts";
import { restoreOriginSchema } from "./restore-origin.ts";
import {
  accessRoleSchema,
  agreedSecuritySchema,
  apiTokenSchema,
  autopilotSchema,
  bucketKeySchema,
  bucketPolicySchema,
  bucketSchema,
  clusterSchema,
  commandId,
  count,
  endedRunsSchema,
  featureLevel,
  instance,
  joinTokenSchema,
  keyReferenceSchema,
  limitsOfSchema,
  MANY_BYTES_MAX,
  MANY_MAX,
  MAX,
  memberSchema,
  minOwners,
  partitionBits,
  removedSchema,
  timeMs,
} from "./schemas.ts";
import { type ControlState, placeOfPolicy, sorted } from "./state.ts";
import { agreedTableSchema, TABLES_MAX } from "./tables.ts";
import { agreedTextSchema, TEXTS_BYTES_MAX, TEXTS_MAX } from "./texts.ts";

// The canonical encoding of commands and states: JSON with sorted keys, whole numbers and no spaces, so that equal states have equal
// bytes on every node. Bytes in any other form are refused, and so are fields that this version doesn't know: if a node kept or dropped
// such a field, its state would differ from that of nodes which understand it. A new field therefore needs a higher feature level. A node
// that meets a level above its own stops applying (`unknown-level`) until it is upgraded.

/** The longest text takes half of this if all its characters are escaped. Commands about many shards or buckets may take all of it,
 *  commands about roles 10 KiB, and all others less than 4 KiB. */
export const COMMAND_BYTES_MAX = 131_072;
export const STATE_BYTES_MAX: number =
  7 * 2 ** 20 +
  MANY_BYTES_MAX +
  MAX.roles * (10_240 + MAX.roleHistoryBytes) +
  FOLLOWERS_MAX * 512 +
  EXEMPT_BYTES_MAX +
  TEXTS_BYTES_MAX +
  SCHEMAS_BYTES_MAX +
  SCHEMA_PLACES_BYTES_MAX +
  HOMES_BYTES_MAX +
  MOVES_BYTES_MAX +
  DROPS_BYTES_MAX;
/** Limit for the state together with the recent commands. */
export const SNAPSHOT_BYTES_MAX: number = STATE_BYTES_MAX + 2 ** 20;

export type Json = string | number | boolean | null | readonly Json[] | { readonly [key: string]: Json };

export function canonicalJson(value: Json): string {
  return jsonOf(value, canonicalJson);
}

/** Caches each row's encoding: rows are immutable, and the state is encoded after each change. */
const rowTexts = new WeakMap<object, string>();

/** Like `canonicalJson`, but caches the objects in lists, which must be rows of the state. */
function stateJson(value: Json): string {
  if (typeof value !== "object" || value === null || !isList(value)) return jsonOf(value, stateJson);
  return jsonOf(value, (row) => {
    if (typeof row !== "object" || row === null) return canonicalJson(row);
    const text = rowTexts.get(row) ?? canonicalJson(row);
    rowTexts.set(row, text);
    return text;
  });
}

/** @param encode encodes the elements or members */
function jsonOf(value: Json, encode: (part: Json) => string): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value === "number") {
    assert(Number.isSafeInteger(value), "canonical JSON has whole numbers only");
    return String(value);
  }
  if (value === null || typeof value === "boolean") return String(value);
  if (isList(value)) return `[${value.map((part) => encode(part)).join(",")}]`;
  const keys = Object.keys(value).sort(compareText);
  return `{${keys.map((key) => `${JSON.stringify(key)}:${encode(value[key] as Json)}`).join(",")}}`;
}

/** A type guard, because `Array.isArray` doesn't narrow readonly arrays. */
function isList(value: object): value is readonly Json[] {
  return Array.isArray(value);
}

// ---- commands

export function encodeCommand(command: Command): Uint8Array {
  return utf8(canonicalJson(command));
}

/** Throws InputError: `bad-command`, or `unknown-level` if the command comes from a later version. */
export function decodeCommand(bytes: Uint8Array, levelKnown: number = LEVEL_KNOWN): Command {
  const raw = jsonIn(bytes, COMMAND_BYTES_MAX, "bad-command");
  mustKnowLevel("this command", raw.level, levelKnown);
  const command = parsed(commandSchema, raw, "bad-command");
  mustBeCanonical(encodeCommand(command), bytes, "bad-command");
  return command;
}

// ---- the state

/** The optional lists are left out if they are empty, so that a state which was stored before they existed keeps
 *  its bytes and its hash. */
const stateSchema = z.strictObject({
  version: count,
  cluster: clusterSchema,
  founding: instance,
  partitionBits,
  featureLevel,
  members: z.array(memberSchema).max(MAX.members),
  followers: z.array(followerSchema).min(1).max(FOLLOWERS_MAX).exactOptional(),
  removed: z.strictObject({ ids: z.array(removedSchema).max(MAX.removed), floorMs: timeMs }),
  placement: z.strictObject({ kind: z.literal("everywhere"), minOwners }),
  homes: z.array(homeSchema).min(1).max(HOMES_MAX).exactOptional(),
  sharding: shardingSchema.exactOptional(),
  pins: z.array(pinSchema).min(1).max(PINS_MAX).exactOptional(),
  moves: z
    .array(moveSchema)
    .min(1)
    .max(2 * MOVES_MAX)
    .exactOptional(),
  endedMoves: z.array(endedMoveSchema).min(1).max(ENDED_MOVES_MAX).exactOptional(),
  buckets: z.array(bucketSchema).max(MANY_MAX),
  declaredBucketsOnly: z.literal(true).exactOptional(),
  drops: z.array(dropSchema).min(1).max(DROPS_MAX).exactOptional(),
  endedDrops: z.array(endedDropSchema).min(1).max(ENDED_DROPS_MAX).exactOptional(),
  policies: z.array(bucketPolicySchema).max(MANY_MAX),
  schemas: z.array(recordSchemaSchema).min(1).max(SCHEMAS_MAX).exactOptional(),
  tables: z.array(agreedTableSchema).min(1).max(TABLES_MAX).exactOptional(),
  joinTokens: z.array(joinTokenSchema).max(MAX.joinTokens),
  roles: z.array(accessRoleSchema).max(MAX.roles),
  apiTokens: z.array(apiTokenSchema).max(MANY_MAX),
  issuers: z.array(agreedIssuerSchema).min(1).max(ISSUERS_MAX).exactOptional(),
  keys: z.array(keyReferenceSchema).max(MAX.keys),
  bucketKeys: z.array(bucketKeySchema).min(1).max(KEY_ROWS_MAX).exactOptional(),
  foldsSinceMs: count.exactOptional(),
  keyReleases: keyReleasesSchema.exactOptional(),
  defaultKey: defaultKeySchema.exactOptional(),
  limits: z.array(limitsOfSchema).min(1).max(MAX.limits).exactOptional(),
  endedRuns: z.array(endedRunsSchema).min(1).max(MAX.endedRuns).exactOptional(),
  texts: z.array(agreedTextSchema).min(1).max(TEXTS_MAX).exactOptional(),
  autopilot: autopilotSchema,
  security: agreedSecuritySchema.exactOptional(),
  restoredFrom: restoreOriginSchema.exactOptional(),
});
type PlainState = z.infer<typeof stateSchema>;

/** The state with its tables as lists, sorted by key. */
function plainOf(fullState: ControlState): PlainState {
  const { tables, limits, bucketKeys, endedRuns, texts, homes, pins, moves, issuers, followers, schemas, ...state } =
    fullState;
  return {
    ...state,
    ...(tables.size > 0 && { tables: sorted(tables) }),
    ...(limits.size > 0 && { limits: sorted(limits) }),
    ...(bucketKeys.size > 0 && { bucketKeys: sorted(bucketKeys) }),
    ...(endedRuns.size > 0 && { endedRuns: sorted(endedRuns) }),
    ...(texts.size > 0 && { texts: sorted(texts) }),
    ...(homes.size > 0 && { homes: sorted(homes) }),
    ...(pins.size > 0 && { pins: sorted(pins) }),
    ...(moves.size > 0 && { moves: sorted(moves) }),
    ...(issuers.size > 0 && { issuers: sorted(issuers) }),
    ...(followers.size > 0 && { followers: sorted(followers) }),
    ...(schemas.size > 0 && { schemas: sorted(schemas) }),
    members: sorted(state.members),
    removed: { ids: sorted(state.removed.ids), floorMs: state.removed.floorMs },
    buckets: sorted(state.buckets),
    policies: sorted(state.policies),
    joinTokens: sorted(state.joinTokens),
    roles: sorted(state.roles),
    apiTokens: sorted(state.apiTokens),
    keys: sorted(state.keys),
  };
}

function stateOf(plain: PlainState): ControlState {
  return {
    ...plain,
    members: new Map(plain.members.map((row) => [row.id, row])),
    followers: new Map(plain.followers?.map((row) => [row.id, row])),
    removed: { ids: new Map(plain.removed.ids.map((row) => [row.id, row])), floorMs: plain.removed.floorMs },
    homes: new Map(plain.homes?.map((row) => [row.home, row])),
    pins: new Map(plain.pins?.map((row) => [row.bucket, row])),
    moves: new Map(plain.moves?.map((row) => [row.bucket, row])),
    buckets: new Map(plain.buckets.map((row) => [row.bucket, row])),
    policies: new Map(plain.policies.map((row) => [placeOfPolicy(row), row])),
    schemas: new Map(plain.schemas?.map((row) => [placeOfPolicy(row), row])),
    tables: new Map(plain.tables?.map((row) => [row.table, row])),
    joinTokens: new Map(plain.joinTokens.map((row) => [row.token, row])),
    roles: new Map(plain.roles.map((row) => [row.role, row])),
    apiTokens: new Map(plain.apiTokens.map((row) => [row.token, row])),
    issuers: new Map(plain.issuers?.map((row) => [row.issuer, row])),
    keys: new Map(plain.keys.map((row) => [row.key, row])),
    bucketKeys: new Map(plain.bucketKeys?.map((row) => [row.bucket, row])),
    limits: new Map(plain.limits?.map((row) => [row.who, row])),
    texts: new Map(plain.texts?.map((row) => [row.name, row])),
    endedRuns: new Map(plain.endedRuns?.map((row) => [row.node, row])),
  };
}

/** Encodes the state for nodes that are behind and fetch it. It holds hashes of secrets: for members only. */
export function encodeState(state: ControlState): Uint8Array {
  return utf8(stateJson(plainOf(state)));
}

/** Throws InputError: `bad-state`, or `unknown-level` if the state comes from a later version. */
export function decodeState(bytes: Uint8Array, levelKnown: number = LEVEL_KNOWN): ControlState {
  const raw = jsonIn(bytes, STATE_BYTES_MAX, "bad-state");
  mustKnowLevel("this state", raw.featureLevel, levelKnown);
  const state = stateOf(parsed(stateSchema, raw, "bad-state"));
  mustBeCanonical(encodeState(state), bytes, "bad-state");
  return state;
}

/** SHA-256 of the state's bytes, in hex. Equal states have equal hashes. */
export function hashOf(state: ControlState, sha256: Sha256): string {
  return toHex(sha256(encodeState(state)));
}

// ---- snapshots of the Raft log

const resultSchema = z.union([
  z.strictObject({ ok: z.literal(true), version: count }),
  z.strictObject({
    ok: z.literal(false),
    slug: z.enum(Object.keys(REFUSALS) as [Slug, ...Slug[]]),
    message: z.string().max(1000),
  }),
]);
const recentSchema = z.strictObject({
  entries: z.array(z.strictObject({ id: commandId, index: count, result: resultSchema })).max(RECENT_MAX),
  floor: count,
});
const snapshotSchema = z.strictObject({ state: stateSchema.nullable(), recent: recentSchema });

export function encodeControl({ state, recent }: Control): Uint8Array {
  const entries = recent.entries.map(({ id, index, result }) => ({ id, index, result: plainResult(result) }));
  const plain = { state: state && plainOf(state), recent: { entries, floor: recent.floor } };
  return utf8(canonicalJson(plain));
}

/** Throws InputError: `bad-state`, or `unknown-level` if the snapshot comes from a later version. */
export function decodeControl(bytes: Uint8Array, levelKnown: number = LEVEL_KNOWN): Control {
  const raw = jsonIn(bytes, SNAPSHOT_BYTES_MAX, "bad-state");
  if (isRecord(raw.state)) mustKnowLevel("this snapshot", raw.state.featureLevel, levelKnown);
  const { state, recent } = parsed(snapshotSchema, raw, "bad-state");
  const entries = recent.entries.map(({ id, index, result }): RecentCommand => {
    return { id, index, result: result.ok ? result : { ...result, status: REFUSALS[result.slug] } };
  });
  const control = { state: state && stateOf(state), recent: { entries, floor: recent.floor } };
  mustBeCanonical(encodeControl(control), bytes, "bad-state");
  return control;
}

function plainResult(result: Result): Json {
  if (result.ok) return { ok: true, version: result.version };
  return { ok: false, slug: result.slug, message: result.message };
}

// ---- validation

function jsonIn(bytes: Uint8Array, bytesMax: number, slug: string): Record<string, unknown> {
  if (bytes.length > bytesMax) throw new InputError(slug, `${bytes.length} bytes exceed the limit of ${bytesMax}`);
  const text = fromUtf8(bytes);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch {
    throw new InputError(slug, "these bytes are not JSON: they are damaged, or of another format");
  }
  if (!isRecord(value)) throw new InputError(slug, "an object is expected");
  return value;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Throws InputError `unknown-level` if `level` is above `levelKnown`. */
export function mustKnowLevel(what: string, level: unknown, levelKnown: number): void {
  if (typeof level === "number" && level > levelKnown)
    throw new InputError(
      "unknown-level",
      `${what} has feature level ${level}, but this version supports only up to ${levelKnown}: upgrade this node, it can't apply changes until then`,
    );
}

function parsed<T>(schema: z.ZodType<T>, value: unknown, slug: string): T {
  const { success, data, error } = schema.safeParse(value);
  if (success) return data;
  const [issue] = error.issues;
  throw new InputError(slug, `${issue?.path.join(".") || "it"}: ${issue?.message.slice(0, 200)}`);
}

function mustBeCanonical(written: Uint8Array, read: Uint8Array, slug: string): void {
  if (!equalBytes(written, read)) throw new InputError(slug, "the bytes are not in this version's canonical encoding");
}
