import { bucketOfEntry, decodeEntry, mayCut, VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../kernel/ids.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { LogRecord } from "../../storage/store.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { JournalRetention } from "./journal-retention.ts";

// Truncation of the replication log. A peer that is behind the truncation point catches up by a snapshot.

/** The fraction of the history, and of the limit in bytes, that is truncated at once. All rows of a partition are read
 *  before its log is truncated, and that check holds for this fraction of the history. So rows are read about eight
 *  times per history period, however often the log is truncated. */
const FRACTION = 1 / 8;
/** How many records of one actor are read and cut at a time. More: longer pauses for writes; fewer: more commits. */
const CUT_RECORDS = 500;
const CUT_BYTES = 2 ** 20;
/** How many partitions one commit cuts. Each such commit causes a flush. More: it needs more space on a disk that is
 *  nearly full. */
const CUT_PARTITIONS = 16;

export interface LogRetentionOptions extends MerkleRepairOptions {
  readonly replication: Pick<Config["replication"], "historyMs" | "logMaxBytes" | "journalMaxBytes">;
  /** The acknowledgements of all other owners count. */
  readonly owners: ReplicaSet;
  readonly room: Pick<DiskSpaceMonitor, "logRoomBytes">;
}

/** The old end of one actor's log in a partition. `seq` and `pos` are those of its last record. */
interface Cut {
  readonly p: Partition;
  readonly actor: ActorId;
  readonly seq: number;
  readonly pos: number;
  readonly records: number;
}

/** Multiplies a bucket's own history period: when checking whether truncation is due, when truncating, and when the log
 *  is too large. */
const STRETCH = { due: 1 + FRACTION, cut: 1, noRoom: 0 } as const;

/** Truncates the old end of the log, as far as no owner needs it any more (I6), and the old end of the journal. */
export class LogRetention {
  readonly #options: LogRetentionOptions;
  readonly #repair: MerkleRepair;
  readonly journal: JournalRetention;
  /** When the last check of each partition's rows ended (monotonic ms). */
  readonly #checkedMs = new Map<Partition, number>();

  constructor(options: LogRetentionOptions, repair: MerkleRepair) {
    this.#options = options;
    this.journal = new JournalRetention(options);
    this.#repair = repair;
  }

  /** The limit of the log: the setting, or less while disk space is low. */
  get logMaxBytes(): number {
    return Math.min(this.#options.replication.logMaxBytes, this.#options.room.logRoomBytes);
  }

  /** Returns how many records of the log were cut. */
  async run(): Promise<number> {
    await this.journal.run();
    return (await this.#cutOld()) + (await this.keepLimit());
  }

  /** Cuts the log to its limit in bytes. Between two regular passes this may be needed many times a second. */
  async keepLimit(): Promise<number> {
    const { bytes } = await this.#options.store.logSize();
    return bytes > this.logMaxBytes ? this.#shrink() : 0;
  }

  /** Cuts records older than the history period. Skips a partition until its oldest record exceeds that period by
   *  FRACTION of it. */
  async #cutOld(): Promise<number> {
    const { store, env, replication } = this.#options;
    const { historyMs } = replication;
    const beforeMs = env.clock.wallMs() - historyMs;
    const dueMs = beforeMs - historyMs * FRACTION;
    const { oldestAtMs } = await store.logSize();
    if (oldestAtMs === null || oldestAtMs >= dueMs) return 0;
    let total = 0;
    for (const [p, actors] of await this.#actorsInLog()) {
      if ((await this.#oldestOf(p, actors, STRETCH.due)) >= dueMs) continue;
      await this.#checkRows(p);
      let cut: number;
      do {
        cut = await this.#cutSome([[p, actors]], beforeMs, STRETCH.cut);
        total += cut;
      } while (cut > 0);
    }
    return total;
  }

  /** Frees FRACTION of the log's limit. Cuts the oldest records first, so that all partitions keep the same span of
   *  time. Each round takes as much of that span as would be enough under a steady load. */
  async #shrink(): Promise<number> {
    const { store } = this.#options;
    for (let total = 0; ;) {
      const { bytes } = await store.logSize();
      const excessBytes = bytes - this.logMaxBytes * (1 - FRACTION);
      if (excessBytes <= 0) return total;
      const oldest = new Map<Partition, number>();
      const inLog = await this.#actorsInLog();
      for (const [p, actors] of inLog) oldest.set(p, await this.#oldestOf(p, actors, STRETCH.noRoom));
      const beforeMs = this.#fractionAfter(Math.min(...oldest.values()), Math.max(FRACTION, excessBytes / bytes));
      const due = [...inLog].filter(([p]) => (oldest.get(p) as number) < beforeMs);
      // After a burst, that span may hold the whole log. So each run gives at most its share of the excess and another
      // FRACTION.
      const runs = due.reduce((sum, [, actors]) => sum + actors.length, 0);
      const bytesEach = Math.min(CUT_BYTES, Math.ceil((excessBytes + this.logMaxBytes * FRACTION) / runs));
      let cut = 0;
      for (let at = 0; at < due.length; at += CUT_PARTITIONS) {
        const group = due.slice(at, at + CUT_PARTITIONS);
        for (const [p] of group) if (!this.#isChecked(p)) await this.#checkRows(p);
        cut += await this.#cutSome(group, beforeMs, STRETCH.noRoom, bytesEach);
      }
      if (cut === 0) return total;
      total += cut;
    }
  }

  async #checkRows(p: Partition): Promise<void> {
    await this.#repair.scrub(p.id);
    this.#checkedMs.set(p, this.#options.env.clock.monotonicMs());
  }

  #isChecked(p: Partition): boolean {
    const { env, replication } = this.#options;
    const checkedMs = this.#checkedMs.get(p) ?? Number.NEGATIVE_INFINITY;
    return env.clock.monotonicMs() - checkedMs < replication.historyMs * FRACTION;
  }

  /** For each partition, the runs that have records in the log. In an old cluster these are few of the runs that its
   *  vector names. */
  async #actorsInLog(): Promise<Map<Partition, ActorId[]>> {
    const { partitions, store } = this.#options;
    const actors = partitions.map((): ActorId[] => []);
    for (const { partition, actor } of await store.logActors()) actors[partition]?.push(actor);
    return new Map(partitions.map((p, at) => [p, actors[at]?.sort() ?? []]));
  }

  /** The time this fraction of the way from `atMs` to now. Records from the future mean that the clock was set back, so
   *  any may be cut. */
  #fractionAfter(atMs: number, fraction: number): number {
    const ageMs = this.#options.env.clock.wallMs() - atMs;
    return ageMs > 0 ? atMs + Math.ceil(ageMs * fraction) : Number.POSITIVE_INFINITY;
  }

  /** When the oldest record that may be cut was applied; Infinity if none may be cut. */
  async #oldestOf(p: Partition, actors: readonly ActorId[], stretch: number): Promise<number> {
    let oldestMs = Number.POSITIVE_INFINITY;
    if (p.damaged.size > 0) return oldestMs;
    for (const actor of actors) {
      const [first] = await this.#cuttable(p, actor, Number.POSITIVE_INFINITY, stretch, 1);
      if (first) oldestMs = Math.min(oldestMs, first.atMs);
    }
    return oldestMs;
  }

  async #cutSome(
    group: readonly (readonly [Partition, readonly ActorId[]])[],
    beforeMs: number,
    stretch: number,
    bytesEach: number = CUT_BYTES,
  ): Promise<number> {
    const cuts: Cut[] = [];
    for (const [p, actors] of group)
      for (const actor of actors) {
        // While a peer is down, usually even the first record must stay. So read only that record first.
        const [first] = await this.#cuttable(p, actor, beforeMs, stretch, 1);
        const obsolete = first ? await this.#cuttable(p, actor, beforeMs, stretch, CUT_RECORDS, bytesEach) : [];
        const last = obsolete.at(-1);
        if (last) cuts.push({ p, actor, seq: last.last, pos: last.pos, records: obsolete.length });
      }
    if (cuts.length === 0) return 0;
    // This may wait for the flush of the previous cut, so it must not hold the writer.
    const deletions = await this.#deletionsFromMs();
    return this.#options.pipeline.alone(() => this.#cut(cuts, deletions));
  }

  /** The records at the old end of an actor's log that may be cut. A record that must stay blocks all later records of
   *  its actor, but not those of other actors, as it would in a single shared log. */
  async #cuttable(
    p: Partition,
    actor: ActorId,
    beforeMs: number,
    stretch: number,
    limit: number,
    maxBytes: number = CUT_BYTES,
  ): Promise<readonly LogRecord[]> {
    const { store, owners, env } = this.#options;
    const nowMs = env.clock.wallMs();
    const acks = owners.others.map(({ id }) => p.acks.get(id) ?? new VersionVector());
    const stays = ({ atMs, body }: LogRecord): boolean => atMs >= beforeMs || !mayCut(p.state, decodeEntry(body), acks);
    const isHistory = ({ atMs, body }: LogRecord): boolean => {
      const keptMs = owners.rules.longestHistoryMs > 0 ? stretch * owners.rules.historyMsOf(bucketOfEntry(body), 0) : 0;
      return keptMs > 0 && atMs >= nowMs - keptMs;
    };
    const records = await store.readLogOf(p.id, actor, 1, limit, maxBytes);
    const end = records.findIndex((record) => stays(record) || isHistory(record));
    return end < 0 ? records : records.slice(0, end);
  }

  /** The history of a deleted key begins at its deletion record. So deletion records are kept for the longest history
   *  of any bucket, but no longer than the log. */
  async #deletionsFromMs(): Promise<number> {
    const { store, owners, env, replication } = this.#options;
    const { longestHistoryMs } = owners.rules;
    const nowMs = env.clock.wallMs();
    const usualMs = nowMs - replication.historyMs;
    if (longestHistoryMs <= replication.historyMs) return usualMs;
    const { oldestAtMs } = await store.logSize();
    return Math.min(usualMs, Math.max(nowMs - longestHistoryMs, oldestAtMs ?? usualMs));
  }

  async #cut(wanted: readonly Cut[], deletions: number): Promise<number> {
    // Cut only if the rows are undamaged, because a peer behind the floor will need them. The check didn't block
    // writers: damage since then has the same effect as damage right after the cut.
    const cuts = wanted.filter(({ p }) => p.damaged.size === 0);
    if (cuts.length === 0) return 0;
    const { pipeline } = this.#options;
    for (const { p, actor, seq } of cuts) if (p.state.floor.seq(actor) < seq) p.state.floor.rise(actor, seq);
    // The full save of the sums must not need what is cut here: a start may have to do without the changed leaves.
    const unsaved = new Set(cuts.filter(({ p, pos }) => p.sums.fullPos < pos).map(({ p }) => p));
    const isCut = await pipeline.cut({
      // Not up to the floor: the floor of an adopted snapshot may be above records that no other node has yet.
      cutLog: cuts.map(({ p, actor, seq }) => ({ partition: p.id, actor, seq })),
      floors: cuts.map(({ p, actor }) => ({ partition: p.id, actor, seq: p.state.floor.seq(actor) })),
      sums: pipeline.sumsToSave([...unsaved]),
      forgetBeforeMs: { deletions, journal: 0 },
    });
    return isCut ? cuts.reduce((sum, { records }) => sum + records, 0) : 0;
  }
}
