import type { Layout } from "../../../../crdt/index.ts";
import { InputError, InternalError } from "../../../kernel/assert.ts";
import type { RawData } from "../../../replica/snapshot/raw-data.ts";
import type { Config } from "../../../runtime/config/types.ts";
import type { Archives } from "../../../runtime/env/backup-target.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { Archive, type ShardName, timeOfManifest } from "../archive/archive.ts";
import { parseBackupKey } from "../archive/encryption.ts";
import { missingObjectsOf, missingObjectsText, type StoredManifest } from "../archive/manifest.ts";
import { TableReader, vectorIn } from "../archive/runs.ts";
import { ArchiveWatch, type LocalState } from "./archive-watch.ts";
import { type BackupOptions, type BackupProgress, makeBackup } from "./backup.ts";
import { ChainCheck } from "./chain-check.ts";
import type { ObjectParts } from "./objects.ts";
import { lastOf } from "./schedule.ts";

// Runs backups and keeps their progress and outcome; scheduler.ts decides when.

const KEY_FILE_BYTES_MAX = 1_024;

/** A backup that this node makes or made. */
export interface BackupRun {
  readonly id: string;
  readonly to: string;
  /** True if a client has requested a full backup. */
  readonly isFull: boolean;
  /** The damage that was found in the earlier backups. Because of it, this backup is a full one. */
  damage?: string;
  readonly progress: BackupProgress;
  /** Null while it runs. */
  ended: BackupOutcome | null;
  /** Identifies the encryption key, once the archive is open. */
  keyName?: string;
  /** Absent unless a client requested this backup in a cluster with homes. */
  readonly shards?: ShardsRun;
}

/** The backups of all shards that one request has started at their holders. */
export interface ShardsRun {
  readonly count: number;
  readonly isFull: boolean;
  readonly made: ShardMade[];
  readonly failed: { readonly shard: string; readonly reason: string }[];
  /** Null until each shard is among `made` or `failed`. */
  endedMs: number | null;
}

export interface ShardMade {
  readonly shard: string;
  readonly node: string;
  readonly to: string;
  readonly storedBytes: number;
  /** Holders whose latest changes may be missing from the backup, because they can't be reached. */
  readonly without: readonly string[];
  /** Identifies the encryption key. */
  readonly keyName?: string | undefined;
  /** See `BackupOutcome`. */
  readonly loss?: string | undefined;
  /** Only 0.2.0 reads this: without it, its request for a full backup counts as failed. */
  readonly isFull?: boolean | undefined;
  /** See `BackupRun`. */
  readonly damage?: string | undefined;
}

/** `loss` says which data the archive is known to be missing. A backup with a loss is stored, and counts as failed. */
export type BackupOutcome =
  | { readonly atMs: number; readonly made: StoredManifest; readonly loss: string | null }
  | { readonly atMs: number; readonly made: null; readonly reason: string };

export interface NewestBackup {
  readonly name: string;
  readonly atMs: number;
}

export interface RunRequest {
  readonly isFull?: boolean;
  /** Given if the caller has just looked up the newest backup in the target. */
  readonly newest?: NewestBackup | null | undefined;
}

export interface RunOptions extends Pick<BackupOptions, "isWhole" | "circumstances" | "owners" | "control"> {
  readonly config: Pick<Config, "settings" | "cluster">;
  readonly env: Env & { readonly archives: Archives };
  /** Absent for the data that every node holds. */
  readonly shard?: ShardName;
  readonly layout: Layout;
  readonly data: RawData;
  readonly objects?: ObjectParts;
  readonly localState: LocalState;
}

/** Makes backups of one replica of this node, one at a time. */
export class BackupRunner {
  readonly #options: RunOptions;
  readonly watch: ArchiveWatch;
  /** Keeps the table of the current chain, so that a node reads it only once. */
  readonly #tables: TableReader;
  readonly #chain = new ChainCheck();
  /** What the last check found in the target of scheduled backups. Null again once a full backup was stored there. */
  #damage: { readonly to: string; readonly text: string } | null = null;
  #isStopped = false;
  /** The most recent backup. */
  last: BackupRun | null = null;
  /** Resolves when no backup runs. */
  idle: Promise<void> = Promise.resolve();
  /** Called when a backup has ended, unless this node stops. */
  onEnd: (run: BackupRun, ended: BackupOutcome, archive: Archive | null) => Promise<void> = async () => {};
  /** Identifies the key of the archive that was opened last. */
  keyName: string | undefined;

  constructor(options: RunOptions) {
    this.#options = options;
    this.#tables = new TableReader(options.data.actors);
    this.watch = new ArchiveWatch(options.env, options.localState);
  }

  get isRunning(): boolean {
    return this.last !== null && this.last.ended === null;
  }

  /** Ends a running backup at its next step. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Begins a backup, or joins the running backup. Throws InputError if the running backup goes to another target, or
   *  isn't the requested full backup. */
  begin(to: string, { isFull = false, newest }: RunRequest = {}): BackupRun {
    const { last } = this;
    if (last?.ended === null && last.to === to && (last.isFull || !isFull)) return last;
    if (last?.ended === null)
      throw new InputError("backup-running", `a backup to ${last.to} is running: retry when it has finished`);
    const startedMs = Math.floor(this.#options.env.clock.wallMs());
    const partitions = 2 ** this.#options.layout.partitionBits;
    const progress = { startedMs, rows: 0, entries: 0, partitionsDone: 0, partitions, storedBytes: 0 };
    const run: BackupRun = { id: `backup-${startedMs.toString(36)}`, to, isFull, progress, ended: null };
    this.last = run;
    this.idle = this.#make(run, newest);
    return run;
  }

  async #make(run: BackupRun, newest: NewestBackup | null | undefined): Promise<void> {
    const { env } = this.#options;
    let archive: Archive | null = null;
    let outcome: BackupOutcome;
    try {
      archive = await this.open(run.to);
      run.keyName = archive.keyName;
      const previous = newest === undefined ? await this.newestIn(archive, run.to) : newest;
      const damage = await this.check(archive, run.to, previous);
      if (damage !== null) run.damage = damage;
      const damageKind = this.#chain.hasChangedChunk ? "changed-chunk" : "damage";
      const before = await this.#readPrevious(archive, previous);
      const made = await makeBackup({
        ...this.#options,
        archive,
        before,
        mustBeFull: run.isFull ? "request" : damage === null ? undefined : damageKind,
        progress: run.progress,
        isOver: () => this.#isStopped,
      });
      if (made.before === null) await this.#recordListing(archive, run.to, made.atMs);
      const unrepaired = previous && damage ? await this.#whyUnrepaired(archive, made, previous, before) : null;
      if (unrepaired === null && this.#damage?.to === run.to) this.#damage = null;
      const missing = missingObjectsOf(made);
      const loss = missing > 0 ? missingObjectsText(missing) : (unrepaired ?? this.watch.lossIn(run.to));
      outcome = { atMs: env.clock.wallMs(), made, loss };
    } catch (error) {
      // A shard's store may have been closed while the backup was reading it.
      const reason = this.#isStopped ? "the node or the shard was stopped" : reasonOf(error);
      outcome = { atMs: env.clock.wallMs(), made: null, reason };
    }
    run.ended = outcome;
    if (!this.#isStopped) await this.onEnd(run, outcome, archive);
  }

  /** Checks the files that the next backup would build on. Returns the damage; null if there is none. */
  async check(archive: Archive, to: string, newest: NewestBackup | null): Promise<string | null> {
    const { env, config } = this.#options;
    const text = newest && (await this.#chain.damageIn(archive, newest.name));
    if (text !== null) env.log.warn("backup.chain-broken", { to, reason: text });
    if (to === config.settings["backup.to"]) this.#damage = text === null ? null : { to, text };
    return text;
  }

  /** Returns a warning for the operator if the newest backup in that target is known to be broken; null otherwise. */
  damageIn(to: string): string | null {
    if (this.#damage?.to !== to) return null;
    return `the newest backup in ${to} can't be restored until a full backup succeeds: ${this.#damage.text}`;
  }

  /** Why a restore would still read the damaged backups after this full backup; null if it wouldn't. */
  async #whyUnrepaired(
    archive: Archive,
    made: StoredManifest,
    previous: NewestBackup,
    before: BackupOptions["before"],
  ): Promise<string | null> {
    if (made.name < previous.name)
      return "the damaged backup has a later time than this node's clock: compare the clocks, and run `starling backup now` again";
    const [now] = await this.#tables.read(archive, [made]);
    if (!before || !now) return null;
    if (made.partitions.every((_, id) => vectorIn(now, id, "to").reaches(vectorIn(before, id, "to")))) return null;
    return "the damaged backups have changes that this node has not received: run `starling backup now` again when it reaches all nodes";
  }

  async open(to: string): Promise<Archive> {
    const { env, config, shard } = this.#options;
    const file = config.settings["backup.key_file"];
    const key = file === "" ? null : parseBackupKey(await env.disk.readText(file, KEY_FILE_BYTES_MAX));
    const archive = new Archive(env, env.archives.open(to), config.cluster.id, key);
    this.keyName = archive.keyName;
    return shard ? archive.ofShard(shard) : archive;
  }

  /** The newest backup that any node made; null if there is none. */
  async newestIn(archive: Archive, to: string): Promise<NewestBackup | null> {
    const { env, config } = this.#options;
    const names = await archive.names();
    await this.#recordListing(archive, to, names[0] === undefined ? null : timeOfManifest(names[0]));
    const lastMs = lastOf(names.map(timeOfManifest), env.clock.wallMs(), config.settings["backup.every"]);
    const name = names.findLast((candidate) => timeOfManifest(candidate) === lastMs);
    return name === undefined || lastMs === null ? null : { name, atMs: lastMs };
  }

  /** Only the target of scheduled backups is watched. A target that a request names is the caller's responsibility. */
  async #recordListing(archive: Archive, to: string, oldestMs: number | null): Promise<void> {
    if (to === this.#options.config.settings["backup.to"] && !this.#isStopped)
      await this.watch.saw(to, archive.folder, oldestMs);
  }

  /** The backup that the next backup continues. If its manifest or its table of runs can't be read, the next backup starts a new chain. */
  async #readPrevious(archive: Archive, newest: NewestBackup | null): Promise<BackupOptions["before"]> {
    if (newest === null) return null;
    try {
      const manifest = await archive.manifest(newest.name);
      if (manifest.layout.partitionBits !== this.#options.layout.partitionBits) return null;
      const [previous = null] = await this.#tables.read(archive, [manifest]);
      return previous;
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      this.#options.env.log.warn("backup.begins-anew", { after: newest.name, reason: error.message });
      return null;
    }
  }
}

/** Returns the error's message. Rethrows an InternalError, because an impossible state must stop the node. */
export function reasonOf(error: unknown): string {
  if (!(error instanceof Error) || error instanceof InternalError) throw error;
  return error.message;
}
