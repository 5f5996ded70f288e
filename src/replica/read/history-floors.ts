import type { Dot, VersionVector } from "../../../crdt/index.ts";
import { ActorIndex, packActors, packVectors, unpackActors, unpackVectors } from "../../../crdt/index.ts";
import { ENDED_DROPS_MAX, type EndedDrop } from "../../core/metadata/drops.ts";
import { fromBase64, toBase64 } from "../../kernel/bytes.ts";
import type { JournalRecord, Store } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import type { BucketRules } from "../types/bucket-rules.ts";
import type { Watermarks } from "../watermarks/watermarks.ts";
import type { Pipeline } from "../write/pipeline.ts";

// History floors. A drop deletes a bucket's records, but their values stay in the log, in the conflict journal and in
// the parts of deleted documents. The next bucket of that name may belong to somebody else, who must not read them. The
// log can't lose them early, because peers that are behind need it. So each replica hides them from its readers:
//
// 1. From the start of a drop, the replica hides all history of the bucket.
// 2. When it learns that the drop is done, it waits until it has all that the other owners have written so far. Old
//    entries may still be on their way, above all to a follower that was down.
// 3. It then saves its vectors and the journal's last seq as the bucket's floor, and shows only what lies above it.
//
//   eu writes k (eu:1), and deletes k for the drop (eu:2)   a follower is down
//   the follower starts, and learns that the drop is done   it hides all history of the bucket
//   it receives eu:1 and eu:2                               its floor is eu:2
//   eu writes k in the new bucket (eu:3)                    the history of k has only eu:3
//
// Invariant: a floor covers every value of the dropped bucket. It may cover the first writes of the next bucket too.

const SETTING = "history.floors";
/** Not a valid name of a bucket. Its floor applies to all buckets. */
const ALL_BUCKETS = "*";
/** Beyond this number, the oldest floor becomes the floor of all buckets (I12). */
export const FLOORS_MAX = 256;
const CATCH_UP_MS = 5_000;

interface Floor {
  /** One for each partition. */
  readonly vectors: readonly VersionVector[];
  readonly journalSeq: number;
}

/** By bucket, the oldest first. */
type Floors = ReadonlyMap<string, Floor>;

interface Saved {
  readonly handled: readonly number[];
  readonly floors: readonly (readonly [bucket: string, journalSeq: number])[];
  readonly actors: string;
  /** For each partition, the packed vectors of all floors. */
  readonly vectors: readonly string[];
}

export interface HistoryFloorsOptions {
  readonly settings: ReadonlyMap<string, string>;
  readonly store: Pick<Store, "readJournal">;
  readonly partitions: readonly Pick<Partition, "state">[];
  readonly owners: { readonly rules: Pick<BucketRules, "byBucket"> };
  readonly pipeline: Pick<Pipeline, "alone" | "remember">;
  readonly watermarks: Pick<Watermarks, "reach">;
}

/** Decides which old values of a replica belong to dropped buckets. */
export class HistoryFloors {
  readonly #options: HistoryFloorsOptions;
  #floors: Floors = new Map();
  /** The ended drops that the floors account for, by their `since`. */
  #handled: readonly number[] = [];
  #ended: readonly EndedDrop[] = [];
  /** The buckets that wait for a floor. */
  #pending: ReadonlySet<string> = new Set();

  constructor(options: HistoryFloorsOptions) {
    this.#options = options;
    const text = options.settings.get(SETTING);
    if (text === undefined) return;
    const saved = JSON.parse(text) as Saved;
    this.#floors = floorsOf(saved);
    this.#handled = saved.handled;
  }

  /** True if `advance` has work to do. */
  get isPending(): boolean {
    return this.#pending.size > 0;
  }

  /** To be called with the ended drops of each new state of the cluster. */
  follow(ended: readonly EndedDrop[]): void {
    this.#ended = ended;
    const unhandled = ended.filter(({ since }) => !this.#handled.includes(since));
    const buckets = unhandled.filter(({ outcome }) => outcome === "done").map(({ bucket }) => bucket);
    // The state lists only the latest drops. If all are new here, any bucket may have been dropped before them.
    this.#pending = new Set(unhandled.length >= ENDED_DROPS_MAX ? [ALL_BUCKETS] : buckets);
  }

  /** Gives the pending buckets their floor, unless an owner is late or the disk is full. One call at a time. */
  async advance(): Promise<void> {
    const { store, partitions, pipeline, watermarks } = this.#options;
    const [buckets, handled] = [this.#pending, this.#ended.map(({ since }) => since)];
    if ((await watermarks.reach({ maxMs: 0, without: 0 }, CATCH_UP_MS)).length > 0) return;
    const floor = await pipeline.alone(async () => ({
      vectors: partitions.map(({ state }) => state.vector.copy()),
      journalSeq: (await store.readJournal({ limit: 1 }, 1))[0]?.seq ?? 0,
    }));
    const floors = withFloor(this.#floors, buckets, floor);
    if (!(await pipeline.remember([{ name: SETTING, value: JSON.stringify(savedOf(floors, handled)) }]))) return;
    this.#floors = floors;
    this.#handled = handled;
    this.follow(this.#ended);
  }

  /** True if readers must not see the write with this dot, unless it is a current value. */
  hidesWrite(bucket: string, partition: number, dot: Dot): boolean {
    return this.#hides(bucket, ({ vectors }) => vectors[partition]?.covers(dot) === true);
  }

  hidesJournalRecord({ bucket, seq }: Pick<JournalRecord, "bucket" | "seq">): boolean {
    return this.#hides(bucket, ({ journalSeq }) => seq <= journalSeq);
  }

  #hides(bucket: string, isBelow: (floor: Floor) => boolean): boolean {
    if (this.#options.owners.rules.byBucket?.get(bucket)?.closed === "dropping") return true;
    return [bucket, ALL_BUCKETS].some((name) => {
      const floor = this.#floors.get(name);
      return this.#pending.has(name) || (floor !== undefined && isBelow(floor));
    });
  }
}

/** Each floor covers all earlier ones, so the floor of all buckets replaces those before it. */
function withFloor(before: Floors, buckets: ReadonlySet<string>, floor: Floor): Floors {
  if (buckets.has(ALL_BUCKETS)) return new Map([[ALL_BUCKETS, floor]]);
  const others = [...before].filter(([bucket]) => !buckets.has(bucket));
  const all = [...others, ...[...buckets].map((bucket): [string, Floor] => [bucket, floor])];
  const [oldest, ...newer] = all.slice(-FLOORS_MAX);
  return new Map(oldest && all.length > FLOORS_MAX ? [[ALL_BUCKETS, oldest[1]], ...newer] : all);
}

function savedOf(floors: Floors, handled: readonly number[]): Saved {
  const index = new ActorIndex();
  const all = [...floors.values()];
  const ofPartition = (partition: number): VersionVector[] => all.flatMap((floor) => floor.vectors[partition] ?? []);
  const vectors = (all[0]?.vectors ?? []).map((_, partition) => toBase64(packVectors(index, ofPartition(partition))));
  return {
    handled,
    floors: [...floors].map(([bucket, { journalSeq }]) => [bucket, journalSeq]),
    actors: toBase64(packActors(index)),
    vectors,
  };
}

function floorsOf(saved: Saved): Floors {
  const index = unpackActors(fromBase64(saved.actors));
  const byPartition = saved.vectors.map((text) => unpackVectors(index, fromBase64(text)));
  return new Map(
    saved.floors.map(([bucket, journalSeq], i) => [
      bucket,
      { journalSeq, vectors: byPartition.flatMap((vectors) => vectors[i] ?? []) },
    ]),
  );
}
