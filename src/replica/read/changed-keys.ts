import { decodeEntry, stateOfLeaf, VersionVector } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import type { ExpiredKeys } from "../expiry/expired-keys.ts";
import { type ExpiryWindow, joined, ReaderWatermarks } from "../expiry/reader-watermarks.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowId } from "../rows/row-ids.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";

// The change feed of one reader. It coalesces changes by key, so a slow reader needs bounded memory. A feed may resume here after a node
// that was ahead served it, so it also tracks what the reader knows and this node lacks.

export interface ChangesOptions extends UnreplicatedReadsOptions {
  readonly store: Pick<Store, "readLogOf">;
  readonly ends: Pick<ExpiredKeys, "between" | "nowMs">;
}

/** How far a reader has been told what changed, and what ended. */
export interface FeedPosition extends ExpiryWindow {
  readonly seen: readonly PartitionSeen[];
  /** What the reader may know in addition, from a node that had more than the one that told it last. */
  readonly ahead: readonly PartitionSeen[];
}

/** How many changed records may wait to be told; only their keys are kept. A reader who is further behind is told from the log. */
const WAITING_MAX = 10_000;
const LOG_RECORDS = 512;
const LOG_BYTES = 2 ** 20;

/** A commit is noted for all its readers in one turn, so they share what is made for it. */
const noted = new WeakMap<RowKey, { readonly id: string; readonly bare: RowKey }>();

function notedOf(key: RowKey): { readonly id: string; readonly bare: RowKey } {
  const known = noted.get(key) ?? { id: rowId(key), bare: { bucket: key.bucket, key: key.key } };
  noted.set(key, known);
  return known;
}

/** Lists for one reader which records changed: first since what it had seen, then as commits come. It lists keys, not values. So the
 *  memory for a slow reader is limited, and the reader gets each record as it is by then. */
export class ChangedKeys {
  readonly #o: ChangesOptions;
  readonly #wants: (key: RowKey) => boolean;
  /** One vector for each partition: all changes up to it were told. */
  #told: readonly VersionVector[];
  #ahead: UnreplicatedReads;
  readonly #ends: ReaderWatermarks;
  /** Null if there are too many, or if they aren't known yet. Then the log says what changed, and the store what ended. */
  #waiting: Map<string, RowKey> | null;

  /** @param seen null: from now on
   *  @param more what the reader was told at another node */
  constructor(
    options: ChangesOptions,
    wants: (key: RowKey) => boolean,
    seen: readonly PartitionSeen[] | null,
    more?: Omit<FeedPosition, "seen">,
  ) {
    this.#o = options;
    this.#wants = wants;
    const told = options.partitions.map(({ state }) => (seen === null ? state.vector.copy() : new VersionVector()));
    for (const { partition, vector } of seen ?? []) if (told[partition]) told[partition] = vector.copy();
    this.#told = told;
    this.#ends = new ReaderWatermarks(options, more);
    this.#ahead = unreplicatedOf(options, { ...more, seen: seen ?? [] });
    this.#waiting = seen === null ? new Map() : null;
  }

  /** To be called for a reader who begins with a snapshot, and remembers writes from an earlier position: `isLost` then tells of these. */
  recall(before: FeedPosition): void {
    this.#ahead = unreplicatedOf(this.#o, before);
  }

  /** To be called after each commit, for each of its records. */
  noteCommit(key: RowKey): void {
    if (this.#waiting === null || !this.#wants(key)) return;
    const { id, bare } = notedOf(key);
    // At the end again: what changed together is told together.
    this.#waiting.delete(id);
    if (this.#waiting.size >= WAITING_MAX) this.#waiting = null;
    else this.#waiting.set(id, bare);
  }

  /** Did one of these records change since `take` returned it? Then what was read of them does not belong to one moment. */
  hasAnyChanged(taken: readonly RowKey[]): boolean {
    const waiting = this.#waiting;
    return waiting === null || (waiting.size > 0 && taken.some((key) => waiting.has(rowId(key))));
  }

  get seen(): readonly PartitionSeen[] {
    return this.#told.map((vector, partition) => ({ partition, vector }));
  }

  get reached(): FeedPosition {
    return { seen: this.seen, ahead: this.#ahead.left, ...this.#ends.times };
  }

  /** To be called after records were read. If true, some of them may show though they are over, or not show though they go on. The next
   *  `take` returns these. */
  wasClockSet(): boolean {
    return this.#ends.wasClockSet();
  }

  /** Where a reader goes on that had reached `before`, and was then told only some of what this clock shows now. */
  partlyTold(before: FeedPosition): FeedPosition {
    const { endsMs, latestMs } = this.#ends.times;
    return { ...before, ...joined(before, endsMs, latestMs || endsMs) };
  }

  /** To be called for a reader who is told all records from now on, and so needs no earlier changes. Returns what such a reader has
   *  seen.
   *  @param seenBefore what the reader has seen elsewhere, and doesn't forget with its records */
  startAnew(seenBefore: readonly PartitionSeen[] = []): readonly PartitionSeen[] {
    this.#waiting = new Map();
    this.#told = this.#o.partitions.map(({ state }) => state.vector.copy());
    this.#ends.look();
    this.#ahead = new UnreplicatedReads(this.#o, seenBefore, 0);
    return this.seen;
  }

  get isWaiting(): boolean {
    return this.#waiting === null || this.#waiting.size > 0;
  }

  /** True if the reader has seen entries that this node lacks. */
  get isAhead(): boolean {
    return this.#ahead.left.length > 0;
  }

  /** Those of them that the rows of this leaf may lack. */
  lacking(partition: number, leaf: number): ReturnType<VersionVector["missingFrom"]> {
    const here = this.#o.partitions[partition]?.state;
    const seen = this.#ahead.left.find((one) => one.partition === partition);
    return here && seen ? seen.vector.missingFrom(stateOfLeaf(here, leaf).vector) : [];
  }

  /** Lets the log say what has changed since the last `take`. If a copy of the rows has taken its place, the reader gets a snapshot. */
  catchUpFromLog(): void {
    this.#waiting = null;
  }

  /** Does the reader know of writes that no owner has any more? */
  get isLost(): boolean {
    return this.#ahead.isLost();
  }

  /** Can the reader be told one by one what it has not seen? If not, it has to be told all records anew: the log no longer has all
   *  changes, or the reader knows of writes that are lost. */
  reachesBack(): boolean {
    if (this.isLost) return false;
    // Who is told each commit as it comes needs no log.
    return this.#waiting !== null || this.#isInLog();
  }

  #isInLog(): boolean {
    return this.#o.partitions.every(({ state }, i) => this.#told[i]?.reaches(state.floor) ?? false);
  }

  /** Returns which records changed since the last call, and what a reader has seen who knows these records as they are now. Returns no
   *  records if the log was cut while it was read, or if copies took its place: then `reachesBack` is false. */
  async take(): Promise<{ readonly keys: readonly RowKey[]; readonly seen: readonly PartitionSeen[] }> {
    const waiting = this.#waiting;
    const now = this.#o.partitions.map(({ state }) => state.vector.copy());
    const areEndsKnown = waiting !== null && !this.wasClockSet();
    const due = this.#ends.look();
    this.#waiting = new Map();
    const changed = waiting ?? (await this.#fromLog(now));
    if (waiting === null && !this.#isInLog()) {
      this.#waiting = null;
      return { keys: [], seen: this.seen };
    }
    // By a clock that was ahead, here or where the reader comes from, it was told that records are over which go on.
    if (!areEndsKnown) await this.#addEnds(changed, due);
    // Of what this node has, and not of what the reader had besides: these records are told without that, so they have to be told
    // again where it is known.
    this.#told = now;
    return { keys: [...changed.values()], seen: this.seen };
  }

  async #addEnds(changed: Map<string, RowKey>, { endsMs, latestMs }: ExpiryWindow): Promise<void> {
    for await (const keys of this.#o.ends.between(endsMs, latestMs))
      for (const key of keys) if (this.#wants(key)) changed.set(rowId(key), key);
  }

  async #fromLog(now: readonly VersionVector[]): Promise<Map<string, RowKey>> {
    const changed = new Map<string, RowKey>();
    for (const [partition, vector] of now.entries())
      for (const { actor, from, to } of vector.missingFrom(this.#told[partition] ?? new VersionVector()))
        for (let next = from + 1; next <= to; ) {
          const records = await this.#o.store.readLogOf(partition, actor, next, LOG_RECORDS, LOG_BYTES);
          const last = records.at(-1);
          if (!last) break;
          for (const { body } of records) {
            const { bucket, key } = decodeEntry(body);
            if (this.#wants({ bucket, key })) changed.set(rowId({ bucket, key }), { bucket, key });
          }
          next = last.last + 1;
        }
    return changed;
  }
}

function unreplicatedOf(
  options: ChangesOptions,
  { seen = [], ahead = [], endsMs }: Partial<FeedPosition>,
): UnreplicatedReads {
  const nowMs = options.ends.nowMs();
  // A token of an earlier version doesn't say when the reader was told.
  return new UnreplicatedReads(options, [...seen, ...ahead], Math.max(0, nowMs - (endsMs || nowMs)));
}

interface UnreplicatedReadsOptions {
  readonly partitions: readonly Pick<Partition, "state" | "shown" | "stable">[];
  readonly owners: Pick<ReplicaSet, "others">;
  readonly clock: Pick<Env["clock"], "monotonicMs">;
}

/** Our clock and that of the node that told a reader differ by less than this. More: lost writes are noticed later; less: a reader may
 *  be told all records anew though nothing was lost. */
const CLOCKS_MS = 5_000;

/** What a reader was told at another node, and this node lacks. */
class UnreplicatedReads {
  readonly #o: UnreplicatedReadsOptions;
  #left: readonly PartitionSeen[];
  /** The reader had been told of these writes by this time (monotonic ms). */
  readonly #byMs: number;

  /** @param agoMs how long ago the reader was told of it */
  constructor(options: UnreplicatedReadsOptions, seen: readonly PartitionSeen[], agoMs: number) {
    this.#o = options;
    this.#byMs = options.clock.monotonicMs() - agoMs;
    const lacking = new Map<number, VersionVector>();
    for (const { partition, vector } of seen) {
      const here = options.partitions[partition]?.state.vector;
      const left = here ? vector.missingFrom(here) : [];
      if (left.length === 0) continue;
      const all = lacking.get(partition) ?? new VersionVector();
      all.join(new VersionVector(left.map(({ actor, to }) => [actor, to])));
      lacking.set(partition, all);
    }
    this.#left = [...lacking].map(([partition, vector]) => ({ partition, vector }));
  }

  get left(): readonly PartitionSeen[] {
    if (this.#left.length > 0)
      this.#left = this.#left.filter(
        ({ partition, vector }) => !this.#o.partitions[partition]?.state.vector.reaches(vector),
      );
    return this.#left;
  }

  /** Does no owner have some of these writes any more? Then a disk was lost, or an older copy was put back. What the reader knows of
   *  those writes is in no log, so nothing would ever correct it. */
  isLost(): boolean {
    return this.left.some((seen) => this.#isGone(seen));
  }

  #isGone({ partition, vector }: PartitionSeen): boolean {
    const { partitions, owners } = this.#o;
    const p = partitions[partition];
    if (!p) return false;
    if (p.stable && p.stable.completeMs > this.#byMs + CLOCKS_MS) return !p.state.vector.reaches(vector);
    const all = p.state.vector.copy();
    for (const { id } of owners.others) {
      const shown = p.shown.get(id);
      // Who wasn't asked since may have it.
      if (!shown || shown.askedMs <= this.#byMs + CLOCKS_MS) return false;
      all.join(shown.vector);
    }
    return !all.reaches(vector);
  }
}
