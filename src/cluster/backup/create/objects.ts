import { decodeEntry, decodeRow } from "../../../../crdt/index.ts";
import { InputError } from "../../../kernel/assert.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { Chunks } from "../../../replica/chunks/chunks.ts";
import { ChunkMissing } from "../../../replica/chunks/fetch.ts";
import type { BucketKeys } from "../../../replica/encryption/bucket-keys.ts";
import { isAuxRow } from "../../../replica/rows/aux-rows.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import { type Body, bodiesIn, chunksOf } from "../../../storage/blobs/manifest.ts";
import type { StoredRow } from "../../../storage/store.ts";
import { type Archive, CHUNK_FOLDER_DIGITS } from "../archive/archive.ts";
import { CHUNK_YOUNG_MS, eachLine, putLines } from "../archive/chunk-files.ts";
import { type Manifest, missingObjectsOf } from "../archive/manifest.ts";

// Backs up the chunks of objects, which are stored outside the rows and the log.

export interface ObjectParts {
  readonly chunks: Pick<Chunks, "checkAll" | "chunkStore" | "fetcher">;
  readonly bucketKeys: Pick<BucketKeys, "openEntry" | "openRow">;
  /** Scans the replica, and yields the bodies of each record that a restore would keep. Rejects with Unavailable. */
  readonly liveBodies: (isStopped: () => boolean) => AsyncIterable<readonly Body[]>;
}

/** Which chunks in the archive a backup doesn't store again: those that a listing shows, those whose size also matches
 *  the node's chunk, or none. */
export type ChunkReuse = "listed" | "same-size" | "none";

export interface ChunkPass {
  readonly reuse: ChunkReuse;
  /** The backup has the rows of all partitions, so it needs only the chunks that it names itself. */
  readonly isFull: boolean;
  /** The archive has records that this node has not received yet. */
  readonly isBehind: boolean;
  /** Buckets may have moved here since the previous backup. */
  readonly isReconfigured: boolean;
  readonly nowMs: number;
  readonly isStopped: () => boolean;
  /** Awaited after each chunk that was read. */
  readonly step: (chunk: Uint8Array, storedBytes: number) => Promise<void>;
}

const LISTED = " listed";

const lineOf = ({ pieces, isListed }: Body): string => pieces + (isListed ? LISTED : "");

/** Collects the objects that one backup's rows and log refer to, and then stores the chunks that the archive is missing. */
export class ObjectWriter {
  readonly #parts: ObjectParts;
  readonly #archive: Archive;
  readonly #before: Manifest | null;
  /** Kept as lines of a `wanted` list, which leave out the keys of encrypted objects. */
  readonly #bodies = new Set<string>();

  constructor(parts: ObjectParts, archive: Archive, before: Manifest | null) {
    this.#parts = parts;
    this.#archive = archive;
    this.#before = before;
  }

  // Every record is decoded: a node that has lost all its chunks looks like one that never had objects.
  addRows(rows: readonly StoredRow[]): void {
    for (const row of rows) if (!isAuxRow(row)) this.#add(bodiesIn(decodeRow(this.#parts.bucketKeys.openRow(row))));
  }

  addEntry(body: Uint8Array): void {
    this.#add(bodiesIn({ cells: decodeEntry(this.#parts.bucketKeys.openEntry(body)).adds }));
  }

  #add(bodies: readonly Body[]): void {
    for (const body of bodies) this.#bodies.add(lineOf(body));
  }

  /** Returns the manifest's fields about chunks. The backup is stored even if no node has some chunk, so that one lost object
   *  doesn't leave all other data without backups. Later backups retry the chunk. */
  async end(pass: ChunkPass): Promise<Pick<Manifest, "chunks" | "missingObjects">> {
    const [archive, before] = [this.#archive, this.#before?.chunks?.files ?? []];
    const all = new Set([...(await this.#inherited(pass)), ...this.#bodies]);
    const named = await mapConcurrently([...all], async (line) => ({ line, hashes: await this.#hashesOf(line) }));
    const byName = new Map(named.flatMap(({ hashes }) => hashes ?? []).map((hash) => [archive.chunkName(hash), hash]));
    const lost = new Set<string>();
    let sizeBytes = 0;
    const { sizes, unlisted } = await this.#findStored(byName, pass);
    const isReusable = (name: string): boolean => sizes.has(name) && !unlisted.has(name);
    const toRead = [...byName].filter(([name]) => pass.reuse !== "listed" || !isReusable(name));
    await mapConcurrently(toRead, async ([name, hash]): Promise<void> => {
      const bytes = await this.#read(hash).catch(unlessMissing);
      if (!bytes) return void [lost.add(hash), byName.delete(name)];
      if (pass.reuse !== "none" && isReusable(name) && sizes.get(name) === archive.sizeOfChunk(bytes))
        return await pass.step(bytes, 0);
      // Another node may have found this chunk old and unlisted, and remove it after it is stored again.
      if (unlisted.has(name)) await archive.putSpare(name, bytes, pass.nowMs);
      const storedBytes = await archive.putChunk(name, bytes);
      sizes.set(name, storedBytes);
      sizeBytes += storedBytes;
      await pass.step(bytes, storedBytes);
    });
    const wanted = named
      .filter(({ hashes }) => hashes?.some((hash) => lost.has(hash)) ?? true)
      .flatMap(({ line }) => (pass.isFull && !this.#bodies.has(line) ? [] : [line]));
    const files = [
      ...before.filter(({ kind }) => kind === "held" && !pass.isFull),
      ...(await putLines(archive, "held", byName.keys(), (name) => sizes.get(name) ?? 0)),
      ...(await putLines(archive, "wanted", wanted)),
    ];
    const missingObjects = await this.#countLive(new Set(wanted), pass);
    // The health check `objects` then names one of them.
    if (missingObjects > 0) this.#parts.chunks.checkAll();
    return { chunks: files.length === 0 ? undefined : { files, sizeBytes, lacking: wanted.length }, missingObjects };
  }

  /** The bodies that earlier backups have left out. If their list is damaged, or if an earlier release made the previous backup, any
   *  live body may be among them. */
  async #inherited({ isFull, isStopped }: ChunkPass): Promise<string[]> {
    const lines: string[] = [];
    let isComplete = this.#before?.missingObjects !== undefined;
    await eachLine(this.#archive, "wanted", this.#before?.chunks?.files ?? [], (line) => lines.push(line)).catch(
      (error: unknown) => {
        unlessDamaged(error);
        isComplete = false;
      },
    );
    if (!isComplete && !isFull) for await (const bodies of this.#parts.liveBodies(isStopped)) this.#add(bodies);
    return lines;
  }

  /** Counts the records that still refer to a wanted body. */
  async #countLive(wanted: ReadonlySet<string>, { isBehind, isReconfigured, isStopped }: ChunkPass): Promise<number> {
    if (wanted.size === 0) return 0;
    const before = this.#before ? missingObjectsOf(this.#before) : 0;
    // Bodies of deleted objects stay wanted until the next full backup. They must not cause a scan in each incremental backup.
    if (before === 0 && !isReconfigured && ![...wanted].some((line) => this.#bodies.has(line))) return 0;
    let count = 0;
    try {
      for await (const bodies of this.#parts.liveBodies(isStopped))
        if (bodies.some((body) => wanted.has(lineOf(body)))) count++;
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      return wanted.size;
    }
    return isBehind ? Math.max(count, before) : count;
  }

  /** Null if neither a node nor the archive has the body's list of chunks. */
  #hashesOf(line: string): Promise<string[] | null> {
    const body = { size: 0, pieces: line.replace(LISTED, ""), isListed: line.endsWith(LISTED) };
    return chunksOf(body, (hash) => this.#read(hash)).catch(unlessMissing);
  }

  /** Reads a chunk from a node, or else from the archive. Rejects with ChunkMissing if neither has it intact. */
  #read(hash: string): Promise<Uint8Array> {
    const { chunkStore, fetcher } = this.#parts.chunks;
    return chunkStore
      .pinning((pins) => fetcher.read(pins, hash))
      .catch((missing: unknown) => {
        unlessMissing(missing);
        return this.#archive.getChunk(this.#archive.chunkName(hash)).catch((error: unknown) => {
          throw error instanceof InputError ? missing : error;
        });
      });
  }

  /** Returns the sizes of those chunks that are in the archive. `unlisted` has the old ones that the previous backup
   *  doesn't list. These can't be reused, because another node may remove them. */
  async #findStored(
    names: ReadonlyMap<string, string>,
    { isFull, nowMs }: ChunkPass,
  ): Promise<{ readonly sizes: Map<string, number>; readonly unlisted: ReadonlySet<string> }> {
    const [sizes, unlisted] = [new Map<string, number>(), new Set<string>()];
    if (names.size === 0) return { sizes, unlisted };
    const folders = isFull
      ? [""]
      : [...Map.groupBy([...names.keys()], (name) => name.slice(0, CHUNK_FOLDER_DIGITS)).keys()];
    await mapConcurrently(folders, async (folder) => {
      for await (const { name: path, sizeBytes, changedMs } of this.#archive.chunks(folder)) {
        const name = path.slice(path.lastIndexOf("/") + 1);
        if (!names.has(name)) continue;
        sizes.set(name, sizeBytes);
        if (changedMs <= nowMs - CHUNK_YOUNG_MS) unlisted.add(name);
      }
    });
    const lists = unlisted.size > 0 ? (this.#before?.chunks?.files ?? []) : [];
    await eachLine(this.#archive, "held", lists, (name) => unlisted.delete(name)).catch(unlessDamaged);
    return { sizes, unlisted };
  }
}

function unlessMissing(error: unknown): null {
  if (error instanceof ChunkMissing) return null;
  throw error;
}

/** A damaged list must not stop all further backups. `backup verify` reports it. */
function unlessDamaged(error: unknown): void {
  if (!(error instanceof InputError)) throw error;
}
