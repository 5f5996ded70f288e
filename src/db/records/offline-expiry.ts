import type { Cell, Dot, Row } from "../../../crdt/index.ts";
import { BRINGS_VALUES, dotKey, samePath } from "../../../crdt/index.ts";
import type { Policy } from "../../core/conflicts/policy.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import { hasSeen, type ReadResult, type WriteRequest } from "../../replica/api.ts";
import { type Rewrite, rewriteOf } from "./rewritten-values.ts";
import type { Doubt, OfflineTerms, Seen } from "./seen.ts";

// Pure: finds the offline edits after which values would expire at another time than if a region behind a cut had made them.

export type Ends = Pick<ReadResult, "expiresMs" | "phases">;

interface Edit {
  readonly request: WriteRequest;
  readonly terms: OfflineTerms;
  readonly policy: Policy;
  readonly seen: Seen;
  readonly doubt: Doubt | null;
}

/** The node that takes the edit. */
interface Taker {
  readonly nowMs: number;
  readonly actor: ActorId;
  readonly hasDefaultTtl: boolean;
}

/** `expiring`: the record has got an earlier end. `shared`: the edit's TTL would end a sum with others' counts. `unseen-ttl`: the edit
 *  would remove an end that its writer has not seen. `expired`: the edit has come too late to extend its record. */
export type ExpiryReason = Doubt | Rewrite | "expiring" | "shared" | "unseen-ttl" | "expired";

const NEVER = Number.POSITIVE_INFINITY;

export function whyExpiryDiffers(edit: Edit, row: Row, ends: Ends, taker: Taker): ExpiryReason | null {
  const { nowMs, actor, hasDefaultTtl } = taker;
  const missed = whyTtlMisses(edit, row, ends, nowMs);
  if (missed) return missed;
  if (meetsUnseenEnd(edit, ends, hasDefaultTtl)) return "expiring";
  if (removesUnseenEnd(edit, row, ends, hasDefaultTtl)) return "unseen-ttl";
  if (extendsExpired(edit, row, nowMs)) return "expired";
  return endsUnseenCounts(edit, row, ends, actor, nowMs) ? "shared" : null;
}

/** Why values that the writer may have seen would keep their end. */
function whyTtlMisses(
  { request, policy, seen, doubt }: Edit,
  row: Row,
  ends: Ends,
  nowMs: number,
): ExpiryReason | null {
  if (request.life === undefined) return null;
  if (doubt === "not-here") return doubt;
  const isSeen = hasSeen(seen);
  for (const cell of row.cells.values()) {
    if (isSeen(cell.dot) || !wouldMissTtl(request, cell, ends, nowMs)) continue;
    const reason = doubt ?? rewriteOf(cell, { path: [], removeAll: true }, { isSeen, hasLostOwn: false }, policy);
    if (reason) return reason;
  }
  return null;
}

/** An operation keeps the end of its record. True if that would take the edit's values, and is earlier than the one that its writer saw.
 *  @param hasDefaultTtl the writer's own record would have got an end, too */
function meetsUnseenEnd({ request, terms }: Edit, { expiresMs = NEVER }: Ends, hasDefaultTtl: boolean): boolean {
  const { expires } = terms;
  if (expires === undefined || request.life !== undefined || (expires === null && hasDefaultTtl)) return false;
  if (replacesRecord(request)) return false;
  const addsValues = request.ops.some((op) => "slot" in op && BRINGS_VALUES[op.slot.op]);
  return addsValues && expiresMs < (expires === null ? NEVER : Date.parse(expires));
}

/** `ttl=none` changes nothing in a record without an end. True if its writer saw such a record, and it has got an end since.
 *  @param hasDefaultTtl the end of values that the writer wasn't told may be the default of its own record */
function removesUnseenEnd(edit: Edit, { cells }: Row, ends: Ends, hasDefaultTtl: boolean): boolean {
  const { request, terms, seen } = edit;
  if (request.life !== null || terms.expires !== null || replacesRecord(request)) return false;
  const isKnown = hasDefaultTtl ? (dot: Dot): boolean => seen.vector.covers(dot) : mayHaveSeen(edit);
  return [...cells.values()].some((cell) => isKnown(cell.dot) && endOf(cell, ends) !== NEVER);
}

/** A region's later end brings back a record that has expired elsewhere, but a device has no values to bring. True if the edit was meant
 *  to extend a record of which nothing is left that its writer saw. */
function extendsExpired(edit: Edit, { cells }: Row, nowMs: number): boolean {
  const { request, terms } = edit;
  if (request.life === undefined || !terms.expires || replacesRecord(request)) return false;
  const [endMs, isKnown] = [Date.parse(terms.expires), mayHaveSeen(edit)];
  // The writer's earlier edits may have begun a new record after that time.
  return endMs <= nowMs && ![...cells.values()].some(({ dot, stamp }) => stamp.hlc.ms < endMs && isKnown(dot));
}

function mayHaveSeen({ seen, doubt }: Edit): (dot: Dot) => boolean {
  return doubt ? () => true : hasSeen(seen);
}

/** The value of a whole record neither inherits an end, nor changes that of other values. */
function replacesRecord({ ops }: WriteRequest): boolean {
  return ops.some((op) => "slot" in op && op.slot.op === "assign" && op.path.length === 0);
}

/** A node keeps one sum for all its clients, and a TTL ends that sum as a whole. True if the edit counts in a sum that its writer has not
 *  seen, and would end it earlier than it ends now. */
function endsUnseenCounts({ request, seen }: Edit, row: Row, ends: Ends, actor: ActorId, nowMs: number): boolean {
  const { life, ops } = request;
  if (!life || life === "kept" || !("ttlMs" in life)) return false;
  const isSeen = hasSeen(seen);
  const isCountedIn = ({ path }: Cell): boolean =>
    ops.some((op) => "slot" in op && op.slot.op === "increment" && samePath(op.path, path));
  return [...row.cells.values()].some(
    (cell) =>
      cell.content.kind === "counter" &&
      cell.dot.actor === actor &&
      !isSeen(cell.dot) &&
      isCountedIn(cell) &&
      endOf(cell, ends) > nowMs + life.ttlMs,
  );
}

/** A TTL holds only for what its writer saw. True if this value would miss the edit's TTL, should it count as unseen. A later end holds
 *  for it all the same, since the latest of concurrent ends counts. */
export function wouldMissTtl({ life }: WriteRequest, cell: Cell, ends: Ends, nowMs: number): boolean {
  if (life === null) return endOf(cell, ends) !== NEVER;
  return typeof life === "object" && "ttlMs" in life && endOf(cell, ends) > nowMs + life.ttlMs;
}

function endOf({ dot }: Cell, { expiresMs = NEVER, phases }: Ends): number {
  return phases?.findLast(({ row }) => row.cells.has(dotKey(dot)))?.untilMs ?? expiresMs;
}
