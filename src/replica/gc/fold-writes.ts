import {
  type Cell,
  compareDots,
  planFoldIntents,
  planFolds,
  type Row,
  type Stamp,
  stampForAll,
  type VersionVector,
} from "../../../crdt/index.ts";
import { latest } from "../../core/conflicts/orderings.ts";
import type { RowKey } from "../../storage/store.ts";
import type { GcWrite, PlannedEntry } from "../types/records.ts";
import type { FoldSchedule } from "./fold-schedule.ts";

// The collector's writes that fold counters (crdt/folds/fold-plan.ts). `stable` is a vector that all owners have.

export const FOLDED = { author: "starling", reason: "the counts of old runs are folded into one sum" };

export function foldIntentOf(record: RowKey, stable: VersionVector, schedule: FoldSchedule): GcWrite {
  return writeOf(record, (row) => {
    const terms = schedule.termsOf(record.bucket);
    if (!terms) return [];
    const { adds, isPending } = planFoldIntents(row, terms, (dot) => stable.covers(dot));
    if (isPending) schedule.add(record);
    return [{ adds, removes: [] }];
  });
}

export function foldOf(record: RowKey, stable: VersionVector): GcWrite {
  return writeOf(record, (row) =>
    planFolds(row, (dot) => stable.covers(dot)).map(({ adds, removes, replaced }) => ({
      adds,
      removes: removes.map(({ dot }) => dot).sort(compareDots),
      ...(adds.length > 0 && { stamp: stampOf(replaced) }),
    })),
  );
}

/** A fold is no change of the record. So it keeps the time, the author and the incarnations of what it replaces, as a
 *  move does. */
function stampOf(replaced: readonly Cell[]): Stamp {
  return stampForAll(replaced, { ...latest(replaced).stamp, reason: FOLDED.reason });
}

function writeOf({ bucket, key }: RowKey, plan: (stored: Row) => readonly PlannedEntry[]): GcWrite {
  return { kind: "gc", bucket, key, ...FOLDED, plan };
}
