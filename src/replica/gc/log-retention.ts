import { bucketOfEntry, decodeEntry, mayCut, VersionVector } from "../../../crdt/index.ts";
import type { ActorId } from "../../core/kernel/ids.ts";
import type { Config } from "../../runtime/config/types.ts";
import type { LogRecord } from "../../storage/store.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { JournalRetention } from "./journal-retention.ts";

// Truncation of the replication log. A peer that is behind the cut catches up by a snapshot.

/** The part of the history, and of the limit in bytes, that is cut at once. All rows of a partition are read before its log is cut. With
 *  this part there are some eight readings in a history, however often this runs. */
const PART = 1 / 8;
/** How many records of one actor are read and cut at a time. More: longer pauses for writes; fewer: more commits. */
const CUT_RECORDS = 500;
const CUT_BYTES = 4 * 2 ** 20;

export interface LogRetentionOptions extends MerkleRepairOptions {
  readonly replication: Pick<Config["replication"], "historyMs" | "logMaxBytes" | "journalMaxBytes">;
  /** The acknowledgements of all other owners count. */
  readonly owners: ReplicaSet;
  readonly room: Pick<DiskSpaceMonitor, "logRoomBytes">;
}

/** How many times its own history the entry of a bucket stays: to find out whether a cut is due, for a cut, and when the log is too large. */
const STRETCH = { due: 1 + PART, cut: 1, noRoom: 0 } as const;

/** Cuts the log from its old end, as far as nobody needs it any more (I6), and the journal from its own old end. */
export class LogRetention {
  readonly #o: LogRetentionOptions;
  readonly #repair: MerkleRepair;
  readonly journal: JournalRetention;
  /** The partitions whose rows were checked since the last regular run began. */
  readonly #checked = new Set<Partition>();

  constructor(options: LogRetentionOptions, repair: MerkleRepair) {
    this.#o = options;
    this.journal = new JournalRetention(options);
    this.#repair = repair;
  }

  /** The limit of the log: the setting, or less while the disk has little room. */
  get logMaxBytes(): number {
    return Math.min(this.#o.replication.logMaxBytes, this.#o.room.logRoomBytes);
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
    const { bytes } = await this.#o.store.logSize();
    return bytes > this.logMaxBytes ? this.#shrink() : 0;
  }

  /** Cuts what is older than the history. It leaves a partition alone until its oldest record is older than that by PART of the history. */
  async #cutOld(): Promise<number> {
    const { partitions, store, env, replication } = this.#o;
    const { historyMs } = replication;
    const beforeMs = env.clock.wallMs() - historyMs;
    const dueMs = beforeMs - historyMs * PART;
    const { oldestAtMs } = await store.logSize();
    if (oldestAtMs === null || oldestAtMs >= dueMs) return 0;
    let total = 0;
    for (const p of partitions) {
      if ((await this.#oldestOf(p, STRETCH.due)) >= dueMs) continue;
      await this.#repair.scrub(p.id);
      let cut: number;
      do {
        cut = await this.#cutSome(p, beforeMs, STRETCH.cut);
        total += cut;
      } while (cut > 0);
    }
    return total;
  }

  /** Makes room for PART of the log's limit. Goes forward in time, so that all partitions keep equally much. */
  async #shrink(): Promise<number> {
    const { partitions, store } = this.#o;
    const checked = this.#checked;
    for (let total = 0; ; ) {
      if ((await store.logSize()).bytes <= this.logMaxBytes * (1 - PART)) return total;
      const oldest = new Map<Partition, number>();
      for (const p of partitions) oldest.set(p, await this.#oldestOf(p, STRETCH.noRoom));
      const beforeMs = this.#partAfter(Math.min(...oldest.values()));
      let cut = 0;
      for (const [p, atMs] of oldest) {
        if (atMs >= beforeMs) continue;
        if (!checked.has(p)) await this.#repair.scrub(p.id);
        checked.add(p);
        cut += await this.#cutSome(p, beforeMs, STRETCH.noRoom);
      }
      if (cut === 0) return total;
      total += cut;
    }
  }

  /** The time that lies PART of the way from `atMs` to now. Records from the future are those of a clock that was set back: any may go. */
  #partAfter(atMs: number): number {
    const ageMs = this.#o.env.clock.wallMs() - atMs;
    return ageMs > 0 ? atMs + Math.ceil(ageMs * PART) : Number.POSITIVE_INFINITY;
  }

  /** When the oldest record was applied that may be cut; Infinity if none may. */
  async #oldestOf(p: Partition, stretch: number): Promise<number> {
    let oldestMs = Number.POSITIVE_INFINITY;
    if (p.damaged.size > 0) return oldestMs;
    for (const [actor] of p.state.vector.entries()) {
      const [first] = await this.#cuttable(p, actor, Number.POSITIVE_INFINITY, stretch, 1);
      if (first) oldestMs = Math.min(oldestMs, first.atMs);
    }
    return oldestMs;
  }

  async #cutSome(p: Partition, beforeMs: number, stretch: number): Promise<number> {
    const gone: LogRecord[] = [];
    for (const [actor] of p.state.vector.entries()) {
      // Most often the first one stays already, for as long as a peer is away: ask for it alone.
      const [first] = await this.#cuttable(p, actor, beforeMs, stretch, 1);
      if (first) gone.push(...(await this.#cuttable(p, actor, beforeMs, stretch, CUT_RECORDS)));
    }
    return gone.length === 0 ? 0 : this.#o.pipeline.alone(() => this.#cut(p, gone));
  }

  /** The records at the old end of an actor's log that may be cut. A record that must stay keeps all later ones of its actor, but none
   *  of other actors, as it would in one log for all. */
  async #cuttable(
    p: Partition,
    actor: ActorId,
    beforeMs: number,
    stretch: number,
    limit: number,
  ): Promise<readonly LogRecord[]> {
    const { store, owners, env } = this.#o;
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

  /** The history of a deleted key begins at the note of its deletion. So these notes stay for the longest history of a bucket, but no
   *  longer than the log does. */
  async #deletionsFromMs(): Promise<number> {
    const { store, owners, env, replication } = this.#o;
    const { longestHistoryMs } = owners.rules;
    const nowMs = env.clock.wallMs();
    const usualMs = nowMs - replication.historyMs;
    if (longestHistoryMs <= replication.historyMs) return usualMs;
    const { oldestAtMs } = await store.logSize();
    return Math.min(usualMs, Math.max(nowMs - longestHistoryMs, oldestAtMs ?? usualMs));
  }

  async #cut(p: Partition, gone: readonly LogRecord[]): Promise<number> {
    const deletions = await this.#deletionsFromMs();
    // Only beside sound rows: whoever is behind the floor will need them. They were checked just before,
    // while writers went on: damage that came since leaves what the same damage after the cut would leave.
    if (p.damaged.size > 0) return 0;
    const { pipeline } = this.#o;
    const { floor } = p.state;
    const upTo = new Map(gone.map(({ actor, last }) => [actor, last]));
    for (const [actor, last] of upTo) if (floor.seq(actor) < last) floor.rise(actor, last);
    const isCut = await pipeline.cut({
      // Not up to the floor: that of an adopted copy may lie above records that nobody else has yet.
      cutLog: [...upTo].map(([actor, seq]) => ({ partition: p.id, actor, seq })),
      floors: [...upTo.keys()].map((actor) => ({ partition: p.id, actor, seq: floor.seq(actor) })),
      // The saved sums must not need what is cut here.
      sums: pipeline.sumsToSave([p]),
      forgetBeforeMs: { deletions, journal: 0 },
    });
    return isCut ? gone.length : 0;
  }
}
