import { lastSeq } from "../../../crdt/index.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { isPlain, meetSession, type SessionState, sessionAfterRead } from "../consistency/session.ts";
import { type Freshness, meetBound, stalenessText } from "../consistency/staleness.ts";
import type { Context } from "../context.ts";
import { type LocalShard, partitionOfKey } from "../local-shard.ts";
import type { LoadedRecord } from "../shard/document-loader.ts";
import type { Found, RecordView } from "../values/record-view.ts";
import { rfc3339 } from "../values/rfc3339.ts";

// Reads one key at its replica, after waiting as its consistency level or its session requires.

export interface Read extends SessionState, Freshness {
  readonly key: RowKey;
  readonly shard: Shard;
  /** The row, which is empty if the key is absent. */
  readonly found: Found & { readonly keyHash: Uint8Array };
  /** Null if the key is absent. */
  readonly view: RecordView | null;
  /** Null if the record exists. */
  readonly absence: Absence | null;
}

export interface Absence {
  /** A causal context that says "I saw nothing", so that a write with it replaces nothing. */
  readonly context: string | null;
  /** Null if the replica remembers no deletion. */
  readonly deletion: {
    readonly by: string;
    readonly node: string;
    readonly at: string;
    readonly reason?: string | undefined;
  } | null;
}

const NOTHING: readonly PartitionSeen[] = [];

/** The replica must be readable (consistency/readiness.ts).
 *  @param render builds a protocol's response. It runs in the read's own promise, which saves a promise on the hot path. */
export async function readRecord<T>(
  local: LocalShard,
  context: Context,
  key: RowKey,
  render: (read: Read) => T,
): Promise<T> {
  context.caller.mustRecord("read", key.bucket, key.key);
  const late = context.bound && (await meetBound(local, context, key.bucket));
  const before = isPlain(local, context, key.bucket) ? NOTHING : await meetSession(local, context, placeOf(local, key));
  let read = await local.replica.read(key);
  let view = local.recordViewOf(key, read);
  if (view?.lacksDocument) ({ read, recordView: view } = await local.loadDocuments(key, { read, recordView: view }));
  const result = readOf(local, key, { read, recordView: view }, before, view ? null : await absenceOf(local, key));
  return render(late ? { ...result, late } : result);
}

export function readOf(
  local: LocalShard,
  key: RowKey,
  { read, recordView: view }: LoadedRecord,
  before: readonly PartitionSeen[],
  absence: Absence | null,
): Read {
  return {
    key,
    shard: local.shard,
    found: read,
    view,
    absence,
    session: sessionAfterRead(local, before, read),
    dependsOnSession: before.length > 0,
    staleness: stalenessText(local),
  };
}

export async function absenceOf(local: LocalShard, key: RowKey): Promise<Absence> {
  const { replica, tokens } = local;
  const deletion = await replica.deletion(key);
  if (!deletion) return { context: tokens.contexts.ofAbsence(key, []), deletion: null };
  const { author, node, atMs, reason, entry } = deletion;
  const dot = { actor: entry.actor, seq: lastSeq(entry) };
  const isHidden = replica.historyFloors.hidesWrite(key.bucket, partitionOfKey(local, key), dot);
  return {
    context: tokens.contexts.ofAbsence(key, [dot]),
    deletion: isHidden ? null : { by: author, node, at: rfc3339(atMs), reason },
  };
}

/** The bucket and partition that a read of one key uses, for `meetSession`. */
export function placeOf(local: LocalShard, key: RowKey): { readonly bucket: string; readonly partition: () => number } {
  return { bucket: key.bucket, partition: () => partitionOfKey(local, key) };
}
