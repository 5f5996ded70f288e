import { boundedIn, type Held, type Row } from "../../../crdt/index.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import type { RowReader } from "../read/reader.ts";
import { isAuxRow } from "../rows/aux-rows.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { NOBODY } from "../types/share-owners.ts";
import type { Pipeline } from "../write/pipeline.ts";

// Finds the shares of bounded counters that no node may spend. Each such share is the task of exactly one owner.

const PAGE = { prefix: "", limit: 500, maxBytes: 2 ** 20 } as const;

export interface LostSharesOptions {
  readonly owners: ReplicaSet;
  readonly pipeline: Pipeline;
  readonly reader: Pick<RowReader, "scan">;
  readonly store: Pick<Store, "buckets">;
}

/** The lost shares that are this node's task. Only a node itself knows which of its runs are fenced
 *  (write/own-actors.ts). The shares of nodes that are no owners fall to the owner with the smallest id. */
export function lostAmong(held: readonly Held[], options: LostSharesOptions): Held[] {
  const { owners, pipeline } = options;
  const isHeir = (): boolean =>
    owners.find(owners.self) !== undefined && owners.others.every(({ id }) => id > owners.self);
  const isTask = (share: Held): boolean => isLost(share, options) && (pipeline.runs.isOwn(share.run) || isHeir());
  return held.filter((share) => isTask(share) && Boolean(share.down || share.up || share.unopened));
}

/** True if this node knows that no node may spend the share. */
export function isLost({ run, node }: Held, { owners, pipeline: { runs } }: LostSharesOptions): boolean {
  return runs.isOwn(run) ? runs.isFenced(run) : run === NOBODY || !owners.find(node);
}

/** Reads all records of the replica, and yields those that have counters with bounds, page by page. */
export async function* recordsWithStock({
  owners,
  reader,
  store,
}: LostSharesOptions): AsyncGenerator<(RowKey & { readonly row: Row })[]> {
  for (const { bucket } of await store.buckets()) {
    if (isAuxRow({ bucket }) || owners.destroyed.has(bucket) || !owners.isListed({ bucket })) continue;
    for (let after: string | undefined, isEnd = false; !isEnd;) {
      const { rows, next } = await reader.scan({ bucket, ...PAGE, ...(after !== undefined && { after }) });
      yield rows.filter(({ row }) => boundedIn(row).length > 0);
      after = next?.key;
      isEnd = next === null;
    }
  }
}
