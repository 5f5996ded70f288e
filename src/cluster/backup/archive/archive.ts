import { ActorIndex } from "../../../../crdt/index.ts";
import { assert, InputError } from "../../../kernel/assert.ts";
import { compareText, toHex } from "../../../kernel/bytes.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Target, TargetFile } from "../../../runtime/env/backup-target.ts";
import { ArchiveEncryption, type ArchiveEnv, ENCRYPTION_BYTES, KEY_BYTES } from "./encryption.ts";
import {
  type BackupFile,
  decodeManifest,
  encodeManifest,
  isFullBackup,
  type Manifest,
  type StoredManifest,
} from "./manifest.ts";
import { TableReader, type WithTable } from "./runs.ts";

// A content-addressed backup repository. Files never change, so several nodes can write to it without a lock.

/** The largest file, before and after compression. Rows and entries are packed up to 8 MiB, but a single row or entry may be larger. */
export const FILE_BYTES_MAX: number = 64 * 2 ** 20;
/** A terabyte puts 16 chunks into each folder, so one short listing tells a backup whether a chunk exists. */
export const CHUNK_FOLDER_DIGITS = 4;
const MANIFEST = /^(\d{8}T\d{6}\.\d{3}Z)-([a-z0-9-]+)-([0-9a-f]{32})$/;

/** A shard's folder name includes its number, because a home that is created again has shards with the same names. */
const SHARD_FOLDER = /^([a-z0-9_-]+\.\d+)-(\d+)$/;
const EVERYWHERE = "everywhere";

export interface ShardName {
  /** Such as `eu.7`. */
  readonly name: string;
  readonly number: number;
}

/** A shard that has backups in a target. */
export interface ShardBackups extends ShardName {
  /** The names of its manifests, the oldest first. */
  readonly names: readonly string[];
}

/** A cluster that has backups somewhere. */
export interface ClusterBackups {
  readonly id: string;
  /** The folder in the target. Backups with another key, or without a key, are in another folder. */
  readonly folder: string;
  readonly name: string;
  /** When the newest backup was made. */
  readonly lastMs: number;
}

/** The backups of one replica of a cluster in a target: files named by their content, which never change, and a manifest for each backup. */
export class Archive {
  readonly target: Target;
  readonly #env: ArchiveEnv;
  readonly folder: string;
  readonly #key: Uint8Array | null;
  readonly #encryption: ArchiveEncryption | null;
  readonly #tables = new TableReader(new ActorIndex());
  #replica = EVERYWHERE;
  /** The prefix of the names of the chunk folders. */
  #objectsFolder: string;

  /** @param key 32 bytes, from `backup.key_file`; null: files are only compressed
   *  @param folder if given, an existing archive. Without its key, only the manifests of an encrypted archive can be read */
  constructor(env: ArchiveEnv, target: Target, clusterId: string, key: Uint8Array | null, folder?: string) {
    assert(key === null || key.length === KEY_BYTES, `the key of an archive has ${KEY_BYTES} bytes`);
    this.target = target;
    this.#env = env;
    this.#key = key;
    this.#encryption = key && new ArchiveEncryption(env, key);
    this.folder = folder ?? folderOf(clusterId, this.#encryption);
    this.#objectsFolder = this.folder;
  }

  /** Returns the clusters that have backups in a target, the one with the newest backup first. */
  static async clusters(env: Pick<ArchiveEnv, "archives">, target: Target): Promise<ClusterBackups[]> {
    const names = new Map<string, string[]>();
    for await (const { name } of target.list("")) {
      const [folder = "", kind, file = ""] = name.split("/");
      const manifest = file.replace(/\.json\.gz$/, "");
      if (kind === "manifest" && MANIFEST.test(manifest)) names.set(folder, [...(names.get(folder) ?? []), manifest]);
    }
    const clusters = await mapConcurrently([...names], async ([folder, all]) => {
      const newestFirst = all.sort(compareText).reverse();
      const [id, lastMs] = [decodeURIComponent(folder.replace(/\+.*/, "")), timeOfManifest(newestFirst[0] ?? "")];
      for (const name of newestFirst) {
        const bytes = await target.get(`${folder}/manifest/${name}.json.gz`);
        // Skip a damaged manifest here. Whoever reads that backup reports the damage.
        const manifest = bytes && (await readManifest(env, name, bytes).catch(() => null));
        if (manifest) return { id, folder, name: manifest.cluster.name, lastMs };
      }
      return { id, folder, name: id, lastMs };
    });
    return clusters.sort((a, b) => b.lastMs - a.lastMs);
  }

  /** Identifies the archive's key. Empty for an archive that isn't encrypted. */
  get keyName(): string {
    return this.#encryption?.name ?? "";
  }

  get hasKey(): boolean {
    return this.#encryption !== null;
  }

  /** `everywhere`, or the name of a shard. */
  get replica(): string {
    return this.#replica;
  }

  /** The archive of one shard. Shards are stored beside this archive's folder, so that listing the folder skips their files. */
  ofShard({ name, number }: ShardName): Archive {
    const archive = new Archive(this.#env, this.target, "", this.#key, `${this.folder}+shards/${name}-${number}`);
    archive.#replica = name;
    // Chunks get their own folder, so that listing the shards doesn't list all their chunks.
    archive.#objectsFolder = `${this.folder}+objects/${name}-${number}`;
    return archive;
  }

  /** The same cluster's archive in another target. */
  in(target: Target): Archive {
    return new Archive(this.#env, target, "", this.#key, this.folder);
  }

  /** Returns the shards of this cluster that have backups here, by their numbers. Their homes may have been removed. */
  async shards(): Promise<ShardBackups[]> {
    const namesByFolder = new Map<string, string[]>();
    for await (const { name } of this.target.list(`${this.folder}+shards`)) {
      const [, folder = "", kind, file = ""] = name.split("/");
      const manifest = file.replace(/\.json\.gz$/, "");
      if (kind !== "manifest" || !MANIFEST.test(manifest)) continue;
      if (!namesByFolder.get(folder)?.push(manifest)) namesByFolder.set(folder, [manifest]);
    }
    const shards = [...namesByFolder].flatMap(([folder, names]) => {
      const [, name, number] = SHARD_FOLDER.exec(folder) ?? [];
      return name === undefined ? [] : [{ name, number: Number(number), names: names.sort(compareText) }];
    });
    return shards.sort((a, b) => a.number - b.number);
  }

  /** Returns the names of all manifests, the oldest first. A name begins with the time: `timeOfManifest` reads it. */
  async names(): Promise<string[]> {
    const paths: string[] = [];
    for await (const { name } of this.target.list(`${this.folder}/manifest`)) paths.push(name);
    return this.namesAmong(paths);
  }

  /** Like `names`, from the paths of a listing. */
  namesAmong(paths: Iterable<string>): string[] {
    const prefix = `${this.folder}/manifest/`;
    const files = [...paths].flatMap((path) => (path.startsWith(prefix) ? [path.slice(prefix.length)] : []));
    return files
      .map((file) => file.replace(/\.json\.gz$/, ""))
      .filter((name) => MANIFEST.test(name))
      .sort(compareText);
  }

  /** Throws InputError: `backup-missing`, `backup-damaged`, or `unknown-backup-format`. */
  async manifest(name: string): Promise<StoredManifest> {
    const bytes = await this.target.get(this.pathOfManifest(name));
    if (bytes === null) throw new InputError("backup-missing", `the backup ${name} isn't in the archive any more`);
    const sum = MANIFEST.exec(name)?.[3];
    const isPlain = toHex(this.#env.sha256(bytes)).startsWith(sum ?? "?");
    const isSumValid = this.#encryption ? this.#encryption.sumOf(bytes) === sum : isPlain;
    const manifest = isSumValid || !this.#encryption ? await readManifest(this.#env, name, bytes) : null;
    // Without the key, the checksum in the name of an encrypted archive's manifest can't be verified.
    if (manifest?.replica === this.#replica && (isSumValid || manifest.isSealed)) return manifest;
    throw new InputError("backup-damaged", `${this.pathOfManifest(name)} is damaged`);
  }

  /** Returns the newest manifest; null if there is none. */
  async newest(): Promise<StoredManifest | null> {
    const name = (await this.names()).at(-1);
    return name === undefined ? null : this.manifest(name);
  }

  /** Returns all manifests, the oldest first, and reads no other file. Throws like `manifest`. */
  async bareManifests(): Promise<StoredManifest[]> {
    return mapConcurrently(await this.names(), (name) => this.manifest(name));
  }

  /** Returns all manifests, the oldest first, with their tables of runs. Throws like `manifest` and `get`.
   *  @param atMs the time that the caller restores. If there is a full backup up to that time, unreadable backups from
   *    before that backup are left out. Other damage always throws, so that nobody takes older data for the newest */
  async manifests(atMs: number = Number.NEGATIVE_INFINITY): Promise<WithTable<StoredManifest>[]> {
    const names = await this.names();
    const results = await mapConcurrently(names, (name) => this.manifest(name).catch(onlyDamage));
    const lastFull = results.findLast(
      (result): result is StoredManifest =>
        !(result instanceof InputError) && result.atMs <= atMs && isFullBackup(result),
    );
    const isNeeded = (name: string): boolean => lastFull === undefined || name >= lastFull.name;
    const manifests = results.flatMap((result, at) => {
      if (result instanceof InputError && isNeeded(names[at] ?? "")) throw result;
      return result instanceof InputError ? [] : [result];
    });
    return this.#tables.read(this, manifests, ({ name }) => isNeeded(name));
  }

  /** Throws like `get`. */
  withTables(manifests: readonly StoredManifest[]): Promise<WithTable<StoredManifest>[]> {
    return this.#tables.read(this, manifests);
  }

  /** Compresses, encrypts and stores a file. The same content gives the same file, so no file of an existing backup changes.
   *  @param kept files that the newest backup refers to. These aren't stored again */
  async put(
    kind: BackupFile["kind"],
    plain: Uint8Array,
    partitions?: readonly number[],
    kept: readonly BackupFile[] = [],
  ): Promise<BackupFile> {
    assert(plain.length <= FILE_BYTES_MAX, `a file of a backup has at most ${FILE_BYTES_MAX} bytes`);
    const packed = await this.#env.archives.compress(plain);
    const bytes = this.#encryptionOf(kind)?.encrypt(kind, packed) ?? packed;
    const file = { kind, name: toHex(this.#env.sha256(bytes)), sizeBytes: bytes.length };
    // Store the file even if it exists: an old file that no backup refers to could be removed at any time.
    if (!kept.some((keptFile) => keptFile.kind === kind && keptFile.name === file.name))
      await this.target.put(this.pathOf(file), bytes);
    return partitions ? { ...file, partitions } : file;
  }

  /** Returns the content of a file. Throws InputError `backup-file-missing`, `backup-file-damaged` or `wrong-backup-key`, with the path of
   *  the file. */
  async get(file: BackupFile): Promise<Uint8Array> {
    const path = this.pathOf(file);
    const bytes = await this.getStored(file);
    const encryption = this.#encryptionOf(file.kind);
    const opened = encryption ? encryption.open(file.kind, bytes) : isGzip(bytes) ? bytes : undefined;
    if (!opened)
      throw new InputError(
        "wrong-backup-key",
        `${path} is ${this.#encryption ? "not encrypted with the key of backup.key_file" : "encrypted: set backup.key_file"}`,
      );
    return decompress(this.#env, path, opened);
  }

  /** Returns a file as it is stored, which needs no key. Throws InputError `backup-file-missing` or `backup-file-damaged`. */
  async getStored(file: BackupFile): Promise<Uint8Array> {
    const path = this.pathOf(file);
    const bytes = await this.target.get(path);
    if (bytes === null) throw new InputError("backup-file-missing", `${path} is missing`);
    if (toHex(this.#env.sha256(bytes)) !== file.name)
      throw new InputError("backup-file-damaged", `${path} is damaged: its content doesn't match its name`);
    return bytes;
  }

  /** Lists of file names and tables of runs aren't encrypted, because `backup verify` must read them without the key. */
  #encryptionOf(kind: BackupFile["kind"]): ArchiveEncryption | null {
    return kind === "held" || kind === "runs" ? null : this.#encryption;
  }

  /** The name under which this archive stores the chunk with this SHA-256. */
  chunkName(hash: string): string {
    return this.#encryption?.chunkName(hash) ?? hash;
  }

  /** The size of the file in which `putChunk` stores these bytes. */
  sizeOfChunk(plain: Uint8Array): number {
    return plain.length + (this.#encryption ? ENCRYPTION_BYTES : 0);
  }

  /** Returns the size of the file. */
  async putChunk(name: string, plain: Uint8Array): Promise<number> {
    const bytes = this.#encryption?.encrypt("chunk", plain) ?? plain;
    await this.target.put(this.pathOfChunk(name), bytes);
    return bytes.length;
  }

  /** Stores a spare copy of a chunk that another node may be about to remove. Each copy has its own name, so a node that removes an
   *  old copy can't remove a new copy by accident. */
  async putSpare(name: string, plain: Uint8Array, nowMs: number): Promise<void> {
    await this.target.put(
      `${this.#objectsFolder}+spares/${name}-${nowMs}`,
      this.#encryption?.encrypt("chunk", plain) ?? plain,
    );
  }

  /** Returns the spare copies, each with the name of its chunk, and what interrupted writes left there. */
  async *spares(): AsyncGenerator<TargetFile & { readonly chunk: string | null }> {
    for await (const file of this.target.list(`${this.#objectsFolder}+spares`)) {
      const [match, chunk = null] = /\/(?:([0-9a-f]{64})-\d+|\.unfinished-[^/]*)$/.exec(file.name) ?? [];
      if (match) yield { ...file, chunk };
    }
  }

  async #spareOf(name: string): Promise<Uint8Array | null> {
    for await (const spare of this.spares()) {
      const bytes = spare.chunk === name ? await this.target.get(spare.name) : null;
      if (bytes) return bytes;
    }
    return null;
  }

  /** Throws InputError `backup-file-missing` or `backup-file-damaged`. */
  async getChunk(name: string): Promise<Uint8Array> {
    const path = this.pathOfChunk(name);
    // Read the path a second time: a node may have put the chunk back and removed its spare copy meanwhile.
    const bytes = (await this.target.get(path)) ?? (await this.#spareOf(name)) ?? (await this.target.get(path));
    if (bytes === null) throw new InputError("backup-file-missing", `${path} is missing`);
    const plain = this.#encryption ? this.#encryption.open("chunk", bytes) : bytes;
    if (plain && this.chunkName(toHex(this.#env.sha256(plain))) === name) return plain;
    throw new InputError("backup-file-damaged", `${path} is damaged: its content doesn't match its name`);
  }

  /** Returns the chunks in one of their folders, or in all, and what interrupted writes left there. */
  async *chunks(folder = ""): AsyncGenerator<TargetFile> {
    for await (const file of this.target.list(`${this.#objectsFolder}+chunks${folder && `/${folder}`}`))
      if (/\/(?:[0-9a-f]{64}|\.unfinished-[^/]*)$/.test(file.name)) yield file;
  }

  /** Chunks are stored beside this archive's folder, like shards. */
  pathOfChunk(name: string): string {
    return `${this.#objectsFolder}+chunks/${name.slice(0, CHUNK_FOLDER_DIGITS)}/${name}`;
  }

  /** Stores the manifest, which commits the backup and must therefore come last. Returns the manifest's name. */
  async putManifest(manifest: Manifest): Promise<string> {
    const bytes = await this.#env.archives.compress(encodeManifest(manifest, this.#encryption !== null));
    const sum = this.#encryption?.sumOf(bytes) ?? toHex(this.#env.sha256(bytes)).slice(0, 32);
    const name = `${new Date(manifest.atMs).toISOString().replace(/[-:]/g, "")}-${manifest.node}-${sum}`;
    await this.target.put(this.pathOfManifest(name), bytes);
    return name;
  }

  async removeManifest(name: string): Promise<void> {
    await this.target.remove(this.pathOfManifest(name));
  }

  /** Returns the files of all backups, including those that no manifest refers to, and the leftovers of interrupted writes. */
  async *files(): AsyncGenerator<TargetFile> {
    for await (const file of this.target.list(this.folder))
      if (/\/(?:(?:rows|log|control|runs|held|wanted)\/[0-9a-f]{64}|\.unfinished-[^/]*)$/.test(file.name)) yield file;
  }

  /** The path of a file in the target. */
  pathOf({ kind, name }: Pick<BackupFile, "kind" | "name">): string {
    return `${this.folder}/${kind}/${name}`;
  }

  pathOfManifest(manifest: string): string {
    return `${this.folder}/manifest/${manifest}.json.gz`;
  }
}

/** Returns an error that reports a lost or damaged manifest, and throws any other. */
function onlyDamage(error: unknown): InputError {
  if (error instanceof InputError && error.slug !== "unknown-backup-format") return error;
  throw error;
}

async function readManifest(
  env: Pick<ArchiveEnv, "archives">,
  name: string,
  bytes: Uint8Array,
): Promise<StoredManifest> {
  return decodeManifest(name, await decompress(env, `the manifest of the backup ${name}`, bytes));
}

async function decompress(
  { archives }: Pick<ArchiveEnv, "archives">,
  what: string,
  bytes: Uint8Array,
): Promise<Uint8Array> {
  try {
    return await archives.expand(bytes, FILE_BYTES_MAX);
  } catch {
    throw new InputError("backup-damaged", `${what} is damaged: it can't be decompressed`);
  }
}

function isGzip(bytes: Uint8Array): boolean {
  return bytes[0] === 0x1f && bytes[1] === 0x8b;
}

/** The time in the name of a manifest, in ms. */
export function timeOfManifest(name: string): number {
  const [, year, month, day, hour, minute, second] = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)([\d.]{6})Z/.exec(name) ?? [];
  return Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
}

/** A cluster's id may be any text. Each key has its own folder, so a new key starts a new archive, and somebody who can write to the target
 *  can't add unencrypted backups to an encrypted archive. */
function folderOf(clusterId: string, encryption: ArchiveEncryption | null): string {
  const id = encodeURIComponent(clusterId).replace(/^\.+/, (dots) => "%2E".repeat(dots.length));
  return encryption ? `${id}+${encryption.name}` : id;
}
