import { boundedIn, type Dot, type Row, samePath } from "../../../crdt/index.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Pure: tells the operations that create counters with bounds how these counters are opened (crdt/escrow/escrow-opening.ts).

type Op = ClientWrite["ops"][number];

type Owners = Pick<ReplicaSet, "others" | "mayBeMore">;

function createsStock(op: Op): boolean {
  return "slot" in op && op.slot.op === "bound";
}

/** False if the request's new counters are open at once. The only owner can have no rival. */
function needsOpening({ stockOpening }: ClientWrite, owners: Owners): boolean {
  if (stockOpening === "at once") return false;
  return owners.others.length > 0 || owners.mayBeMore();
}

/** The operations of a request, as they are planned in this replica.
 *  @param isUncommitted true for a dot of this node that no other node can have yet */
export function opsWithOpening(
  request: ClientWrite,
  owners: Owners,
  shown: () => Row,
  isUncommitted: (dot: Dot) => boolean,
): ClientWrite["ops"] {
  const { ops, newStocks } = request;
  if (!(newStocks || ops.some(createsStock)) || !needsOpening(request, owners)) return ops;
  // In the retry of a batch, the creation may have been committed before.
  const isNew = (path: readonly string[]): boolean =>
    (newStocks ?? []).some((other) => samePath(other, path)) &&
    boundedIn(shown()).some(
      (counter) =>
        samePath(counter.path, path) && counter.held.some(({ name, unopened }) => unopened && isUncommitted(name)),
    );
  return ops.map((op): Op => {
    if (!("slot" in op)) return op;
    if (op.slot.op === "bound") return { ...op, slot: { ...op.slot, opening: { needsMajority: !op.sellAlone } } };
    if (op.slot.op !== "increment" || op.slot.by > 0n || !isNew(op.path)) return op;
    return { ...op, slot: { ...op.slot, isOfCreation: true } };
  });
}

/** Tells each write of an atomic batch which counters the writes before it create. Nobody can open such a counter before
 *  the batch is committed, so a sale from it must not wait for that. */
export function withNewStocks(batch: readonly ClientWrite[]): readonly ClientWrite[] {
  if (!batch.some(({ ops }) => ops.some(createsStock))) return batch;
  return batch.map((request, at) => {
    const earlier = batch.slice(0, at).filter(({ bucket, key }) => bucket === request.bucket && key === request.key);
    const newStocks = earlier.flatMap(({ ops }) => ops.filter(createsStock).map(({ path }) => path));
    return newStocks.length > 0 ? { ...request, newStocks } : request;
  });
}

/** The requests that sell from a counter that they create, or that an earlier request of their atomic batch creates. Such
 *  a sale can't wait for the opening, so it is refused. */
export function sellingNewStock(requests: readonly ClientWrite[], isAtomic: boolean, owners: Owners): ClientWrite[] {
  if (!requests.some(({ ops }) => ops.some(createsStock))) return [];
  const created = new Map<string, { readonly min: bigint | null; readonly max: bigint | null }>();
  return requests.filter((request) => {
    if (!isAtomic) created.clear();
    let isSelling = false;
    for (const op of request.ops) {
      if (!("slot" in op)) continue;
      const { slot } = op;
      const place = JSON.stringify([request.bucket, request.key, op.path]);
      if (slot.op === "bound" && !op.sellAlone) created.set(place, slot);
      const bounds = created.get(place);
      if (bounds && slot.op === "increment") isSelling ||= (slot.by < 0n ? bounds.min : bounds.max) !== null;
    }
    return isSelling && needsOpening(request, owners);
  });
}
