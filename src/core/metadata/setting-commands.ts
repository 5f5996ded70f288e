import { utf8Length } from "../../kernel/bytes.ts";
import { hasFeature } from "../../kernel/features.ts";
import type { CommandOf } from "./commands.ts";
import { hasDerivedKey, isEncrypted } from "./default-key.ts";
import { setDefaultKey } from "./default-key-commands.ts";
import { mustNotBeDropping } from "./drop-commands.ts";
import { hasPlace, isExpired, withPlace } from "./dropped-keys.ts";
import { homeOf } from "./homes.ts";
import { hadRule } from "./old-levels.ts";
import { refuse, type Slug } from "./refusals.ts";
import { type BucketPolicy, MANY_BYTES_MAX, MANY_MAX, MAX, type SetPolicy } from "./schemas.ts";
import { type ControlState, placeOfPolicy, sorted } from "./state.ts";
import { FEW_TABLES_MAX, TABLES_MAX } from "./tables.ts";
import { setText } from "./text-commands.ts";

// Commands that change settings: of buckets, placement, autopilot and keys. The functions work like those of member-commands.ts.

const cachedBytes = new WeakMap<object, number>();

function setPolicy(state: ControlState, command: CommandOf<"set-policy">, version: number): ControlState {
  const { bucket, prefix, policy, by, reason, atMs } = command;
  const place = placeOfPolicy(command);
  const old = state.policies.get(place);
  if (policy === null && !old?.policy)
    refuse("no-such-bucket", `bucket ${place} has no policy of its own: the default is in force`);
  const history = old ? [toHistoryEntry(old), ...old.history].slice(0, MAX.policyHistory) : [];
  const next = { bucket, ...(prefix !== undefined && { prefix }), version, policy, by, reason, atMs, history };
  // A bucket that went back to the default policy is kept for its history until the table is full.
  const isFull = !old && exceededLimit(state, withRow(state.policies, place, next), MAX.policies) !== null;
  const table = isFull ? new Map([...state.policies].filter(([, { policy }]) => policy !== null)) : state.policies;
  if (prefix !== undefined && policy !== null && !old?.policy) checkPrefixLimit(state, bucket);
  return {
    ...state,
    policies: putOfMany(state, table, place, next, { max: MAX.policies, what: "buckets with a policy" }),
  };
}

function checkPrefixLimit({ policies }: ControlState, bucket: string): void {
  const others = [...policies.values()].filter(
    (entry) => entry.bucket === bucket && entry.prefix !== undefined && entry.policy !== null,
  );
  if (others.length >= MAX.prefixes)
    refuse("table-full", `a bucket has policies for at most ${MAX.prefixes} prefixes: remove one first`);
}

function toHistoryEntry({ version, policy, by, reason, atMs }: BucketPolicy): SetPolicy {
  return { version, policy, by, reason, atMs };
}

function setBucket(state: ControlState, command: CommandOf<"set-bucket">, version: number): ControlState {
  const { bucket, settings } = command;
  mustNotBeDropping(state, bucket);
  if (settings === null)
    return { ...state, buckets: dropped(state.buckets, bucket, "no-such-bucket", `bucket ${bucket} has no settings`) };
  const next = { ...settings, bucket, version };
  return {
    ...state,
    buckets: putOfMany(state, state.buckets, bucket, next, { max: MAX.buckets, what: "buckets with settings" }),
  };
}

function setPlacement(state: ControlState, { minOwners }: CommandOf<"set-placement">): ControlState {
  return { ...state, placement: { ...state.placement, minOwners } };
}

function setAutopilot(state: ControlState, { settings }: CommandOf<"set-autopilot">): ControlState {
  return { ...state, autopilot: settings };
}

function setKey(state: ControlState, { key, reference }: CommandOf<"set-key">): ControlState {
  if (reference === null) return { ...state, keys: dropped(state.keys, key, "no-such-key", `there is no key ${key}`) };
  return { ...state, keys: put(state.keys, key, { key, ...reference }, MAX.keys, "keys") };
}

/** A bucket never gets another key: nobody could read the values that it has. The key of a dropped bucket takes a place again, also if it
 *  is destroyed: it must stay in the state until every node has destroyed it, which only a later drop checks. */
function setBucketKey(state: ControlState, command: CommandOf<"set-bucket-key">): ControlState {
  const { bucket, fingerprint, wrapped } = command;
  if (hasDerivedKey(state, bucket))
    refuse("derived-key", `bucket ${bucket} has a key that derives from the default key`);
  const old = state.bucketKeys.get(bucket);
  if (hadRule(state, "droppedKeys")) mustNotBeDropping(state, bucket);
  if (isExpired(state, bucket) ? wrapped !== null : old?.wrapped === null)
    refuse("key-destroyed", `the key of bucket ${bucket} was destroyed: choose another name`);
  if (old ? old.fingerprint !== fingerprint : wrapped === null)
    refuse("wrong-key", old ? `bucket ${bucket} has another key` : `bucket ${bucket} isn't encrypted`);
  const table = sorted(state.tables).find(({ declaration }) => declaration.bucket === bucket);
  if (table) refuse("has-table", `table ${table.table} has bucket ${bucket}'s values in plain text: drop it first`);
  if (!old && state.moves.has(bucket))
    refuse("bucket-moves", `bucket ${bucket} is moving to another home: encrypt it when the move has ended`);
  const home = homeOf(state, bucket);
  if (wrapped !== null && !hasPlace(old) && [...state.bucketKeys.values()].filter(hasPlace).length >= MAX.bucketKeys)
    refuse("table-full", `there are at most ${MAX.bucketKeys} encrypted buckets: drop one first`);
  const next = { ...(old ? withPlace(old) : home && { homes: [home.home] }), bucket, fingerprint, wrapped };
  return { ...state, bucketKeys: new Map(state.bucketKeys).set(bucket, next) };
}

function setTable(state: ControlState, command: CommandOf<"set-table">, version: number): ControlState {
  const { table, declaration } = command;
  if (declaration === null)
    return { ...state, tables: dropped(state.tables, table, "no-such-table", `there is no table ${table}`) };
  // A table's file stores its rows unencrypted.
  if (isEncrypted(state, declaration.bucket)) {
    const why = hasDerivedKey(state, declaration.bucket) ? ", like all new buckets" : "";
    refuse("bucket-encrypted", `bucket ${declaration.bucket} is encrypted${why}, so it can't have a table`);
  }
  const tables = put(state.tables, table, { table, version, declaration }, TABLES_MAX, "tables");
  if (tables.size > FEW_TABLES_MAX) checkManyTables(state, tables);
  return { ...state, tables };
}

function checkManyTables(state: ControlState, tables: ControlState["tables"]): void {
  if (!hasFeature(state, "manyTables"))
    refuse(
      "table-full",
      `there are at most ${FEW_TABLES_MAX} tables at this feature level: remove one first, or run starling upgrade finalize`,
    );
  if (jsonBytesOf(tables) > MANY_BYTES_MAX)
    refuse(
      "table-full",
      `the declarations of all tables take at most ${MANY_BYTES_MAX / 2 ** 20} MiB: remove one first`,
    );
}

export const SETTING_COMMANDS = {
  "set-table": setTable,
  "set-text": setText,
  "set-policy": setPolicy,
  "set-bucket": setBucket,
  "set-placement": setPlacement,
  "set-autopilot": setAutopilot,
  "set-key": setKey,
  "set-bucket-key": setBucketKey,
  "set-default-key": setDefaultKey,
};

export function put<V>(
  table: ReadonlyMap<string, V>,
  key: string,
  value: V,
  max: number,
  what: string,
): ReadonlyMap<string, V> {
  if (!table.has(key) && table.size >= max) refuse("table-full", `there are at most ${max} ${what}: remove one first`);
  return new Map(table).set(key, value);
}

/** Like `put`, for tables that may have an entry for each customer (MANY_MAX). */
export function putOfMany<V extends object>(
  state: ControlState,
  table: ReadonlyMap<string, V>,
  key: string,
  value: V,
  { max, what }: { readonly max: number; readonly what: string },
): ReadonlyMap<string, V> {
  const next = withRow(table, key, value);
  const limit = exceededLimit(state, next, max);
  if (limit !== null) refuse("table-full", `there are at most ${limit} ${what}: remove one first`);
  return next;
}

/** Returns the limit that the table exceeds, in words; null if the state may have this table. */
function exceededLimit(state: ControlState, table: ReadonlyMap<string, object>, max: number): string | null {
  if (table.size <= max) return null;
  if (!hadRule(state, "largeTables")) return String(max);
  if (table.size > MANY_MAX) return String(MANY_MAX);
  // This is deterministic: all nodes have equal states, so they compute equal lengths.
  return jsonBytesOf(table) > MANY_BYTES_MAX ? `${MANY_BYTES_MAX / 2 ** 20} MiB of` : null;
}

export function dropped<V>(
  table: ReadonlyMap<string, V>,
  key: string,
  slug: Slug,
  otherwise: string,
): ReadonlyMap<string, V> {
  if (!table.has(key)) refuse(slug, otherwise);
  const left = new Map(table);
  left.delete(key);
  return left;
}

// Memoized sizes of the state's large tables, for the limit on the state's size. Rows and tables never change in place, so each is
// measured once.

/** The bytes of a row as JSON, with the comma or bracket after it. */
function bytesOfRow(row: object): number {
  const bytes = cachedBytes.get(row) ?? utf8Length(JSON.stringify(row)) + 1;
  cachedBytes.set(row, bytes);
  return bytes;
}

/** The bytes of a JSON list of the rows of a table that isn't empty. */
export function jsonBytesOf(table: ReadonlyMap<string, object>): number {
  const bytes = cachedBytes.get(table) ?? [...table.values()].reduce((sum, row) => sum + bytesOfRow(row), 1);
  cachedBytes.set(table, bytes);
  return bytes;
}

/** A copy of the table with this row. Its cached size is derived from that of the original table. */
export function withRow<V extends object>(table: ReadonlyMap<string, V>, key: string, row: V): ReadonlyMap<string, V> {
  const next = new Map(table).set(key, row);
  const [bytes, old] = [cachedBytes.get(table), table.get(key)];
  if (bytes !== undefined) cachedBytes.set(next, bytes + bytesOfRow(row) - (old ? bytesOfRow(old) : 0));
  return next;
}
