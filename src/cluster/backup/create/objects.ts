import { decodeEntry, decodeRow } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { groupBy } from "../../../core/kernel/group-by.ts";
import type { Chunks } from "../../../replica/chunks/chunks.ts";
import { ChunkMissing } from "../../../replica/chunks/fetch.ts";
import type { BucketKeys } from "../../../replica/encryption/bucket-keys.ts";
import { isAuxRow } from "../../../replica/rows/aux-rows.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import { type Body, bodiesIn } from "../../../storage/blobs/manifest.ts";
import type { StoredRow } from "../../../storage/store.ts";
import { type Archive, CHUNK_FOLDER_DIGITS } from "../archive/archive.ts";
import { CHUNK_YOUNG_MS, eachLine, putLines } from "../archive/chunk-files.ts";
import type { BackedUpChunks } from "../archive/manifest.ts";

// Backs up the chunks of objects, which lie outside the rows and the log.

export interface ObjectParts {
  readonly chunks: Pick<Chunks, "figures" | "chunkStore" | "fetcher">;
  readonly bucketKeys: Pick<BucketKeys, "openEntry" | "openRow">;
}

export interface ChunkRun {
  /** The backup has the rows of all partitions, so it needs only the chunks that it names itself. */
  readonly isFull: boolean;
  readonly nowMs: number;
  /** Awaited after each chunk that was stored. */
  readonly step: (chunk: Uint8Array, storedBytes: number) => Promise<void>;
}

const LISTED = " listed";

/** Notes the objects that the rows and the log of one backup name, and then stores the chunks that the archive lacks. */
export class ObjectWriter {
  readonly #parts: ObjectParts;
  readonly #archive: Archive;
  readonly #before: BackedUpChunks | undefined;
  /** As lines of a list `wanted`, which leave out the keys of encrypted objects. */
  readonly #bodies = new Set<string>();

  constructor(parts: ObjectParts, archive: Archive, before: BackedUpChunks | undefined) {
    this.#parts = parts;
    this.#archive = archive;
    this.#before = before;
  }

  /** A cluster without objects doesn't decode what it stores. */
  get #hasObjects(): boolean {
    return this.#before !== undefined || this.#parts.chunks.figures() !== null;
  }

  addRows(rows: readonly StoredRow[]): void {
    if (!this.#hasObjects) return;
    for (const row of rows) if (!isAuxRow(row)) this.#add(bodiesIn(decodeRow(this.#parts.bucketKeys.openRow(row))));
  }

  addEntry(body: Uint8Array): void {
    if (this.#hasObjects) this.#add(bodiesIn({ cells: decodeEntry(this.#parts.bucketKeys.openEntry(body)).adds }));
  }

  #add(bodies: readonly Body[]): void {
    for (const { pieces, isListed } of bodies) this.#bodies.add(pieces + (isListed ? LISTED : ""));
  }

  /** Returns what the manifest says of chunks. A chunk that no node gives fails no backup, because it may be behind a long cut: the next
   *  backups try again, up to the next one with all rows. */
  async end(run: ChunkRun): Promise<BackedUpChunks | undefined> {
    const [archive, before] = [this.#archive, this.#before?.files ?? []];
    const all = new Set(this.#bodies);
    await eachLine(archive, "wanted", before, (line) => all.add(line)).catch(unlessDamaged);
    const named = await mapConcurrently([...all], async (line) => ({ line, hashes: await this.#hashesOf(line) }));
    const byName = new Map(named.flatMap(({ hashes }) => hashes ?? []).map((hash) => [archive.chunkName(hash), hash]));
    const lost = new Set<string>();
    let sizeBytes = 0;
    const { lacking, old } = await this.#lacking(byName, run);
    await mapConcurrently(lacking, async (name) => {
      const { chunkStore, fetcher } = this.#parts.chunks;
      const hash = byName.get(name) as string;
      const bytes = await chunkStore.pinning((pins) => fetcher.read(pins, hash)).catch(unlessMissing);
      if (!bytes) return void [lost.add(hash), byName.delete(name)];
      // Another node may have found this chunk old and unlisted, and remove it after it is stored again.
      if (old.has(name)) await archive.putSpare(name, bytes, run.nowMs);
      const storedBytes = await archive.putChunk(name, bytes);
      sizeBytes += storedBytes;
      await run.step(bytes, storedBytes);
    });
    const wanted = named
      .filter(({ hashes }) => hashes?.some((hash) => lost.has(hash)) ?? true)
      .flatMap(({ line }) => (run.isFull && !this.#bodies.has(line) ? [] : [line]));
    const files = [
      ...before.filter(({ kind }) => kind === "held" && !run.isFull),
      ...(await putLines(archive, "held", byName.keys())),
      ...(await putLines(archive, "wanted", wanted)),
    ];
    return files.length === 0 ? undefined : { files, sizeBytes, lacking: wanted.length };
  }

  /** Null if the body's list of chunks can't be had. */
  #hashesOf(line: string): Promise<string[] | null> {
    const { chunkStore, fetcher } = this.#parts.chunks;
    const body = { size: 0, pieces: line.replace(LISTED, ""), isListed: line.endsWith(LISTED) };
    return chunkStore.pinning((pins) => fetcher.namesOf(pins, body)).catch(unlessMissing);
  }

  /** The names that must be stored, and those of old chunks. An old chunk counts only if the backup before lists it: another node may
   *  remove any other one. */
  async #lacking(
    names: ReadonlyMap<string, string>,
    { isFull, nowMs }: ChunkRun,
  ): Promise<{ readonly lacking: readonly string[]; readonly old: ReadonlySet<string> }> {
    const [lacking, old] = [new Set(names.keys()), new Set<string>()];
    if (names.size === 0) return { lacking: [], old };
    const folders = isFull ? [""] : [...groupBy([...lacking], (name) => name.slice(0, CHUNK_FOLDER_DIGITS)).keys()];
    await mapConcurrently(folders, async (folder) => {
      for await (const { name: path, changedMs } of this.#archive.chunks(folder)) {
        const name = path.slice(path.lastIndexOf("/") + 1);
        if (changedMs > nowMs - CHUNK_YOUNG_MS) lacking.delete(name);
        else if (lacking.has(name)) old.add(name);
      }
    });
    const listed = (name: string): boolean => old.has(name) && lacking.delete(name);
    if (old.size > 0) await eachLine(this.#archive, "held", this.#before?.files ?? [], listed).catch(unlessDamaged);
    return { lacking: [...lacking], old };
  }
}

function unlessMissing(error: unknown): null {
  if (error instanceof ChunkMissing) return null;
  throw error;
}

/** A damaged list must not end all backups. `backup verify` names it. */
function unlessDamaged(error: unknown): void {
  if (!(error instanceof InputError)) throw error;
}
