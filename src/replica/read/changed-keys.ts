import { type Dot, decodeEntry, VersionVector } from "../../../crdt/index.ts";
import type { Env } from "../../runtime/env/env.ts";
import type { RowKey, Store } from "../../storage/store.ts";
import { type ExpiredKeys, LATE_MS } from "../expiry/expired-keys.ts";
import { type ExpiryWindow, joined, ReaderWatermarks } from "../expiry/reader-watermarks.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowId } from "../rows/row-ids.ts";
import type { PartitionSeen } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { EventBus } from "./event-bus.ts";

// The change feed of one reader. It coalesces changes by key, so a slow reader needs bounded memory. A feed may resume
// here after a node that was ahead served it, so it also tracks the writes that the reader has seen and this node is
// missing.

export interface ChangesOptions extends UnreplicatedReadsOptions {
  readonly store: Pick<Store, "readLogOf">;
  readonly ends: Pick<ExpiredKeys, "between" | "nowMs">;
  readonly events: Pick<EventBus, "awaitingPurge">;
}

/** How far changes and expiries have been reported to a reader. */
export interface FeedPosition extends ExpiryWindow {
  readonly seen: readonly PartitionSeen[];
  /** What the reader may have seen in addition, from a node that had more than the node that served it last. */
  readonly ahead: readonly PartitionSeen[];
}

/** How many changed records may wait to be reported; only their keys are kept. A reader that is further behind is
 *  served from the log. */
const WAITING_MAX = 10_000;
const LOG_RECORDS = 512;
const LOG_BYTES = 2 ** 20;

/** What a key takes in a reader's list, besides its characters. */
const KEY_BYTES = 128;

export function listedBytes({ key }: RowKey): number {
  return KEY_BYTES + key.length;
}

export interface TakenKeys {
  readonly keys: readonly RowKey[];
  readonly seen: readonly PartitionSeen[];
  /** Present if the keys are only a part. The reader has reached `seen` after the last part. Parts may repeat a key. */
  readonly more?: () => Promise<TakenKeys>;
}

/** Divides the keys that are read from the store into parts. */
export interface KeyParts {
  /** Called before the reads of each part. */
  begin(): Promise<void> | null;
  /** Called before each read. */
  isFull(keyBytes: number, reads: number): boolean;
}

/** All readers are notified of a commit in one turn, so they share the objects that are made for its keys. */
const noted = new WeakMap<RowKey, { readonly id: string; readonly bare: RowKey }>();

function notedOf(key: RowKey): { readonly id: string; readonly bare: RowKey } {
  const known = noted.get(key) ?? { id: rowId(key), bare: { bucket: key.bucket, key: key.key } };
  noted.set(key, known);
  return known;
}

/** Lists for one reader which records changed: first since what it had seen, then as commits come. It lists keys, not
 *  values. So the memory for a slow reader is limited, and the reader gets each record as it is by then. */
export class ChangedKeys {
  readonly #options: ChangesOptions;
  readonly #wants: (key: RowKey) => boolean;
  /** One vector for each partition: all changes up to it were reported. */
  #reported: readonly VersionVector[];
  #ahead: UnreplicatedReads;
  readonly #expiries: ReaderWatermarks;
  /** Null if there are too many, or if they aren't known yet. Then changes come from the log, and expiries from the
   *  store. */
  #waiting: Map<string, RowKey> | null;

  /** @param seen null: from now on
   *  @param more what the reader received from another node */
  constructor(
    options: ChangesOptions,
    wants: (key: RowKey) => boolean,
    seen: readonly PartitionSeen[] | null,
    more?: Omit<FeedPosition, "seen">,
  ) {
    this.#options = options;
    this.#wants = wants;
    const reported = options.partitions.map(({ state }) => (seen === null ? state.vector.copy() : new VersionVector()));
    for (const { partition, vector } of seen ?? []) if (reported[partition]) reported[partition] = vector.copy();
    this.#reported = reported;
    this.#expiries = new ReaderWatermarks(options, more);
    this.#ahead = unreplicatedOf(options, { ...more, seen: seen ?? [] });
    this.#waiting = seen === null ? new Map() : null;
  }

  /** For a reader that begins with a snapshot but remembers writes from an earlier position, so that `isLost` covers
   *  those writes. */
  recall(before: FeedPosition): void {
    this.#ahead = unreplicatedOf(this.#options, before);
  }

  /** To be called after each commit, for each of its records. */
  noteCommit(key: RowKey): void {
    if (this.#waiting === null || !this.#wants(key)) return;
    const { id, bare } = notedOf(key);
    // Move the key to the end, so that records that changed together are reported together.
    this.#waiting.delete(id);
    if (this.#waiting.size >= WAITING_MAX) this.#waiting = null;
    else this.#waiting.set(id, bare);
  }

  /** Did one of these records change since `take` returned it? Then what was read of them does not belong to one
   *  moment. */
  hasAnyChanged(taken: readonly RowKey[]): boolean {
    const waiting = this.#waiting;
    return waiting === null || (waiting.size > 0 && taken.some((key) => waiting.has(rowId(key))));
  }

  get seen(): readonly PartitionSeen[] {
    return this.#reported.map((vector, partition) => ({ partition, vector }));
  }

  get reached(): FeedPosition {
    return { seen: this.seen, ahead: this.#ahead.left, ...this.#expiries.times };
  }

  /** To be called after records were read. If true, the read may have returned expired records, or hidden live ones.
   *  The next `take` returns those records. */
  wasClockSet(): boolean {
    return this.#expiries.wasClockSet();
  }

  /** The resume position of a reader that had reached `before`, and then received only some of the records that are
   *  visible now. */
  partlyReported(before: FeedPosition): FeedPosition {
    const { endsMs, latestMs } = this.#expiries.times;
    return { ...before, ...joined(before, endsMs, latestMs || endsMs) };
  }

  /** To be called for a reader that is about to receive all records, and so needs no earlier changes. Returns what that
   *  reader has seen.
   *  @param seenBefore what the reader has seen elsewhere, and doesn't forget with its records */
  restart(seenBefore: readonly PartitionSeen[] = []): readonly PartitionSeen[] {
    this.#waiting = new Map();
    this.#reported = this.#options.partitions.map(({ state }) => state.vector.copy());
    this.#expiries.advance();
    this.#ahead = new UnreplicatedReads(this.#options, seenBefore, 0);
    return this.seen;
  }

  get isWaiting(): boolean {
    return this.#waiting === null || this.#waiting.size > 0;
  }

  /** The number of keys that are kept for the next `take`. */
  get waitingCount(): number {
    return this.#waiting?.size ?? 0;
  }

  /** True if the reader has seen entries that this node is missing. */
  get isAhead(): boolean {
    return this.#ahead.left.length > 0;
  }

  /** The number of actors that wrote those entries. */
  get writersAhead(): number {
    const missing = this.#ahead.left.flatMap(({ partition, vector }) =>
      vector.missingFrom(this.#options.partitions[partition]?.state.vector ?? vector),
    );
    return new Set(missing.map(({ actor }) => actor)).size;
  }

  /** Makes the next `take` read its changes from the log. If this node has adopted a snapshot since, the reader gets a
   *  snapshot, too. */
  catchUpFromLog(): void {
    this.#waiting = null;
  }

  /** Does the reader know of writes that no owner has any more? */
  get isLost(): boolean {
    return this.#ahead.isLost();
  }

  /** Can the reader catch up change by change? If not, it must receive all records again: the log no longer has all
   *  changes, or the reader has seen writes that are lost. */
  reachesBack(): boolean {
    if (this.isLost) return false;
    // A reader that is notified of each commit needs no log.
    return this.#waiting !== null || this.#isInLog();
  }

  /** A snapshot transfer changes rows without log entries, and raises the floor only after its last leaf. */
  #isInLog(): boolean {
    return this.#options.partitions.every(({ state }, i) => {
      const fromSnapshots = [...new Set(state.ahead?.values())].map((vector) => vector.beyond(state.vector));
      return [state.floor, ...fromSnapshots].every((vector) => this.#reported[i]?.reaches(vector));
    });
  }

  /** Returns which records changed since the last call, and what a reader has seen who knows these records as they are
   *  now. Returns no records if the log was truncated while it was read, or replaced by snapshots: then `reachesBack`
   *  is false. */
  take(parts?: KeyParts): Promise<TakenKeys> {
    const waiting = this.#waiting;
    const now = this.#options.partitions.map(({ state }) => state.vector.copy());
    const areExpiriesKnown = waiting !== null && !this.wasClockSet();
    const due = this.#expiries.advance();
    // A purge that is published after `now` may remove its record from the expiry index before the index is read. The
    // reader isn't notified of that commit either, so these keys must be listed in the same turn as `now`.
    const unpurged = areExpiriesKnown ? [] : this.#options.events.awaitingPurge(due.endsMs - LATE_MS);
    this.#waiting = new Map();
    // A clock that was ahead, here or at the reader's previous node, may have reported live records as expired.
    const stored = areExpiriesKnown ? null : this.#storedKeys(waiting ? [] : now, due);
    const takePart = async (changed: Map<string, RowKey>): Promise<TakenKeys> => {
      const isLast = stored === null || (await this.#collect(changed, stored, parts));
      if (waiting === null && !this.#isInLog()) {
        this.#waiting = null;
        return { keys: [], seen: this.seen };
      }
      if (!isLast) return { keys: [...changed.values()], seen: this.seen, more: () => takePart(new Map()) };
      this.#addWanted(changed, unpurged);
      this.#advance(now);
      return { keys: [...changed.values()], seen: this.seen };
    };
    return takePart(waiting ?? new Map());
  }

  /** Advances only to this node's vectors, not to what the reader saw elsewhere. The records are reported without those
   *  writes, so they must be reported again by a node that has them. */
  #advance(now: readonly VersionVector[]): void {
    this.#reported = now;
  }

  /** Returns false if the part is full before the keys end. */
  async #collect(
    changed: Map<string, RowKey>,
    stored: AsyncIterator<RowKey[], void>,
    parts?: KeyParts,
  ): Promise<boolean> {
    await parts?.begin();
    for (let [keyBytes, reads] = [0, 0]; !parts?.isFull(keyBytes, reads); reads++) {
      const { done, value } = await stored.next();
      if (done) return true;
      keyBytes += this.#addWanted(changed, value.splice(0));
    }
    return false;
  }

  /** Returns the bytes of the keys that are new. */
  #addWanted(changed: Map<string, RowKey>, keys: readonly RowKey[]): number {
    let bytes = 0;
    for (const key of keys) {
      const { size } = changed;
      if (this.#wants(key)) changed.set(rowId(key), key);
      if (changed.size > size) bytes += listedBytes(key);
    }
    return bytes;
  }

  /** The keys in the log up to these vectors, then the keys that have expired. Each list comes from one read. */
  async *#storedKeys(now: readonly VersionVector[], due: ExpiryWindow): AsyncGenerator<RowKey[], void> {
    for (const [partition, vector] of now.entries())
      for (const { actor, from, to } of vector.missingFrom(this.#reported[partition] ?? new VersionVector()))
        for (let next = from + 1; next <= to;) {
          const { keys, last } = await this.#keysInLog(partition, actor, next);
          if (last === undefined) break;
          yield keys;
          next = last + 1;
        }
    for await (const keys of this.#options.ends.between(due.endsMs, due.latestMs)) yield [...keys];
  }

  async #keysInLog(...from: [number, Dot["actor"], number]): Promise<{ keys: RowKey[]; last: number | undefined }> {
    const records = await this.#options.store.readLogOf(...from, LOG_RECORDS, LOG_BYTES);
    const keys = records.map(({ body }) => decodeEntry(body)).map(({ bucket, key }) => ({ bucket, key }));
    return { keys, last: records.at(-1)?.last };
  }
}

function unreplicatedOf(
  options: ChangesOptions,
  { seen = [], ahead = [], endsMs }: Partial<FeedPosition>,
): UnreplicatedReads {
  const nowMs = options.ends.nowMs();
  // A token of an earlier version doesn't say when the reader was last served.
  return new UnreplicatedReads(options, [...seen, ...ahead], Math.max(0, nowMs - (endsMs || nowMs)));
}

interface UnreplicatedReadsOptions {
  readonly partitions: readonly Pick<Partition, "state" | "shown" | "stable">[];
  readonly owners: Pick<ReplicaSet, "others">;
  readonly clock: Pick<Env["clock"], "monotonicMs">;
}

/** This node's clock and that of a reader's previous node differ by less than this. Higher: lost writes are noticed
 *  later; lower: a reader may receive all records again although nothing was lost. */
const CLOCKS_MS = 5_000;

/** The writes that a reader received from another node, and that this node is missing. */
class UnreplicatedReads {
  readonly #options: UnreplicatedReadsOptions;
  #left: readonly PartitionSeen[];
  /** The reader had received these writes by this time (monotonic ms). */
  readonly #byMs: number;

  /** @param agoMs how long ago the reader received the writes */
  constructor(options: UnreplicatedReadsOptions, seen: readonly PartitionSeen[], agoMs: number) {
    this.#options = options;
    this.#byMs = options.clock.monotonicMs() - agoMs;
    const missing = new Map<number, VersionVector>();
    for (const { partition, vector } of seen) {
      const here = options.partitions[partition]?.state.vector;
      const left = here ? vector.missingFrom(here) : [];
      if (left.length === 0) continue;
      const all = missing.get(partition) ?? new VersionVector();
      all.join(new VersionVector(left.map(({ actor, to }) => [actor, to])));
      missing.set(partition, all);
    }
    this.#left = [...missing].map(([partition, vector]) => ({ partition, vector }));
  }

  get left(): readonly PartitionSeen[] {
    if (this.#left.length > 0)
      this.#left = this.#left.filter(
        ({ partition, vector }) => !this.#options.partitions[partition]?.state.vector.reaches(vector),
      );
    return this.#left;
  }

  /** True if no owner has some of these writes any more, because a disk was lost or rolled back. Those writes are in no
   *  log, so nothing would ever correct the reader's state. */
  isLost(): boolean {
    return this.left.some((seen) => this.#isGone(seen));
  }

  #isGone({ partition, vector }: PartitionSeen): boolean {
    const { partitions, owners } = this.#options;
    const p = partitions[partition];
    if (!p) return false;
    if (p.stable && p.stable.completeMs > this.#byMs + CLOCKS_MS) return !p.state.vector.reaches(vector);
    const all = p.state.vector.copy();
    for (const { id } of owners.others) {
      const shown = p.shown.get(id);
      // An owner that wasn't queried since then may have the writes.
      if (!shown || shown.askedMs <= this.#byMs + CLOCKS_MS) return false;
      all.join(shown.vector);
    }
    return !all.reaches(vector);
  }
}
