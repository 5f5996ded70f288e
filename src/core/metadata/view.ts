import type { Json } from "./codec.ts";
import { plainBucketsOf } from "./default-key.ts";
import type { Follower } from "./followers.ts";
import type { RecordSchema } from "./record-schemas.ts";
import type { Member, MemberCertificate } from "./schemas.ts";
import type { ControlState } from "./state.ts";
import type { AgreedText } from "./texts.ts";

// The public view of the metadata, with secrets redacted.

/** The length of shortened hashes, which users compare by eye. */
const SHOWN_DIGITS = 16;

/** A tree of plain values. Tables become objects without a prototype, because a bucket may be called `__proto__`. */
export interface Tree {
  readonly [key: string]: Json;
}

/** The state without its version, as it is shown to everybody who may see the configuration. It leaves out hashes of tokens and
 *  the proof of the salt, because short secrets could be found from their hashes. */
export function viewOf(state: ControlState): Tree {
  const { id, name, incarnation } = state.cluster;
  return {
    cluster: { id, name, incarnation },
    partitionBits: state.partitionBits,
    featureLevel: state.featureLevel,
    members: treeOf(state.members, nodeView),
    ...(state.followers.size > 0 && { followers: treeOf(state.followers, nodeView) }),
    removed: treeOf(state.removed.ids, (row) => ({ ...row })),
    placement: { ...state.placement },
    // Holders change often, and GET /cluster/homes shows them.
    ...(state.homes.size > 0 && { homes: treeOf(state.homes, ({ holders: _, ...shown }) => shown) }),
    ...(state.pins.size > 0 && { pins: treeOf(state.pins, (pin) => ({ ...pin })) }),
    buckets: bucketsView(state),
    ...(state.declaredBucketsOnly && { declaredBucketsOnly: true }),
    policies: treeOf(state.policies, (policy) => ({ ...policy })),
    ...(state.schemas.size > 0 && { schemas: treeOf(state.schemas, schemaView) }),
    tables: treeOf(state.tables, (table) => ({ ...table }) as unknown as Tree),
    joinTokens: treeOf(state.joinTokens, ({ hash: _, ...shown }) => shown),
    roles: treeOf(state.roles, ({ role, grants }) => ({ role, grants })),
    apiTokens: treeOf(state.apiTokens, ({ hash: _, ...shown }) => shown),
    ...(state.issuers.size > 0 && { issuers: treeOf(state.issuers, (issuer) => ({ ...issuer })) }),
    keys: treeOf(state.keys, ({ fingerprint: _, ...shown }) => shown),
    bucketKeys: treeOf(state.bucketKeys, ({ bucket, wrapped, dropped, expired }) => ({
      bucket,
      state: expired ? "expired" : wrapped === null ? "destroyed" : "encrypted",
      ...(dropped !== undefined && { dropped: true }),
    })),
    ...(state.defaultKey && { defaultKey: { plainBuckets: plainBucketsOf(state) } }),
    ...(state.texts.size > 0 && { texts: treeOf(state.texts, textView) }),
    ...(state.limits.size > 0 && { limits: treeOf(state.limits, (row) => ({ ...row })) }),
    autopilot: { ...state.autopilot },
    ...securityIn(state),
  };
}

/** The views of two states without the rows of large tables that are the same in both. They differ exactly as the whole views do. */
export function viewsOfChange(before: ControlState, after: ControlState): [Tree, Tree] {
  const dropping = [...(before.drops ?? []), ...(after.drops ?? [])].map(({ bucket }) => bucket);
  const buckets = [...changedKeys(before.buckets, after.buckets), ...dropping];
  const policies = changedKeys(before.policies, after.policies);
  const apiTokens = changedKeys(before.apiTokens, after.apiTokens);
  const narrowed = (state: ControlState): Tree =>
    viewOf({
      ...state,
      buckets: rowsAt(state.buckets, buckets),
      policies: rowsAt(state.policies, policies),
      apiTokens: rowsAt(state.apiTokens, apiTokens),
    });
  return [narrowed(before), narrowed(after)];
}

function changedKeys<V>(before: ReadonlyMap<string, V>, after: ReadonlyMap<string, V>): string[] {
  if (before === after) return [];
  const keys: string[] = [];
  let added = 0;
  after.forEach((row, key) => {
    const old = before.get(key);
    if (old !== row) keys.push(key);
    if (old === undefined) added += 1;
  });
  return before.size + added === after.size ? keys : [...keys, ...[...before.keys()].filter((key) => !after.has(key))];
}

function rowsAt<V>(table: ReadonlyMap<string, V>, keys: readonly string[]): ReadonlyMap<string, V> {
  return new Map(keys.flatMap((key) => (table.has(key) ? [[key, table.get(key) as V] as const] : [])));
}

/** A drop appears under its bucket, so that watchers and audit logs name the bucket. */
function bucketsView({ buckets, drops }: ControlState): Tree {
  const settings = treeOf(buckets, (bucket) => ({ ...bucket }));
  if (!drops) return settings;
  const all: Record<string, Json> = Object.assign(Object.create(null), settings);
  for (const { bucket, ...drop } of drops) all[bucket] = { ...buckets.get(bucket), bucket, drop };
  return all;
}

/** Texts are long, so the view has only a summary. Clients read each text's content separately. */
function textView({ name, versions }: AgreedText): Tree {
  const [latest] = versions;
  const { version = 0, content = null, by = "" } = latest ?? {};
  return { name, version, by, format: content?.format ?? null, chars: content?.text.length ?? 0 };
}

/** Schemas are summarized too. A removed schema has 0 characters. */
function schemaView({ versions, ...place }: RecordSchema): Tree {
  const { version = 0, text = null, by = "" } = versions[0] ?? {};
  return { ...place, version, by, chars: text?.length ?? 0 };
}

function short(hash: string): string {
  return hash.slice(0, SHOWN_DIGITS);
}

function nodeView({ certificate, ...node }: Readonly<Member | Follower>): Tree {
  return { ...node, ...(certificate && { certificate: certificateView(certificate) }) };
}

function certificateView({ key, authority, ...rest }: MemberCertificate): Tree {
  return { ...rest, key: short(key), authority: short(authority) };
}

function securityIn({ security }: ControlState): Tree {
  if (!security) return {};
  const { authorities, gossipKeys, ...rest } = security;
  const { now, next, last } = gossipKeys;
  return {
    security: {
      ...rest,
      gossipKeys: { now: short(now), next: next && short(next), last: last && short(last) },
      authorities: authorities.map(({ key, trusted }) => ({ key: short(key), trusted })),
    },
  };
}

/** Caches the views of rows and tables, which are immutable. A new state then needs new views only for what changed, and a comparison by
 *  identity finds the changes. */
const cachedViews = new WeakMap<object, Tree>();

function treeOf<V extends object>(table: ReadonlyMap<string, V>, show: (record: V) => Tree): Tree {
  return memoizedView(table, () => {
    const tree: Record<string, Json> = Object.create(null);
    for (const [key, record] of table) tree[key] = memoizedView(record, () => show(record));
    return tree;
  });
}

function memoizedView(what: object, show: () => Tree): Tree {
  const cached = cachedViews.get(what);
  if (cached) return cached;
  const shown = show();
  cachedViews.set(what, shown);
  return shown;
}
