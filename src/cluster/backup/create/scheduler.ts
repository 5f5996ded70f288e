import { InputError } from "../../../kernel/assert.ts";
import { isLoopbackHost } from "../../../kernel/host-port.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Timer } from "../../../runtime/env/env.ts";
import { type Archive, timeOfManifest } from "../archive/archive.ts";
import { isFullBackup, missingObjectsOf, missingObjectsText, type StoredManifest } from "../archive/manifest.ts";
import { removeOld } from "../archive/retention.ts";
import {
  type BackupOutcome,
  type BackupRun,
  BackupRunner,
  type NewestBackup,
  type RunOptions,
  reasonOf,
} from "./runner.ts";
import { growthOfTurn, intervalOf, lateAfterMs, type SchedulePosition, turnOf } from "./schedule.ts";

// The backup scheduler: the driver of the pure rules in schedule.ts. It measures the log's growth, so that a backup can run before the
// entries that it needs are truncated.

/** The longest time between two checks for the newest backup, which health checks and metrics report. */
const CHECK_MS = 60_000;
/** The fraction of the interval after which a node retries a failed check or backup. */
const RETRY_FRACTION = 1 / 10;
const RETRY_MS_MIN = 100;
/** How soon a node that may not make backups yet, for example right after its start, checks again. */
const FIT_MS = 2_000;
/** How often a node reads the size of its log. The log is truncated up to every 30 seconds, and growth around a truncation is missed. */
const MEASURE_MS = 5_000;
/** How long `stop` waits for a running backup. A node may wait for three backups in turn, and only closing the store
 *  interrupts a snapshot. The files of an unfinished backup have no manifest, and are removed later. */
const STOP_MS = 500;

/** When old backups are removed, at most this much time counts as having passed since the previous backup. */
const AHEAD_MS = 14 * 86_400_000;

/** What a node knows of backups. */
export interface BackupsView {
  /** The target of scheduled backups; empty if there is none. */
  readonly to: string;
  /** The time between two scheduled backups. */
  readonly everyMs: number;
  /** The cluster's newest backup in that target; null if there is none, or if this node could not check yet. */
  readonly newest: NewestBackup | null;
  /** True if the newest backup, or that of a shard, is too old. */
  readonly isLate: boolean;
  /** True for a day after this node found that an archive is gone, unless the archive is back. Also true while this
   *  node knows that the newest backup builds on a lost file. `trouble` has the message. */
  readonly isLost?: boolean;
  /** True if the newest backup, or that of a shard, is missing the bytes of live objects. `trouble` has the message. */
  readonly isIncomplete?: boolean;
  /** Identifies this node's key; absent until the node has checked for backups. */
  readonly keyName?: string | undefined;
  /** True if some shard is backed up only with another key. `trouble` has the message. */
  readonly hasOtherKey?: boolean;
  /** Absent without homes. */
  readonly shards?: ShardsView;
  /** The newest backup that this node makes or made. */
  readonly run: BackupRun | null;
  /** Why the last attempt to check for backups, or to make a backup, failed; null if it succeeded. */
  readonly trouble: string | null;
  /** Failed attempts since the start. */
  readonly failures: number;
}

/** What the holders of all shards have reported about their backups. */
export interface ShardsView {
  readonly count: number;
  /** The shard whose newest backup is the oldest one. `atMs` is null if no backup of it is known. */
  readonly oldest: { readonly shard: string; readonly atMs: number | null };
  /** All shards, from the oldest backup to the newest. */
  readonly all: readonly { readonly shard: string; readonly atMs: number | null; readonly isLate: boolean }[];
}

interface InspectedBackup extends NewestBackup {
  readonly missingObjects: number;
}

/** The additional options for the scheduler of a shard. A node has many of these. */
export interface AsShard {
  /** Runs the job when the node has capacity for another backup. */
  readonly queue: <T>(job: () => Promise<T>) => Promise<T>;
  /** See `ScheduleSlot.isLast`. @param lastMs when the newest backup was made */
  readonly isLast: (lastMs: number) => boolean;
  /** Called with the newest backup and its key, whenever this node has found or made one. */
  readonly onNewest: (newest: InspectedBackup | null, keyName: string | undefined) => void;
}

export interface BackupSchedulerOptions extends RunOptions {
  readonly config: Config;
  /** True if this node may make backups on schedule. */
  readonly isFit: () => boolean;
  /** True while this node's clock is certainly wrong. */
  readonly isClockSuspect: () => boolean;
  readonly logBytes: () => Promise<number>;
  readonly logMaxBytes: () => number;
  /** All nodes that make backups, this one included. */
  readonly nodes: () => readonly string[];
  readonly asShard?: AsShard;
}

/** Makes backups of one replica on a schedule, and on request. */
export class BackupScheduler {
  readonly #options: BackupSchedulerOptions;
  readonly #env: RunOptions["env"];
  readonly #runs: BackupRunner;
  readonly #growth = new LogGrowth();
  /** Null during a turn. */
  #timer: Timer | null = null;
  #measuring: Timer | null = null;
  #isStopped = false;
  /** When this node first checked for backups in the current target. */
  #since: { readonly to: string; readonly atMs: number } | null = null;
  #newest: InspectedBackup | null = null;
  #hurriedMs: number | null = null;
  #lastError: string | null = null;
  #failures = 0;

  constructor(options: BackupSchedulerOptions) {
    this.#options = options;
    this.#env = options.env;
    this.#runs = new BackupRunner(options);
    this.#runs.onEnd = (run, ended, archive) => this.#onEnded(run, ended, archive);
  }

  start(): void {
    void this.#turn();
    void this.#measure();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#measuring?.cancel();
    this.#runs.stop();
    if (this.#runs.isRunning) await within(this.#env, STOP_MS, this.#runs.idle);
  }

  view(): BackupsView {
    const { to, everyMs } = this.#settings;
    const isKnown = to !== "" && this.#since?.to === to;
    const fromMs = (isKnown ? (this.#newest?.atMs ?? this.#since?.atMs) : null) ?? Number.POSITIVE_INFINITY;
    const loss = this.#runs.watch.lossIn(to);
    const damage = this.#runs.damageIn(to);
    const missing = isKnown ? (this.#newest?.missingObjects ?? 0) : 0;
    const error = damage && this.#lastError ? `${damage}; ${this.#lastError}` : (damage ?? this.#lastError);
    return {
      to,
      everyMs,
      isLost: loss !== null || damage !== null,
      isIncomplete: missing > 0,
      keyName: this.#runs.keyName,
      newest: isKnown ? this.#newest : null,
      isLate: this.#env.clock.wallMs() - fromMs > lateAfterMs(everyMs),
      run: this.#runs.last,
      trouble: error ?? loss ?? (missing > 0 ? missingObjectsText(missing) : null),
      failures: this.#failures,
    };
  }

  /** Begins a backup, or joins the running backup. Throws InputError if the backup can't go to that target.
   *  @param to the target that a request names; null: the target of scheduled backups */
  begin(to: string | null, isFull = false): BackupRun {
    const place = to ?? this.#settings.to;
    if (place === "")
      throw new InputError("no-backup-place", "say where the backup should go (`to`), or set backup.to on all nodes");
    if (place !== this.#settings.to) this.#checkRequestedTarget(place);
    return this.#runs.begin(place, { isFull });
  }

  /** Backs up everything that the replica has now to the target of scheduled backups. Resolves when the backup has ended. */
  makeOne(isFull = false): Promise<BackupRun> {
    return this.#queued(async () => {
      await this.#runs.idle;
      if (this.#isStopped) throw new InputError("stopping", "the node or the shard was stopped");
      const run = this.begin(null, isFull);
      await this.#runs.idle;
      return run;
    });
  }

  /** Makes the next backup due now. */
  runNow(): void {
    this.#hurriedMs = Math.floor(this.#env.clock.wallMs());
    if (this.#timer && !this.#isStopped) void this.#turn();
  }

  #queued<T>(job: () => Promise<T>): Promise<T> {
    return this.#options.asShard ? this.#options.asShard.queue(job) : job();
  }

  /** Checks a requested target, by its name alone. The node writes there with its own permissions, which may exceed the caller's.
   *  It only adds files, in a folder that is named after the cluster's id, and never changes or reveals other files. */
  #checkRequestedTarget(place: string): void {
    const { client, node } = this.#options.config;
    if (!this.#options.circumstances().requiresToken && !isLoopbackHost(client.bind.host))
      throw new InputError(
        "forbidden",
        "this node doesn't require tokens, so a request can't choose where it writes: set backup.to, or security.clients = tokens",
      );
    this.#env.archives.open(place, node.dataDir);
  }

  get #settings(): { readonly to: string; readonly everyMs: number } {
    const { settings, replication } = this.#options.config;
    return { to: settings["backup.to"], everyMs: intervalOf(settings["backup.every"], replication.historyMs) };
  }

  /** Begins a turn early if the log grows so fast that its size limit would truncate it before the next backup. */
  async #measure(): Promise<void> {
    const { logBytes, logMaxBytes } = this.#options;
    if (this.#settings.to !== "")
      try {
        const sizeBytes = await logBytes();
        this.#growth.note(this.#env.clock.wallMs(), sizeBytes, logMaxBytes());
      } catch (error) {
        // The store reports its own failures, and a stopping node may close the store during this read.
        if (this.#isStopped) return;
        this.#env.log.debug("backup.log-not-measured", { reason: reasonOf(error) });
      }
    if (this.#isStopped) return;
    // After a failure, the next attempt waits for its time.
    if (this.#timer && this.#lastError === null && !this.#runs.isRunning && this.#hasLogGrown) void this.#turn();
    this.#measuring = this.#env.timers.after(MEASURE_MS, () => void this.#measure());
  }

  get #hasLogGrown(): boolean {
    if (this.#newest === null || this.#settings.to === "") return false;
    const mostBytes = growthOfTurn(this.#queue, this.#options.logMaxBytes());
    return this.#growth.bytesSince(this.#newest.atMs) >= mostBytes;
  }

  get #queue(): SchedulePosition {
    const { config, nodes, shard, asShard } = this.#options;
    const isLast = this.#newest !== null && asShard?.isLast(this.#newest.atMs) === true;
    return { node: config.node.id, nodes: nodes(), skipped: shard?.number ?? 0, isLast };
  }

  /** How long until it is this node's turn, by the newest backup that it knows of. */
  get #leftMs(): number {
    if (this.#hasLogGrown || this.#runs.damageIn(this.#settings.to) !== null) return 0;
    const times = { lastMs: this.#newest?.atMs ?? null, sinceMs: this.#since?.atMs ?? 0, hurriedMs: this.#hurriedMs };
    return turnOf({ ...this.#queue, ...times, everyMs: this.#settings.everyMs }) - this.#env.clock.wallMs();
  }

  /** Checks the newest backup, and makes a backup if it is this node's turn. The settings may have changed since the last check. */
  async #turn(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = null;
    const { to, everyMs } = this.#settings;
    let waitMs = everyMs * RETRY_FRACTION;
    if (to !== "") waitMs = this.#idleMs(to) ?? (await this.#queued(() => this.#check(to))) ?? waitMs;
    if (this.#isStopped) return;
    this.#timer = this.#env.timers.after(Math.min(CHECK_MS, Math.max(RETRY_MS_MIN, waitMs)), () => void this.#turn());
  }

  /** A holder checks a shard's archive once, and then only at its turn, because each check is a request to S3. Null: check now. */
  #idleMs(to: string): number | null {
    if (!this.#options.asShard) return null;
    if (!this.#options.isFit()) return FIT_MS;
    const leftMs = this.#since?.to === to && this.#lastError === null ? this.#leftMs : 0;
    return leftMs > 0 ? leftMs : null;
  }

  async #check(to: string): Promise<number | null> {
    if (this.#isStopped) return null;
    if (this.#since?.to !== to) {
      this.#since = { to, atMs: this.#env.clock.wallMs() };
      this.#setNewest(null);
    }
    try {
      const archive = await this.#runs.open(to);
      const newest = await this.#runs.newestIn(archive, to);
      this.#setNewest(newest && (await this.#inspect(archive, newest)));
      // Another node may have repaired the archive.
      if (this.#runs.damageIn(to) !== null && !this.#runs.isRunning) await this.#runs.check(archive, to, newest);
      return await this.#act(to);
    } catch (error) {
      this.#onFailed(to, reasonOf(error));
      return null;
    }
  }

  /** Any node may have made the newest backup, so only its manifest says whether it is complete. Each manifest is read once. */
  async #inspect(archive: Archive, newest: NewestBackup): Promise<InspectedBackup> {
    if (newest.name === this.#newest?.name) return this.#newest;
    // The holder that has backed up a shard reports the count, which saves the others a request. Only a restart forgets it.
    if (this.#options.asShard && this.#newest !== null) return { ...newest, missingObjects: 0 };
    const missingObjects = await archive.manifest(newest.name).then(missingObjectsOf, (error: unknown) => {
      // A damaged manifest must not prevent the next backup, which starts a new chain.
      if (!(error instanceof InputError)) throw error;
      return 0;
    });
    return { ...newest, missingObjects };
  }

  #setNewest(newest: InspectedBackup | null): void {
    this.#newest = newest;
    this.#options.asShard?.onNewest(newest, this.#runs.keyName);
  }

  /** Makes a backup if it is this node's turn. Otherwise returns how long to wait. */
  async #act(to: string): Promise<number | null> {
    const [leftMs, hurriedMs] = [this.#leftMs, this.#hurriedMs];
    if (leftMs > 0) {
      this.#lastError = null;
      return leftMs;
    }
    if (!this.#options.isFit()) return FIT_MS;
    if (this.#runs.isRunning || this.#isStopped) return null;
    const run = this.#runs.begin(to, { newest: this.#options.asShard && this.#newest });
    await this.#runs.idle;
    if (this.#hurriedMs !== hurriedMs) return 0;
    if (run.ended?.made) this.#hurriedMs = null;
    return null;
  }

  async #onEnded({ to, progress, damage }: BackupRun, ended: BackupOutcome, archive: Archive | null): Promise<void> {
    if (ended.made === null) return this.#onFailed(to, ended.reason);
    const { name, atMs, files } = ended.made;
    this.#lastError = null;
    if (ended.loss !== null) this.#failures += 1;
    const { storedBytes } = progress;
    this.#env.log.info("backup.made", { to, name, files: files.length, storedBytes, ...(damage && { damage }) });
    if (to !== this.#settings.to || !archive) return;
    this.#setNewest({ name, atMs, missingObjects: missingObjectsOf(ended.made) });
    if (isFullBackup(ended.made)) await this.#removeOld(archive, ended.made);
  }

  /** Removes backups older than `backup.keep`, but only in the target of scheduled backups. Other targets belong to their requesters. */
  async #removeOld(archive: Archive, { atMs, before }: StoredManifest): Promise<void> {
    if (before === null || this.#options.isClockSuspect()) return;
    // A clock that was set far ahead must not make all backups old at once.
    const nowMs = Math.min(atMs, timeOfManifest(before) + AHEAD_MS);
    try {
      const { backups, files, sizeBytes } = await removeOld(
        archive,
        this.#options.config.settings["backup.keep"],
        nowMs,
      );
      if (files > 0) this.#env.log.info("backup.removed-old", { backups, files, sizeBytes });
    } catch (error) {
      this.#env.log.warn("backup.not-removed", { reason: reasonOf(error) });
    }
  }

  #onFailed(to: string, reason: string): void {
    if (this.#isStopped) return;
    if (to === this.#settings.to) this.#lastError = reason;
    this.#failures += 1;
    this.#env.log.warn("backup.failed", { to, reason });
  }
}

/** The log's size limit is divided into this many steps. More: more samples in memory; fewer: backups begin earlier
 *  than necessary. */
const STEPS = 64;

/** Tracks how many bytes were appended to this node's log since a time. The size doesn't show that, because a full log is truncated as
 *  fast as it grows. If the log is truncated between two readings, the growth between them is missed. */
export class LogGrowth {
  #sizeBytes = 0;
  #totalBytes = 0;
  /** Samples of the total, the oldest first. The log that the node had at its start counts as new. */
  #samples = [{ atMs: Number.NEGATIVE_INFINITY, totalBytes: 0 }];

  note(atMs: number, sizeBytes: number, maxBytes: number): void {
    const totalBytes = this.#totalBytes + Math.max(0, sizeBytes - this.#sizeBytes);
    [this.#sizeBytes, this.#totalBytes] = [sizeBytes, totalBytes];
    // After the clock was set back, old growth would seem to be later than each new backup.
    for (const sample of this.#samples) sample.atMs = Math.min(sample.atMs, atMs);
    if (totalBytes - (this.#samples.at(-1)?.totalBytes ?? 0) < maxBytes / STEPS) return;
    this.#samples = [...this.#samples.slice(-STEPS), { atMs, totalBytes }];
  }

  /** Returns the growth, or slightly more. If the growth exceeds the log's size limit, it returns at least that limit. */
  bytesSince(atMs: number): number {
    const start = this.#samples.findLast((sample) => sample.atMs <= atMs) ?? this.#samples[0];
    return this.#totalBytes - (start?.totalBytes ?? 0);
  }
}
