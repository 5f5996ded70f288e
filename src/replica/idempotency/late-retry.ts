import { type Cell, meets, onlyRemoves, type Row, removalsOf, samePath } from "../../../crdt/index.ts";
import type { ClientWrite, Retry } from "../types/records.ts";
import { Unavailable } from "../types/unavailable.ts";

// A request without a context replaces what its node has. If it was already applied on the other side of a network
// partition, its retry would also replace later writes here, which its client never saw. Clocks decide only what is
// spared, never what is removed (I15).

/** Rewrites the request so that values newer than its first attempt stay as siblings. A removal of such a value is
 *  refused: the first attempt may have failed, and then the value would stay without a conflict.
 *  @param shown the row without what has expired */
export function sparingNewer(shown: Row, request: ClientWrite, retry: Retry, maxDriftMs: number): ClientWrite {
  if (request.seen !== "blind") return request;
  // The author's previous write may be stamped by a clock that is ahead, and the items of one batch replace each other.
  const isNewer = ({ stamp: { author, hlc } }: Cell): boolean =>
    author === request.author
      ? hlc.ms > retry.firstSentMs + maxDriftMs && hlc.ms < retry.arrivalMs
      : hlc.ms > retry.firstSentMs;
  const removals = removalsOf(request.ops);
  const cells = [...shown.cells.values()];
  const spared = new Set(cells.filter((cell) => isNewer(cell) && removals.some((op) => meets(op, cell))));
  // A TTL is a delayed delete. A field that the request itself writes is meant to expire with it.
  const isElsewhere = (cell: Cell): boolean => !request.ops.some(({ path }) => samePath(path, cell.path));
  const expiresNewer =
    Boolean(request.life) && request.life !== "kept" && cells.some((cell) => isNewer(cell) && isElsewhere(cell));
  if (spared.size === 0 && !expiresNewer) return request;
  if (expiresNewer || removals.some((op) => onlyRemoves(op) && [...spared].some((cell) => meets(op, cell))))
    throw new Unavailable(
      "catching-up",
      "this retry would remove, or give its TTL to, a value that was written after its first attempt, which may have been applied at a node that this one has not synced with since: retry later, or read the record and send a new request",
    );
  return { ...request, seen: { dots: cells.filter((cell) => !spared.has(cell)).map(({ dot }) => dot) } };
}
