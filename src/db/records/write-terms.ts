import type { IdempotencyKey, Op, Row } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { ClientWrite, PartitionSeen } from "../../replica/api.ts";
import { holdsIn, isKept } from "../../replica/escrow/hold.ts";
import type { RowKey } from "../../storage/store.ts";
import { type WriteLevel, writeLevel } from "../consistency/levels.ts";
import { sessionOf } from "../consistency/session.ts";
import { isInSyncWithOwners } from "../consistency/staleness.ts";
import type { Context } from "../context.ts";
import { checkReason } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { judgeOf } from "../rules/judge.ts";
import { matchesRecord, parseTags, type TagList, tagOfRow, whyTooWeak } from "../tokens/etag.ts";
import { lifeOf } from "../values/ttl.ts";
import { basisOf, type ReadBasis } from "./read-basis.ts";
import { meetClaim, type SeenClaim, seenExactly } from "./seen.ts";

// The options of a write: the causal context that it replaces, its preconditions, its TTL and its consistency level. Callers pass these
// as plain data, so that they can be sent to a holder. Only at the replica do they become dots and a guard.

export interface WriteOptions extends RowKey {
  /** The context token of a read: the write replaces exactly the values that it names. Without one it replaces the replica's values. */
  readonly causalContext?: string | undefined;
  /** For a writer that follows the change feed: the write replaces what its token covers. */
  readonly claim?: Pick<SeenClaim, "token" | "isLate"> | undefined;
  /** Lists of entity tags, or `*`. They are compared with the record of one replica. */
  readonly ifMatch?: string | undefined;
  readonly ifNoneMatch?: string | undefined;
  /** Null: the record never expires. */
  readonly ttlMs?: number | null | undefined;
}

/** `WriteOptions`, resolved for the replica. */
export interface WriteTerms {
  readonly author: string;
  readonly requestId: string;
  readonly seen: ClientWrite["seen"];
  readonly basis: ReadBasis | undefined;
  readonly reason: string | undefined;
  readonly guard: ClientWrite["guard"];
  readonly judge: ClientWrite["judge"];
  readonly life: ClientWrite["life"];
  readonly retry: ClientWrite["retry"];
  /** What the session had seen before this write. */
  readonly before: readonly PartitionSeen[];
  readonly awaited: WriteLevel;
}

/** A write waits only briefly for what its session has seen (`followSession`), because during a network partition that may take days.
 *  To replace values that this node doesn't have yet, a client names them in its causal context. A writer with a claim is treated as
 *  having seen nothing, until `withClaimMet` has run. */
export function termsOf(local: LocalShard, context: Context, options: WriteOptions): WriteTerms {
  const { causalContext, claim, ifMatch, ifNoneMatch, ttlMs } = options;
  const awaited = writeLevel(local, context, options.bucket);
  const guard = guardOf(local, options, ifMatch ?? null, ifNoneMatch ?? null);
  const reason = context.reason === undefined ? undefined : checkReason(context.reason);
  const named = (): WriteTerms["seen"] =>
    causalContext === undefined ? "blind" : local.tokens.contexts.open(options, causalContext);
  const seen = claim ? { dots: [] } : named();
  const life = ttlMs === undefined ? undefined : lifeOf(ttlMs);
  const { caller, requestId } = context;
  const judge = judgeOf(local, caller, options);
  return {
    author: caller.name,
    requestId,
    seen,
    basis: basisOf({ seen, ifMatch, life }),
    reason,
    guard,
    judge,
    life,
    retry: retryOf(local, context),
    before: sessionOf(local, context),
    awaited,
  };
}

/** A node that has synced with all owners since the first attempt either has that attempt's receipt, or applies only the retry. */
export function retryOf(local: LocalShard, { retryAgeMs }: Context): ClientWrite["retry"] {
  if (retryAgeMs === undefined || isInSyncWithOwners(local, retryAgeMs)) return undefined;
  const arrivalMs = Math.floor(local.env.clock.wallMs());
  return { firstSentMs: arrivalMs - retryAgeMs, arrivalMs };
}

/** Completes the terms of a writer that follows the change feed, once this node has what the writer saw. */
export async function withClaimMet(
  local: LocalShard,
  { caller }: Context,
  options: WriteOptions,
  terms: WriteTerms,
): Promise<WriteTerms> {
  const { bucket, key, claim, causalContext } = options;
  if (!claim) return terms;
  const resolved = await meetClaim(local, caller, claim, [{ bucket, key, context: causalContext }]);
  const [seen] = resolved.seen;
  return seen ? { ...terms, seen: seenExactly(claim, resolved, seen) } : terms;
}

export function requestOf(
  key: RowKey,
  ops: readonly Op[],
  terms: WriteTerms,
  idempotencyKey?: IdempotencyKey,
): ClientWrite {
  const { author, requestId, seen, basis, reason, guard, judge, life, retry } = terms;
  const { bucket, key: name } = key;
  // Most requests are literals: an object that a spread has made slows down each function that reads it.
  const plain = idempotencyKey
    ? { bucket, key: name, ops, seen, author, requestId, idempotencyKey }
    : { bucket, key: name, ops, seen, author, requestId };
  const isPlain = reason === undefined && !guard && life === undefined && !retry && !basis;
  if (isPlain && !judge) return plain;
  if (isPlain && judge && !idempotencyKey) return { bucket, key: name, ops, seen, author, requestId, judge };
  return {
    ...plain,
    ...basis,
    ...(judge && { judge }),
    ...(reason !== undefined && { reason }),
    ...(guard && { guard }),
    ...(retry && { retry }),
    ...(life !== undefined && { life }),
  };
}

/** The guard of a write that changes only the TTL. Such a write stores no value, so it never undoes a concurrent write or delete. */
export function ttlOnlyGuard({ bucket, key }: RowKey, conditions: ClientWrite["guard"]): ClientWrite["guard"] {
  return (row, ...rest) => {
    conditions?.(row, ...rest);
    if (row.cells.size === 0) throw new InputError("unknown", `there is no record ${bucket}/${key} at this node`);
    mustBeNoHold(row);
  };
}

/** For a write that changes only the TTL. Without its expiry time, a hold could keep its amount for ever. */
export function mustBeNoHold(row: Row): void {
  if (holdsIn(row).length > 0 || isKept(row))
    throw new InputError("holds-places", "the TTL of a hold can't be changed: give it back, and take a new hold");
}

/** Checks `If-Match` and `If-None-Match` against this node's row, inside the write's transaction. */
export function guardOf(
  local: LocalShard,
  key: RowKey,
  ifMatch: string | null,
  ifNoneMatch: string | null,
): ClientWrite["guard"] {
  if (ifMatch === null && ifNoneMatch === null) return undefined;
  const wanted = ifMatch === null ? null : parseTags(ifMatch);
  const unwanted = ifNoneMatch === null ? null : parseTags(ifNoneMatch);
  const tagging = { sha256: local.env.sha256, salt: local.config.cluster.salt, keyHash: local.replica.hashOf(key) };
  return (row, alike = []) => {
    const tagOf = (candidate: Row): string | null =>
      tagOfRow(tagging, candidate, local.policies.of(key.bucket, key.key));
    const tag = tagOf(row);
    let others: (string | null)[] | undefined;
    const isIn = (tags: TagList, comparison: "strong" | "weak"): boolean => {
      if (tag === null || matchesRecord(tags, tag, comparison)) return tag !== null;
      others ??= Array.from(alike, tagOf);
      return others.some((other) => matchesRecord(tags, other, comparison));
    };
    if (wanted !== null && !isIn(wanted, "strong"))
      throw new InputError(
        "precondition-failed",
        tag === null
          ? "this node has no such record, but the write's condition (If-Match) requires one"
          : (whyTooWeak(wanted) ??
              "this node's record is not the one that the write's condition (If-Match) names: read it again"),
      );
    if (unwanted !== null && isIn(unwanted, "weak"))
      throw new InputError(
        "precondition-failed",
        "this node has a record that the write's condition (If-None-Match) rules out",
      );
  };
}
