import type { Cell, Dot, Row } from "../../../../crdt/index.ts";
import { BRINGS_VALUES, dotKey, samePath } from "../../../../crdt/index.ts";
import type { Policy } from "../../../core/conflicts/policy.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import { type ClientWrite, hasSeen, type ReadResult } from "../../../replica/api.ts";
import type { Doubt, OfflineTerms, Seen } from "../seen.ts";
import { type Rewrite, rewriteOf } from "./rewritten-values.ts";

// Pure: finds offline edits after which values would expire at another time than if a partitioned region had made the same edits.

export type Ends = Pick<ReadResult, "expiresMs" | "phases">;

interface Edit {
  readonly request: ClientWrite;
  readonly terms: OfflineTerms;
  readonly policy: Policy;
  readonly seen: Seen;
  readonly doubt: Doubt | null;
  /** The seen values that the change feed has sent, besides those that `seen.vector` covers. The writer's own new values are not among them. */
  readonly told?: readonly Dot[];
}

/** The node that receives the edit. */
export interface Receiver {
  readonly nowMs: number;
  readonly actor: ActorId;
  readonly hasDefaultTtl: boolean;
}

/** `expiring`: the record now expires earlier. `shared`: the edit's TTL would expire a sum that includes others' counts. `unseen-ttl`:
 *  the edit would remove an expiry time that its writer has not seen. `expired`: the edit came too late to extend its record. */
export type ExpiryReason = Doubt | Rewrite | "expiring" | "shared" | "unseen-ttl" | "expired";

const NEVER = Number.POSITIVE_INFINITY;

export function whyExpiryDiffers(edit: Edit, row: Row, ends: Ends, receiver: Receiver): ExpiryReason | null {
  const { nowMs, actor, hasDefaultTtl } = receiver;
  const missed = whyTtlMisses(edit, row, ends, nowMs);
  if (missed) return missed;
  if (meetsUnseenExpiry(edit, ends, hasDefaultTtl)) return "expiring";
  if (removesUnseenExpiry(edit, row, ends, hasDefaultTtl)) return "unseen-ttl";
  if (extendsExpired(edit, row, nowMs)) return "expired";
  return expiresUnseenCounts(edit, row, ends, actor, nowMs) ? "shared" : null;
}

/** Why values that the writer may have seen would keep their old expiry time. */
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

/** An operation keeps its record's expiry time. True if that time applies to the edit's values, and is earlier than the writer saw.
 *  @param hasDefaultTtl a record that the writer created would also have got an expiry time */
function meetsUnseenExpiry({ request, terms }: Edit, { expiresMs = NEVER }: Ends, hasDefaultTtl: boolean): boolean {
  const { expires } = terms;
  if (expires === undefined || request.life !== undefined || (expires === null && hasDefaultTtl)) return false;
  if (replacesRecord(request)) return false;
  const addsValues = request.ops.some((op) => "slot" in op && BRINGS_VALUES[op.slot.op]);
  return addsValues && expiresMs < (expires === null ? NEVER : Date.parse(expires));
}

/** `ttl=none` changes nothing in a record that never expires. True if the writer saw such a record, and it has got an expiry time since.
 *  @param hasDefaultTtl the expiry time of values that the writer has not received may be the default of its own record */
function removesUnseenExpiry(edit: Edit, { cells }: Row, ends: Ends, hasDefaultTtl: boolean): boolean {
  const { request, terms, seen, told = [] } = edit;
  if (request.life !== null || terms.expires !== null || replacesRecord(request)) return false;
  const isKnown = hasDefaultTtl ? hasSeen({ dots: told, vector: seen.vector }) : mayHaveSeen(edit);
  return [...cells.values()].some((cell) => isKnown(cell.dot) && expiryOf(cell, ends) !== NEVER);
}

/** A later expiry time from a region revives a record that has expired elsewhere, but a device has no values to bring back. True if the
 *  edit was meant to extend a record, and none of the values that its writer saw are left. */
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

/** Assigning a whole record neither inherits an expiry time, nor changes that of other values. */
function replacesRecord({ ops }: ClientWrite): boolean {
  return ops.some((op) => "slot" in op && op.slot.op === "assign" && op.path.length === 0);
}

/** A node keeps one sum for all its clients, and a TTL expires that sum as a whole. True if the edit adds to a sum that its writer has
 *  not seen, and would make the sum expire earlier. */
function expiresUnseenCounts({ request, seen }: Edit, row: Row, ends: Ends, actor: ActorId, nowMs: number): boolean {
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
      expiryOf(cell, ends) > nowMs + life.ttlMs,
  );
}

/** A TTL applies only to what its writer saw. True if this value, when unseen, would miss the edit's TTL. A later expiry time still
 *  applies to the value, because the latest of concurrent expiry times wins. */
export function wouldMissTtl({ life }: ClientWrite, cell: Cell, ends: Ends, nowMs: number): boolean {
  if (life === null) return expiryOf(cell, ends) !== NEVER;
  return typeof life === "object" && "ttlMs" in life && expiryOf(cell, ends) > nowMs + life.ttlMs;
}

function expiryOf({ dot }: Cell, { expiresMs = NEVER, phases }: Ends): number {
  return phases?.findLast(({ row }) => row.cells.has(dotKey(dot)))?.untilMs ?? expiresMs;
}
