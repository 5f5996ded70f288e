import type { Cell, Row } from "../../../crdt/index.ts";
import { BRINGS_VALUES, dotKey, samePath } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import { hasSeen, type ReadResult, type WriteRequest } from "../../replica/api.ts";
import type { OfflineTerms, Seen } from "./seen.ts";

// Pure: finds the offline edits after which values would expire at another time than if a region behind a cut had made them.

export type Ends = Pick<ReadResult, "expiresMs" | "phases">;

interface Edit {
  readonly request: WriteRequest;
  readonly terms: OfflineTerms;
  readonly seen: Seen;
}

const NEVER = Number.POSITIVE_INFINITY;

/** An operation keeps the end of its record. True if that would take the edit's values, and is earlier than the one that its writer saw.
 *  @param hasDefaultTtl the writer's own record would have got an end, too */
export function meetsUnseenEnd({ request, terms }: Edit, { expiresMs = NEVER }: Ends, hasDefaultTtl: boolean): boolean {
  const { expires } = terms;
  if (expires === undefined || request.life !== undefined || (expires === null && hasDefaultTtl)) return false;
  const ops = request.ops.filter((op) => "slot" in op);
  // The value of a whole record doesn't inherit the end.
  if (ops.some(({ path, slot }) => slot.op === "assign" && path.length === 0)) return false;
  const addsValues = ops.some(({ slot }) => BRINGS_VALUES[slot.op]);
  return addsValues && expiresMs < (expires === null ? NEVER : Date.parse(expires));
}

/** A node keeps one sum for all its clients, and a TTL ends that sum as a whole. True if the edit counts in a sum that its writer has not
 *  seen, and would end it earlier than it ends now. */
export function endsUnseenCounts(
  { request, seen }: Edit,
  row: Row,
  ends: Ends,
  actor: ActorId,
  nowMs: number,
): boolean {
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
