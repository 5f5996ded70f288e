import { bucketOfEntry, decodeEntry, mayCut, VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { LogRecord } from "../../storage/store.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { JournalRetention } from "./journal-retention.ts";

// Truncation of the replication log. A peer that is behind the truncation point catches up by a snapshot.

/** The fraction of the history, and of the limit in bytes, that is truncated at once. All rows of a partition are read before its log is
 *  truncated. With this fraction, that happens about eight times per history period, however often this runs. */
const FRACTION = 1 / 8;
/** How many records of one actor are read and cut at a time. More: longer pauses for writes; fewer: more commits. */
const CUT_RECORDS = 500;
const CUT_BYTES = 4 * 2 ** 20;

export interface LogRetentionOptions extends MerkleRepairOptions {
  readonly replication: Pick<Config["replication"], "historyMs" | "logMaxBytes" | "journalMaxBytes">;
  /** The acknowledgements of all other owners count. */
  readonly owners: ReplicaSet;
  readonly room: Pick<DiskSpaceMonitor, "logRoomBytes">;
}

/** Multiplies a bucket's own history period: when checking whether truncation is due, when truncating, and when the log is too large. */
const STRETCH = { due: 1 + FRACTION, cut: 1, noRoom: 0 } as const;

/** Truncates the old end of the log, as far as no owner needs it any more (I6), and the old end of the journal. */
export class LogRetention {
  readonly #options: LogRetentionOptions;
  readonly #repair: MerkleRepair;
  readonly journal: JournalRetention;
  /** The partitions whose rows were checked since the last regular run began. */
  readonly #checked = new Set<Partition>();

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
    this.#checked.clear();
    return (await this.#cutOld()) + (await this.keepLimit());
  }

  /** Cuts the log to its limit in bytes. Between two regular runs this may be needed many times a second, so the rows of a partition are
   *  checked only for the first of these cuts. */
  async keepLimit(): Promise<number> {
    const { bytes } = await this.#options.store.logSize();
    return bytes > this.logMaxBytes ? this.#shrink() : 0;
  }

  /** Cuts records older than the history period. Skips a partition until its oldest record exceeds that period by FRACTION of it. */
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
      await this.#repair.scrub(p.id);
      let cut: number;
      do {
        cut = await this.#cutSome(p, actors, beforeMs, STRETCH.cut);
        total += cut;
      } while (cut > 0);
    }
    return total;
  }

  /** Frees FRACTION of the log's limit. Cuts the oldest records first, so that all partitions keep the same span of time. */
  async #shrink(): Promise<number> {
    const { store } = this.#options;
    const checked = this.#checked;
    for (let total = 0; ; ) {
      if ((await store.logSize()).bytes <= this.logMaxBytes * (1 - FRACTION)) return total;
      const oldest = new Map<Partition, number>();
      const inLog = await this.#actorsInLog();
      for (const [p, actors] of inLog) oldest.set(p, await this.#oldestOf(p, actors, STRETCH.noRoom));
      const beforeMs = this.#fractionAfter(Math.min(...oldest.values()));
      let cut = 0;
      for (const [p, atMs] of oldest) {
        if (atMs >= beforeMs) continue;
        if (!checked.has(p)) await this.#repair.scrub(p.id);
        checked.add(p);
        cut += await this.#cutSome(p, inLog.get(p) ?? [], beforeMs, STRETCH.noRoom);
      }
      if (cut === 0) return total;
      total += cut;
    }
  }

  /** For each partition, the runs that have records in the log. In an old cluster these are few of the runs that its vector names. */
  async #actorsInLog(): Promise<Map<Partition, ActorId[]>> {
    const { partitions, store } = this.#options;
    const actors = partitions.map((): ActorId[] => []);
    for (const { partition, actor } of await store.logActors()) actors[partition]?.push(actor);
    return new Map(partitions.map((p, at) => [p, actors[at]?.sort() ?? []]));
  }

  /** The time FRACTION of the way from `atMs` to now. Records from the future mean that the clock was set back, so any may be cut. */
  #fractionAfter(atMs: number): number {
    const ageMs = this.#options.env.clock.wallMs() - atMs;
    return ageMs > 0 ? atMs + Math.ceil(ageMs * FRACTION) : Number.POSITIVE_INFINITY;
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

  async #cutSome(p: Partition, actors: readonly ActorId[], beforeMs: number, stretch: number): Promise<number> {
    const obsolete: LogRecord[] = [];
    for (const actor of actors) {
      // While a peer is down, usually even the first record must stay. So read only that record first.
      const [first] = await this.#cuttable(p, actor, beforeMs, stretch, 1);
      if (first) obsolete.push(...(await this.#cuttable(p, actor, beforeMs, stretch, CUT_RECORDS)));
    }
    return obsolete.length === 0 ? 0 : this.#options.pipeline.alone(() => this.#cut(p, obsolete));
  }

  /** The records at the old end of an actor's log that may be cut. A record that must stay blocks all later records of its actor, but not
   *  those of other actors, as it would in a single shared log. */
  async #cuttable(
    p: Partition,
    actor: ActorId,
    beforeMs: number,
    stretch: number,
    limit: number,
  ): Promise<readonly LogRecord[]> {
    const { store, owners, env } = this.#options;
    const nowMs = env.clock.wallMs();
    const acks = owners.others.map(({ id }) => p.acks.get(id) ?? new VersionVector());
    const stays = ({ atMs, body }: LogRecord): boolean => atMs >= beforeMs || !mayCut(p.state, decodeEntry(body), acks);
    const isHistory = ({ atMs, body }: LogRecord): boolean => {
      const keptMs = owners.rules.longestHistoryMs > 0 ? stretch * owners.rules.historyMsOf(bucketOfEntry(body), 0) : 0;
      return keptMs > 0 && atMs >= nowMs - keptMs;
    };
    const records = await store.readLogOf(p.id, actor, 1, limit, CUT_BYTES);
    const end = records.findIndex((record) => stays(record) || isHistory(record));
    return end < 0 ? records : records.slice(0, end);
  }

  /** The history of a deleted key begins at its deletion record. So deletion records are kept for the longest history of any bucket, but
   *  no longer than the log. */
  async #deletionsFromMs(): Promise<number> {
    const { store, owners, env, replication } = this.#options;
    const { longestHistoryMs } = owners.rules;
    const nowMs = env.clock.wallMs();
    const usualMs = nowMs - replication.historyMs;
    if (longestHistoryMs <= replication.historyMs) return usualMs;
    const { oldestAtMs } = await store.logSize();
    return Math.min(usualMs, Math.max(nowMs - longestHistoryMs, oldestAtMs ?? usualMs));
  }

  async #cut(p: Partition, obsolete: readonly LogRecord[]): Promise<number> {
    const deletions = await this.#deletionsFromMs();
    // Cut only if the rows are undamaged, because a peer behind the floor will need them. The check just before didn't block writers:
    // damage since then has the same effect as damage right after the cut.
    if (p.damaged.size > 0) return 0;
    const { pipeline } = this.#options;
    const { floor } = p.state;
    const upTo = new Map(obsolete.map(({ actor, last }) => [actor, last]));
    for (const [actor, last] of upTo) if (floor.seq(actor) < last) floor.rise(actor, last);
    const isCut = await pipeline.cut({
      // Not up to the floor: the floor of an adopted snapshot may be above records that no other node has yet.
      cutLog: [...upTo].map(([actor, seq]) => ({ partition: p.id, actor, seq })),
      floors: [...upTo.keys()].map((actor) => ({ partition: p.id, actor, seq: floor.seq(actor) })),
      // The saved sums must not need what is cut here.
      sums: pipeline.sumsToSave([p]),
      forgetBeforeMs: { deletions, journal: 0 },
    });
    return isCut ? obsolete.length : 0;
  }
}
