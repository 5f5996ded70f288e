import type { Op, Row } from "../../../crdt/index.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import { type Expiring, shownExpiryOf } from "../../core/conflicts/shown-expiry.ts";
import { present } from "../../kernel/assert.ts";
import { type ClientWrite, type CurrentRecord, RefusedItem, type WriteResult } from "../../replica/api.ts";
import type { RowKey } from "../../storage/store.ts";
import { notMet, waitsFor } from "../consistency/durability.ts";
import { type WriteLevel, writeLevel } from "../consistency/levels.ts";
import { isReadable, mustBeReadable } from "../consistency/readiness.ts";
import { isPlain, meetSession } from "../consistency/session.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { judgeOf } from "../rules/judge.ts";
import { wroteOf } from "../shard/write-position.ts";
import { joinSeen } from "../tokens/join-seen.ts";
import { lifeOf } from "../values/ttl.ts";
import { writeAllForClient } from "./client-writes.ts";
import { inTurn } from "./loads.ts";
import { placeOf } from "./read.ts";
import { mustBeNoHold } from "./write-terms.ts";

// Atomic read-modify-write at one replica, for requests whose effect and response depend on the record, such as "add these elements, and
// say how many were new". The decision runs inside the write's transaction, so it needs no retry, however often the record changes.

/** A record as readers see it. */
export interface RecordState {
  /** Empty if the key is absent. */
  readonly row: Row;
  /** When the value that readers see expires (wall ms). */
  readonly expiresMs: number | undefined;
  /** Present if some values expire before the others. */
  readonly phases?: Expiring["phases"];
  readonly nowMs: number;
  readonly policy: Policy;
}

export interface Change {
  readonly ops: readonly Op[];
  /** Null: the record never expires. "kept": as before, although the operations replace the record. If absent, an existing record keeps its
   *  expiry, and a new or replaced record gets its bucket's default. */
  readonly ttlMs?: number | null | "kept" | undefined;
}

export interface Update {
  readonly key: string;
  /** The operations that the update usually writes, by which sizes are checked. The caller limits their number. Null if it only reads. */
  readonly ops: readonly Op[] | null;
  /** True if the response shows the record's value. The bucket's read level then applies, too. */
  readonly isRead: boolean;
  /** True if the update may set a TTL, which needs a checked clock. */
  readonly setsTtl: boolean;
  /** Returns what to write, or null. It may run more than once, and only the last call counts. */
  decide(record: RecordState): Change | null;
}

export interface Updates {
  readonly bucket: string;
  readonly updates: readonly Update[];
  /** All updates are accepted, and appear together at every node, or none is. */
  readonly isAtomic: boolean;
}

export interface UpdateResults {
  /** For each update, its commit or its refusal. */
  readonly results: readonly (WriteResult | Error)[];
  /** Set if the commits did not reach their consistency level. They are not undone. */
  readonly unmet: Error | undefined;
}

/** Reads a record at the bucket's consistency level, without the tokens and tags of a full read.
 *  @param isWanted is asked when it is the record's turn to be loaded. If it returns false, the result is null */
export async function readState(
  local: LocalShard,
  context: Context,
  key: RowKey,
  isWanted: () => boolean,
): Promise<RecordState | null> {
  context.caller.mustRecord("read", key.bucket, key.key);
  if (!isReadable(local)) await mustBeReadable(local);
  if (!isPlain(local, context, key.bucket)) await meetSession(local, context, placeOf(local, key));
  const read = await inTurn(local, () => local.replica.read(key), isWanted);
  return read && stateOf(read, local.policies.of(key.bucket, key.key), Math.floor(local.env.clock.wallMs()));
}

export function stateOf(found: Expiring, policy: Policy, nowMs: number): RecordState {
  return { row: found.row, expiresMs: shownExpiryOf(found, policy), phases: found.phases, nowMs, policy };
}

/** Applies the updates in their order, in one commit, and waits for the consistency level. Rejects, before it writes, if a read level is
 *  not met or an atomic update is refused. */
export async function applyUpdates(
  local: LocalShard,
  context: Context,
  { bucket, updates, isAtomic }: Updates,
): Promise<UpdateResults> {
  const awaited = writeLevel(local, context, bucket);
  const requests = updates.map((update) => revisingRequestOf(local, context, bucket, update));
  if (!isReadable(local)) await mustBeReadable(local);
  if (!isPlain(local, context, bucket)) {
    const reads = updates.filter(({ isRead }) => isRead);
    await Promise.all(reads.map(({ key }) => meetSession(local, context, placeOf(local, { bucket, key }))));
  }
  const results = await writeAllForClient(local, context, requests, isAtomic);
  const first = present(results[0], "there are updates");
  if (isAtomic && first instanceof Error) throw first instanceof RefusedItem ? first.refusal : first;
  const written = results.filter(
    (result, at): result is WriteResult => !(result instanceof Error) && !!updates[at]?.ops,
  );
  return { results, unmet: await awaitLevel(local, awaited, written) };
}

/** Resolves with the error for the client if the writes don't reach their consistency level. */
export async function awaitLevel(
  local: LocalShard,
  awaited: WriteLevel,
  results: readonly WriteResult[],
): Promise<Error | undefined> {
  if (results.length === 0 || (awaited.level === "auto" && !local.replica.durability.secondReplica.isPossible))
    return undefined;
  const positions = results.map(wroteOf);
  const [wrote, isNew] = [joinSeen(positions), positions.some((position) => position.isNew)];
  const isMet = (await waitsFor(local, awaited, wrote, isNew)) ?? true;
  return isMet ? undefined : notMet(local, awaited, wrote, "a retry would apply it again");
}

/** The request with the update's usual operations. Throws if the caller has no right to the record. */
export function requestOf(
  local: LocalShard,
  { caller, requestId }: Context,
  bucket: string,
  { key, ops }: Pick<Update, "key" | "ops">,
): ClientWrite {
  caller.mustRecord(ops ? "write" : "read", bucket, key);
  const request = {
    bucket,
    key,
    ops: ops ?? [],
    seen: "blind",
    author: caller.name,
    requestId,
    hasOwnOpsLimit: true,
  } as const;
  const judge = ops && judgeOf(local, caller, request);
  return judge ? { ...request, judge } : request;
}

/** What a request writes for a change of this row. */
export function writeOf(row: Row, { ops, ttlMs }: Change): Pick<ClientWrite, "ops" | "life"> {
  if (ops.length === 0) mustBeNoHold(row);
  return { ops, life: ttlMs === undefined || ttlMs === "kept" ? ttlMs : lifeOf(ttlMs) };
}

function revisingRequestOf(local: LocalShard, context: Context, bucket: string, update: Update): ClientWrite {
  const revise = (current: CurrentRecord): Pick<ClientWrite, "ops" | "life"> | null => {
    const change = update.decide(stateOf(current, local.policies.of(bucket, update.key), current.nowMs));
    return change && writeOf(current.row, change);
  };
  return Object.assign(requestOf(local, context, bucket, update), {
    life: update.setsTtl ? ANY_TTL : undefined,
    revise,
  });
}

/** Stands for the TTL until the update has decided on it. */
const ANY_TTL = { ttlMs: 1 };
