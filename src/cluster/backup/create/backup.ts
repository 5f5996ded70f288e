import { encodeDifference, type Layout, packTable, VersionVector } from "../../../../crdt/index.ts";
import { EVERYWHERE_NAME } from "../../../core/metadata/homes.ts";
import { present } from "../../../kernel/assert.ts";
import { toBase64 } from "../../../kernel/bytes.ts";
import type { ActorId } from "../../../kernel/ids.ts";
import { sizesOf } from "../../../kernel/memory-sizes.ts";
import { Unavailable } from "../../../replica/api.ts";
import { writtenMsOf } from "../../../replica/encryption/envelope.ts";
import { stepWeight, whileHolding } from "../../../replica/rows/row-steps.ts";
import type { RawData, RawRows, RawSnapshot } from "../../../replica/snapshot/raw-data.ts";
import { nextTurn, sleep } from "../../../runtime/async/sleep.ts";
import { pollUntil } from "../../../runtime/async/timeout.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { sumOfBodies } from "../../../storage/byte-limit.ts";
import type { Archive } from "../archive/archive.ts";
import { type Control, encodeControl } from "../archive/contents.ts";
import type { BackedUpPartition, BackedUpRuns, BackupFile, Manifest, StoredManifest } from "../archive/manifest.ts";
import { FORMAT } from "../archive/manifest.ts";
import { isFullDue } from "../archive/retention.ts";
import { rowsTag, vectorIn, type WithTable } from "../archive/runs.ts";
import { FileWriter, putRuns } from "./file-writer.ts";
import { type ObjectParts, ObjectWriter } from "./objects.ts";

// Takes one full or incremental backup of a running replica. An adaptive throttle watches the lag of the event loop, so that clients take
// priority over backups.

/** How many bytes are read at a time. More: clients wait longer; less: more reads. */
const READ_BYTES = 2 ** 20;
const READ_ENTRIES = 512;
/** How many attempts a backup gets if the log is truncated while it is being read. */
const TRIES = 3;
/** How long a backup waits for a replica that is catching up. */
const CATCH_UP_MS = 4_000;

/** How far a backup has come. */
export interface BackupProgress {
  readonly startedMs: number;
  rows: number;
  entries: number;
  /** How many of the partitions are stored in the archive. */
  partitionsDone: number;
  readonly partitions: number;
  /** Bytes of the files of this backup, as they are stored. */
  storedBytes: number;
}

/** The fields of a manifest that describe the cluster rather than the data. */
export type BackupMetadata = Pick<
  Manifest,
  "cluster" | "node" | "featureLevel" | "requiresToken" | "regions" | "bucketKeys"
>;

/** The configuration, and what a manifest says about it. */
export interface NamedControl extends Control, Pick<Manifest, "configuration" | "homes"> {
  /** Changes when a bucket gets another home. */
  readonly mapVersion?: number | undefined;
}

export interface BackupOptions {
  readonly data: RawData;
  readonly layout: Layout;
  readonly archive: Archive;
  readonly env: Pick<Env, "clock" | "timers" | "log" | "memory" | "account">;
  /** The newest backup, which this backup continues; null if there is none. */
  readonly before: WithTable<StoredManifest> | null;
  /** Why this backup must be a full one: `before` builds on a damaged file, or on a chunk whose bytes have changed, or a
   *  client has requested it. In the last two cases all chunks are stored again, because their sizes prove nothing. */
  readonly mustBeFull?: "damage" | "changed-chunk" | "request" | undefined;
  /** True if the replica is ready, and has no part of an atomic batch. */
  readonly isWhole: () => boolean;
  readonly circumstances: () => BackupMetadata;
  /** Probes the other owners, and reports how much of their writes this node has. */
  readonly owners: () => Promise<Manifest["owners"]>;
  readonly control: (isEncrypted: boolean) => NamedControl;
  readonly objects?: ObjectParts;
  readonly progress: BackupProgress;
  /** True once the node stops. */
  readonly isOver: () => boolean;
}

/** One partition's part in a backup. */
interface Part {
  readonly id: number;
  rowsAt: VersionVector | null;
  /** Where the log entries of this backup begin. */
  from: VersionVector;
}

/** The log was truncated, and no longer has the entries that the backup needs. */
class LogTruncated extends Error {}

/** Makes a backup. It stores the rows of partitions that the log can't continue, then the log of all partitions up to one commit of this
 *  node, so that no atomic batch is split, and then the chunks of objects. Resolves when the manifest is stored, which commits the
 *  backup. */
export async function makeBackup(options: BackupOptions): Promise<StoredManifest> {
  for (let triesLeft = TRIES - 1; ; triesLeft--)
    try {
      // What was read, and its encoding for a file.
      return await whileHolding(options.env.account, "background", 2 * READ_BYTES, () => new Backup(options).make());
    } catch (error) {
      if (!(error instanceof LogTruncated)) throw error;
      if (triesLeft === 0)
        throw new Unavailable(
          "log-too-short",
          "this node's log is truncated faster than a backup reads it: raise replication.history or replication.log_max_bytes",
        );
    }
}

class Backup {
  readonly #options: BackupOptions;
  readonly #throttle: BackupThrottle;
  readonly #files: FileWriter;
  readonly #objects: ObjectWriter | undefined;
  /** The stored bytes of chunks and runs. */
  #otherBytes = 0;

  constructor(options: BackupOptions) {
    this.#options = options;
    this.#throttle = new BackupThrottle(options.env);
    this.#files = new FileWriter(options.archive, options.layout, sizesOf(options.env).backupFileBytes);
    this.#objects = options.objects && new ObjectWriter(options.objects, options.archive, options.before);
    Object.assign(options.progress, { rows: 0, entries: 0, partitionsDone: 0, storedBytes: 0 });
  }

  async make(): Promise<StoredManifest> {
    const { archive, env, before, progress, mustBeFull } = this.#options;
    // Comes first, so that a node without a configuration fails before it reads its data.
    let committed = this.#options.control(archive.hasKey);
    let control = await this.#putControl(committed);
    const parts = await this.#begin(await this.#wholeMoment());
    for (const part of parts) if (part.rowsAt) part.from = commonOf(part.from, part.rowsAt);
    // Probe right before the moment that is backed up: a network partition may begin or end while files are stored.
    const owners = await this.#options.owners();
    const now = await this.#wholeMoment();
    const atMs = Math.floor(env.clock.wallMs());
    // Storing the rows may take long, and a restore must know where buckets lived at the time of the backup.
    const later = this.#options.control(archive.hasKey);
    if (later.mapVersion !== committed.mapVersion) [committed, control] = [later, await this.#putControl(later)];
    for (const part of parts) {
      await this.#addLog(part, present(now[part.id], "all partitions are there"));
      progress.partitionsDone += 1;
    }
    const files = [...(await this.#files.end()), control];
    const isFull = parts.every(({ rowsAt }) => rowsAt !== null);
    const { runs, bases } = await this.#tableFor(now, isFull);
    const partitions = parts.map((part) =>
      describePartition(part, present(now[part.id], "all partitions are there"), bases[part.id]),
    );
    const objects = await this.#objects?.end({
      reuse: mustBeFull === undefined ? "listed" : mustBeFull === "damage" ? "same-size" : "none",
      isFull,
      isBehind: partitions.some(({ digest }) => digest === null),
      isReconfigured: before?.configuration?.version !== committed.configuration?.version,
      nowMs: atMs,
      isStopped: this.#options.isOver,
      step: (body, storedBytes) => {
        this.#otherBytes += storedBytes;
        return this.#step([{ body }]);
      },
    });
    if (objects?.missingObjects) env.log.warn("backup.lacks-objects", { objects: objects.missingObjects });
    const manifest: Manifest = {
      ...this.#options.circumstances(),
      owners,
      format: FORMAT,
      replica: archive.replica,
      atMs,
      before: before?.name ?? null,
      configuration: committed.configuration,
      homes: committed.homes,
      layout: this.#options.layout,
      partitions,
      files,
      runs,
      ...objects,
    };
    await this.#step([]);
    // Read the manifest back: a backup only counts if it can be read.
    return archive.manifest(await archive.putManifest(manifest));
  }

  /** A restore takes a backup for the whole data, so a replica with only part of it makes none (I17). */
  async #wholeMoment(): Promise<readonly RawSnapshot[]> {
    const { data, env, isWhole } = this.#options;
    const moment = (await pollUntil(env, isWhole, CATCH_UP_MS)) ? await data.moment() : null;
    if (moment && isWhole()) return moment;
    throw new Unavailable(
      "catching-up",
      "this node is still catching up with its peers: use another node, or retry later",
    );
  }

  /** Shards reuse the previous backup's configuration file, to save uploads. A full backup stores it again, in case it was lost. */
  #putControl({ state, salt, bucketKeys }: Control): Promise<BackupFile> {
    const { archive, before, env, mustBeFull } = this.#options;
    const isKept = archive.replica !== EVERYWHERE_NAME && !mustBeFull && !isFullDue(before, env.clock.wallMs());
    return archive.put("control", encodeControl({ state, salt, bucketKeys }), undefined, isKept ? before?.files : []);
  }

  /** The table of runs from which this backup's vectors are differences. A full backup needs no file of an earlier one. */
  async #tableFor(
    now: readonly RawSnapshot[],
    isFull: boolean,
  ): Promise<{ readonly runs: BackedUpRuns; readonly bases: readonly VersionVector[] }> {
    const { archive, before, data } = this.#options;
    if (before?.runs && !isFull) return { runs: { ...before.runs, sizeBytes: 0 }, bases: before.table.vectors };
    const bases = now.map(({ vector }) => vector);
    const runs = await putRuns(archive, packTable(data.actors, bases), sizesOf(this.#options.env).backupFileBytes);
    this.#otherBytes += runs.sizeBytes;
    return { runs, bases };
  }

  /** Decides where each partition's log continues, and stores the rows of the partitions that must start over. */
  async #begin(now: readonly RawSnapshot[]): Promise<Part[]> {
    const { before, env, mustBeFull } = this.#options;
    const parts = now.map(
      (_, id): Part => ({ id, rowsAt: null, from: before ? vectorIn(before, id, "to") : new VersionVector() }),
    );
    const momentOf = ({ id }: Part): RawSnapshot => present(now[id], "all partitions are there");
    const restarted = parts.filter((part) => !before || !isInLog(momentOf(part), part.from));
    await this.#addRows(parts, restarted);
    for (const part of restarted) {
      const rowsAt = present(part.rowsAt, "its rows were read just now");
      part.from = before ? whereLogBegins(part.from, rowsAt, momentOf(part)) : rowsAt;
    }
    if (!mustBeFull && !isFullDue(before, env.clock.wallMs())) return parts;
    try {
      await this.#addRows(
        parts,
        parts.filter(({ rowsAt }) => rowsAt === null),
      );
    } catch (error) {
      // These partitions can continue from their log. Without new rows, the only cost is that the oldest files can't be removed yet.
      if (!(error instanceof Unavailable) || mustBeFull || this.#options.isOver()) throw error;
      env.log.warn("backup.not-full", { reason: error.message });
    }
    return parts;
  }

  async #addRows(parts: readonly Part[], wanted: readonly Part[]): Promise<void> {
    for (let left = wanted.map(({ id }) => id); left.length > 0;) {
      const snapshot = await this.#options.data.snapshot(left);
      try {
        await this.#readSnapshot(snapshot);
      } finally {
        await snapshot.close();
      }
      for (const [id, vector] of snapshot.vectors) present(parts[id], "it was asked for").rowsAt = vector;
      left = left.filter((id) => !snapshot.vectors.has(id));
    }
  }

  async #readSnapshot(snapshot: RawRows): Promise<void> {
    const vectors = new Map([...snapshot.vectors].map(([id, vector]) => [id, rowsTag(FORMAT, vector)]));
    const vectorOf = (id: number): Uint8Array => present(vectors.get(id), "a copy has rows of its partitions only");
    const empty = new Set(vectors.keys());
    for (;;) {
      const rows = await snapshot.next(this.#readBytes);
      if (rows.length === 0) break;
      for (const id of await this.#files.addRows(rows, vectorOf)) empty.delete(id);
      this.#objects?.addRows(rows);
      this.#options.progress.rows += rows.length;
      await this.#step(rows);
    }
    for (const id of empty) this.#files.sectionOf(id, vectorOf);
  }

  async #addLog({ id, from }: Part, now: RawSnapshot): Promise<void> {
    if (!isInLog(now, from)) throw new LogTruncated();
    for (const missing of now.vector.missingFrom(from)) await this.#addLogOf(id, missing);
  }

  async #addLogOf(partition: number, { actor, from, to }: { actor: ActorId; from: number; to: number }): Promise<void> {
    for (let have = from; have < to;) {
      const records = await this.#options.data.readLogOf(partition, actor, have + 1, READ_ENTRIES, this.#readBytes);
      if (records.length === 0) throw new LogTruncated();
      for (const { first, last, body } of records) {
        if (first > have + 1) throw new LogTruncated();
        if (first > to) break;
        await this.#files.addEntry({ partition, atMs: writtenMsOf(body), body });
        this.#objects?.addEntry(body);
        this.#options.progress.entries += 1;
        have = last;
      }
      await this.#step(records);
    }
  }

  get #readBytes(): number {
    return stepWeight(this.#options.env.account, "background", READ_BYTES);
  }

  /** Yields to clients, and aborts the backup if the node is stopping. */
  async #step(read: readonly { readonly body: Uint8Array }[]): Promise<void> {
    this.#options.progress.storedBytes = this.#files.files.reduce(
      (sum, { sizeBytes }) => sum + sizeBytes,
      this.#otherBytes,
    );
    await this.#throttle.after(sumOfBodies(read));
    if (this.#options.isOver()) throw new Unavailable("stopping", "this node is shutting down");
  }
}

/** True if the log still has all of a partition's changes since a vector. */
function isInLog({ vector, floor }: RawSnapshot, from: VersionVector): boolean {
  return vector.missingFrom(from).every((missing) => missing.from >= floor.seq(missing.actor));
}

/** Where this backup's log begins if the log was truncated since the last backup. The log may still have some nodes' changes from before
 *  the rows. Including those changes makes more moments between the two backups restorable. */
function whereLogBegins(from: VersionVector, rowsAt: VersionVector, { floor }: RawSnapshot): VersionVector {
  const cut = rowsAt.missingFrom(from).filter((missing) => missing.from < floor.seq(missing.actor));
  return from.with(new Map(cut.map(({ actor, to }) => [actor, to])));
}

/** Restores begin with the newest rows. Those rows may be missing changes that only an earlier backup's rows have, because this node could
 *  not reach their author. So the log must continue from what the new rows have, and a later backup then stores these changes again. */
function commonOf(from: VersionVector, rowsAt: VersionVector): VersionVector {
  return from.with(new Map(from.missingFrom(rowsAt).map(({ actor }) => [actor, rowsAt.seq(actor)])));
}

/** Returns a partition's entry in the manifest. This node may be missing entries that the previous backup has. Then the archive has more
 *  than this node, and the digest of the combined data is unknown. */
function describePartition(
  { rowsAt, from }: Part,
  { vector, digest, records }: RawSnapshot,
  base: VersionVector = new VersionVector(),
): BackedUpPartition {
  const textOf = (of: VersionVector): string => toBase64(encodeDifference(of, base));
  const to = from.copy();
  to.join(vector);
  const isSame = vector.reaches(from);
  return {
    rowsAt: rowsAt && textOf(rowsAt),
    from: textOf(from),
    to: textOf(to),
    digest: isSame ? digest : null,
    records: isSame ? records : null,
  };
}

/** How many bytes a backup reads between two pauses. */
const STEP_BYTES = 2 ** 19;
/** The length of a pause, in turns of the event loop. */
const REST_TURNS = 4;
const REST_MS_MAX = 250;
/** A turn that is shorter than this means that the node is idle. */
const IDLE_MS = 1;

/** Slows a backup down while the node serves clients. The longer a turn of the event loop takes, the busier the node is. */
export class BackupThrottle {
  readonly #env: Pick<Env, "clock" | "timers">;
  #bytes = 0;

  constructor(env: Pick<Env, "clock" | "timers">) {
    this.#env = env;
  }

  /** To be awaited after each read. */
  async after(bytes: number): Promise<void> {
    this.#bytes += bytes;
    if (this.#bytes < STEP_BYTES) return;
    this.#bytes = 0;
    const { clock, timers } = this.#env;
    const fromMs = clock.monotonicMs();
    await nextTurn(timers);
    const turnMs = clock.monotonicMs() - fromMs;
    if (turnMs < IDLE_MS) return;
    await sleep(timers, Math.min(REST_TURNS * turnMs, REST_MS_MAX));
  }
}
