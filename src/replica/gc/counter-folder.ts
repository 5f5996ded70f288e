import {
  type Cell,
  compareDots,
  garbageIn,
  planFoldIntents,
  planFolds,
  type Row,
  type Stamp,
  stampForAll,
  type VersionVector,
} from "../../../crdt/index.ts";
import { latest } from "../../core/conflicts/orderings.ts";
import type { RowKey } from "../../storage/store.ts";
import {
  IDLE_MS,
  type NextRound,
  RETRY_MS,
  Rounds,
  type RoundsOptions,
  type StableVectorOf,
} from "../stability/rounds.ts";
import type { GcWrite, PlannedEntry } from "../types/records.ts";
import type { Pipeline } from "../write/pipeline.ts";
import type { FoldSchedule } from "./fold-schedule.ts";
import type { IgnoredCounts } from "./ignored-counts.ts";
import { writeInSteps } from "./write-in-steps.ts";

// Folds counters in the background (crdt/folds/fold-plan.ts). One round of causal stability precedes a fold intent. An
// intent is stored as a tombstone, so the first round of tombstone-gc.ts finds it, and precedes its fold.

const FOLDED = { author: "starling", reason: "the counts of old runs are folded into one sum" };

export interface CounterFolderOptions extends RoundsOptions {
  readonly pipeline: Pipeline;
  readonly folds: FoldSchedule;
  readonly ignoredCounts: IgnoredCounts;
}

export class CounterFolder {
  readonly #options: CounterFolderOptions;
  readonly #rounds: Rounds;

  constructor(options: CounterFolderOptions) {
    this.#options = options;
    this.#rounds = new Rounds(options, async () => this.#begin());
  }

  start(): void {
    this.#options.folds.onWaiting = () => this.#rounds.wake();
    this.#rounds.wake(RETRY_MS);
  }

  stop(): void {
    this.#rounds.stop();
  }

  #begin(): NextRound {
    const { folds, pipeline } = this.#options;
    const grown = folds.take();
    if (grown.length === 0) return IDLE_MS;
    return async (stableVectorOf) => {
      const intents = grown.map((record) => foldIntentOf(record, stableVectorOf(record), folds));
      await writeInSteps(pipeline, intents);
      return RETRY_MS;
    };
  }

  /** Folds the counters in these records whose intents are stable. */
  async fold(records: readonly (RowKey & { readonly row: Row })[], stableVectorOf: StableVectorOf): Promise<void> {
    const { ignoredCounts, pipeline } = this.#options;
    const folding = records.filter(({ row }) => garbageIn(row).folding.length > 0);
    for (const record of folding) ignoredCounts.check(record, record.row);
    const folds = folding.map((record) => foldOf(record, stableVectorOf(record)));
    await writeInSteps(pipeline, folds);
  }
}

function foldIntentOf(record: RowKey, stable: VersionVector, schedule: FoldSchedule): GcWrite {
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
