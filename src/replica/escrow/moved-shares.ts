import type { Cell, Dot, Row } from "../../../crdt/index.ts";
import { dotKey, hasKind } from "../../../crdt/index.ts";
import type { Log } from "../read/log-entry.ts";
import { type ClientWrite, hasSeen } from "../types/records.ts";
import { isShare, nameOf, type ShareCell, stateAt } from "./share-log.ts";

// A transfer gives an escrow share a new dot, although no client has written. So a removal whose writer saw the share's
// last count also removes the new dot. orphan-shares.ts does the same for transfers that the removing node doesn't have
// yet.

/** How many states of a share are read from the log. Beyond them, the share counts as unseen. */
const STATES_MAX = 64;

interface Rows {
  readonly rows: { read(key: ClientWrite): Promise<Row | null | undefined> };
  place(key: ClientWrite): { readonly partition: number };
}

/** True if the request removes a record or a field by a causal context, or gives them an expiry time. */
export function mayMissShares({ seen, ops, life }: ClientWrite): boolean {
  if (seen === "blind") return false;
  if (life !== undefined && life !== "kept") return true;
  return ops.some((op) => "removeAll" in op || ("slot" in op && op.slot.op === "assign" && op.path.length === 0));
}

/** Adds `seenCounts` to a request. It names versions and not dots, because nodes may transfer again before the
 *  commit. */
export async function withSeenCounts(log: Log, pipeline: Rows, request: ClientWrite): Promise<ClientWrite> {
  if (request.seen === "blind" || !mayMissShares(request)) return request;
  const row = await pipeline.rows.read(request);
  if (!row || !hasKind(row, "share")) return request;
  const isSeen = hasSeen(request.seen);
  const { partition } = pipeline.place(request);
  const seenCounts = new Map<string, number>();
  for (const share of [...row.cells.values()].filter(isShare))
    if (share.content.counted > 0 && (await sawLastCount(log, partition, share, isSeen)))
      seenCounts.set(dotKey(nameOf(share)), share.content.counted);
  return { ...request, seenCounts };
}

async function sawLastCount(
  log: Log,
  partition: number,
  share: ShareCell,
  isSeen: (dot: Dot) => boolean,
): Promise<boolean> {
  const { version, counted } = share.content;
  // A share's name is the dot of its first version, so that dot is known even after the log has been truncated.
  if (isSeen(share.dot) || (counted === 1 && isSeen(nameOf(share)))) return true;
  const dots = version > counted ? [share.dot] : [];
  for (const dot of dots) {
    const state = await stateAt(log, partition, share, dot);
    if (!state || state.version < counted) continue;
    if (isSeen(dot)) return true;
    if (state.version > counted) dots.push(...state.replaced.slice(0, STATES_MAX - dots.length));
  }
  return false;
}

/** True for a share in which a client has counted since the writer saw it. */
function hasUnseenCount(cell: Cell, seenCounts: ReadonlyMap<string, number>): boolean {
  return isShare(cell) && cell.content.counted > (seenCounts.get(dotKey(nameOf(cell))) ?? 0);
}

/** The current dots of the shares in which no client has counted since the writer saw them. Shares that only nodes
 *  wrote are removed together with the last of the other shares. */
export function dotsOfSeenShares({ cells }: Row, seenCounts: ReadonlyMap<string, number>): Dot[] {
  const shares = [...cells.values()].filter(isShare);
  const isUnseen = (share: ShareCell): boolean => hasUnseenCount(share, seenCounts);
  const staying = new Set(shares.filter(isUnseen).map(({ path }) => JSON.stringify(path)));
  const isRemoved = (share: ShareCell): boolean =>
    share.content.counted > 0 ? !isUnseen(share) : !staying.has(JSON.stringify(share.path));
  return shares.filter(isRemoved).map(({ dot }) => dot);
}
