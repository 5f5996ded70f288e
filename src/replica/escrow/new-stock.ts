import { boundedIn, type Dot, type Row, samePath } from "../../../crdt/index.ts";
import { hasFeature } from "../../core/kernel/features.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// Pure: tells the operations that create counters with bounds how these counters are opened (crdt/escrow-opening.ts).

type Op = ClientWrite["ops"][number];

export function createsStock(op: Op): boolean {
  return "slot" in op && op.slot.op === "bound";
}

/** The operations of a request, as they are planned in this replica.
 *  @param isUncommitted true for a dot of this node that no other node can have yet */
export function opsWithOpening(
  request: ClientWrite,
  owners: Pick<ReplicaSet, "featureLevel" | "others" | "mayBeMore">,
  shown: () => Row,
  isUncommitted: (dot: Dot) => boolean,
): ClientWrite["ops"] {
  const { ops, idempotencyKey, stockOpening, newStocks } = request;
  if (!(newStocks || ops.some(createsStock)) || stockOpening === "at once" || !hasFeature(owners, "stockOpening"))
    return ops;
  // The only owner can have no rival.
  if (owners.others.length === 0 && !owners.mayBeMore()) return ops;
  const opening = { needsMajority: idempotencyKey !== undefined || stockOpening === "by a majority" };
  // In the retry of a batch, the creation may have been committed before.
  const isNew = (path: readonly string[]): boolean =>
    (newStocks ?? []).some((other) => samePath(other, path)) &&
    boundedIn(shown()).some(
      (counter) =>
        samePath(counter.path, path) && counter.held.some(({ name, unopened }) => unopened && isUncommitted(name)),
    );
  return ops.map((op): Op => {
    if (!("slot" in op)) return op;
    if (op.slot.op === "bound") return { ...op, slot: { ...op.slot, opening } };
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
