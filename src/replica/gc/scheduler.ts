import { PeriodicTask } from "../../runtime/async/periodic-task.ts";
import type { Env } from "../../runtime/env/env.ts";
import { Mutex } from "../../storage/mutex.ts";
import { StoreFailedError } from "../../storage/store.ts";
import type { ExpiryHorizonOptions } from "../expiry/expiry-horizon.ts";
import type { DiskSpaceMonitor } from "../limits/disk-space.ts";
import type { Peers } from "../peers/peers.ts";
import type { RowReader } from "../read/reader.ts";
import type { Partition } from "../rows/partitions.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { Unavailable } from "../types/unavailable.ts";
import type { Published } from "../write/pipeline.ts";
import { Checkpoint, type CheckpointOptions } from "./checkpoint.ts";
import { CounterFolder, type CounterFolderOptions } from "./counter-folder.ts";
import { purgeShredded } from "./crypto-shredding.ts";
import type { ExpiryReaper } from "./expiry-reaper.ts";
import type { LogRetention } from "./log-retention.ts";
import { ReceiptGc, type ReceiptGcOptions } from "./receipt-gc.ts";
import { StrandedEntries } from "./stranded-entries.ts";
import { TombstoneGc, type TombstoneGcOptions } from "./tombstone-gc.ts";

// The scheduler of a replica's background maintenance: garbage collection, repair and checkpoints.

const SAVE_INTERVAL_MS = 30_000;
/** The delay of the first pass after a start, if it has to repair or to pack. Most links to peers are up by then. */
const FIRST_RUN_MS = 1_000;
/** A cached row that nobody uses is evicted after one to two of these intervals. */
const EVICT_INTERVAL_MS = 30_000;

export interface GcSchedulerOptions
  extends ReceiptGcOptions,
    Pick<CheckpointOptions, "saved">,
    Pick<TombstoneGcOptions, "earliestNowMs">,
    Pick<CounterFolderOptions, "folds" | "ignoredCounts"> {
  readonly env: Env;
  readonly partitions: readonly Partition[];
  readonly reader: RowReader;
  readonly retention: LogRetention;
  readonly room: Pick<DiskSpaceMonitor, "logRoomBytes">;
  readonly replication: ExpiryHorizonOptions["replication"];
  readonly expiryReaper: ExpiryReaper;
  readonly owners: ReplicaSet;
  readonly peers: Pick<Peers, "nearestFirst" | "isRelayed">;
}

/** Runs periodic maintenance: it truncates the log, repairs damage, and saves what the next start would otherwise have
 *  to recompute. */
export class GcScheduler {
  readonly #options: GcSchedulerOptions;
  readonly #receiptGc: ReceiptGc;
  readonly #stranded: StrandedEntries;
  readonly #tombstoneGc: TombstoneGc;
  readonly #folder: CounterFolder;
  readonly #checkpoint: Checkpoint;
  readonly #task: PeriodicTask;
  /** Bytes appended to the log since it was last truncated because of low disk space. */
  #grownBytes = 0;
  /** Serializes regular passes and truncations for disk space, because both would cut the same records. */
  readonly #mutex = new Mutex();
  #isFreeingSpace = false;
  #sinceEvictionMs = 0;

  constructor(options: GcSchedulerOptions) {
    this.#options = options;
    this.#receiptGc = new ReceiptGc(options);
    this.#stranded = new StrandedEntries(options);
    this.#folder = new CounterFolder(options);
    this.#tombstoneGc = new TombstoneGc({ ...options, onStable: (...found) => this.#folder.fold(...found) });
    this.#checkpoint = new Checkpoint(options);
    this.#task = new PeriodicTask(options.env, () =>
      this.#runExclusive(() => this.#maintain()).then(() => this.#everyMs()),
    );
  }

  start(): void {
    const { partitions, pipeline } = this.#options;
    const isUrgent = partitions.some((p) => p.damaged.size > 0 || pipeline.packer.isDue(p));
    this.#task.within(isUrgent ? FIRST_RUN_MS : this.#everyMs());
    this.#options.expiryReaper.start();
    this.#tombstoneGc.start();
    this.#folder.start();
  }

  stop(): void {
    this.#options.expiryReaper.stop();
    this.#tombstoneGc.stop();
    this.#folder.stop();
    this.#task.stop();
  }

  /** When disk space is low, the log can't wait for the next regular pass: an import fills such a disk within
   *  seconds. */
  committed({ log, rows }: Published): void {
    this.#tombstoneGc.committed({ rows });
    const { room, retention } = this.#options;
    if (room.logRoomBytes === Number.POSITIVE_INFINITY) return;
    for (const { body } of log) this.#grownBytes += body.length;
    if (this.#isFreeingSpace || this.#grownBytes < room.logRoomBytes / 2) return;
    this.#isFreeingSpace = true;
    this.#grownBytes = 0;
    void this.#runExclusive(() => retention.keepLimit()).finally(() => {
      this.#isFreeingSpace = false;
    });
  }

  #everyMs(): number {
    return Math.min(SAVE_INTERVAL_MS, Math.max(250, this.#options.replication.historyMs / 4));
  }

  async #maintain(): Promise<void> {
    const { partitions, pipeline, retention } = this.#options;
    this.#evictUnusedRows();
    for (const p of partitions) if (pipeline.packer.isDue(p)) await pipeline.pack(p);
    await retention.run();
    await this.#receiptGc.run();
    await purgeShredded(this.#options);
    await this.#stranded.run();
    for (const p of partitions) if (p.damaged.size > 0) await this.#heal(p);
    if (partitions.some(({ sums }) => sums.changedSinceSave > 0)) await this.#checkpoint.saveInSteps();
  }

  /** Passes are more frequent if the history is short, which must not shorten the time for which rows are cached. */
  #evictUnusedRows(): void {
    const { env, pipeline } = this.#options;
    // A simulated node has no heap whose memory it could return.
    if (env.memory === undefined) return;
    this.#sinceEvictionMs += this.#everyMs();
    if (this.#sinceEvictionMs < EVICT_INTERVAL_MS) return;
    this.#sinceEvictionMs = 0;
    pipeline.rows.cache.evictUnused();
  }

  async #heal(p: Partition): Promise<void> {
    const { reader, peers } = this.#options;
    await reader.heal(p.id, [...p.damaged.keys()]);
    const hasFailed = p.damaged.size > 0 && peers.nearestFirst().every(({ isUp }) => isUp);
    p.failedHeals = hasFailed ? p.failedHeals + 1 : 0;
  }

  async #runExclusive(work: () => Promise<unknown>): Promise<void> {
    try {
      await this.#mutex.run(work);
    } catch (error) {
      // A stopping node closes its store during this work, and a storage failure is reported where it happened.
      if (!this.#task.isStopped && !(error instanceof Unavailable || error instanceof StoreFailedError)) throw error;
    }
  }

  /** Must be called inside `pipeline.alone`. */
  save(): Promise<void> {
    return this.#checkpoint.save();
  }
}
