import { InputError, InternalError, present } from "../../../kernel/assert.ts";
import { compareText } from "../../../kernel/bytes.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Archive } from "../archive/archive.ts";
import { eachLine } from "../archive/chunk-files.ts";
import type { BackupFile } from "../archive/manifest.ts";
import { ScrubRound } from "./scrub.ts";

// Checks what an incremental backup would build on: the manifests back to the last rows of each partition, their files,
// and the chunks that they list. For example, if a lifecycle rule has deleted Monday's rows, no later backup of that
// week can be restored, so the next backup must be a full one.
//
// The check compares listings with the sizes in the manifests, which finds all missing and truncated files. To find
// changed bytes, it also checks the hashes of some files and some chunks each time (scrub.ts). Apart from that, manifests
// and lists of chunks are read only once, because they never change.

/** What the check remembers of a manifest. */
interface Summary {
  readonly sizeBytes: number;
  readonly before: string | null;
  /** The partitions whose rows the backup doesn't have; null: all. */
  readonly withoutRows: ReadonlySet<number> | null;
  /** Without the lists of chunks. */
  readonly files: readonly BackupFile[];
}

/** The sizes of files, by their paths. */
type Listing = ReadonlyMap<string, number>;

/** Finds damage in the newest chain of one replica's backups. */
export class ChainCheck {
  #summaries = new Map<string, Summary>();
  /** The lists of chunks that the newest backup refers to. */
  #newest: { readonly name: string; readonly lists: readonly BackupFile[] } | null = null;
  /** The ids of the chunks in each list, by the list's name. */
  #chunkIds = new Map<string, Float64Array>();
  readonly #fileRound = new ScrubRound();
  readonly #chunkRound = new ScrubRound();
  /** True if the damage that the last check found is in the bytes of a chunk. */
  hasChangedChunk = false;

  /** Describes the first missing or damaged file; null if there is none.
   *  @param newest the name of the backup that the next backup continues */
  async damageIn(archive: Archive, newest: string): Promise<string | null> {
    // A listing is no snapshot: it may have the manifest of another node's running backup, but not its files.
    return (await this.#checkOnce(archive, newest)) && this.#checkOnce(archive, newest);
  }

  async #checkOnce(archive: Archive, newest: string): Promise<string | null> {
    this.hasChangedChunk = false;
    const listing = new Map<string, number>();
    for await (const { name, sizeBytes } of archive.target.list(archive.folder)) listing.set(name, sizeBytes);
    try {
      for (const { files } of await this.#chainOf(archive, listing, newest))
        for (const file of files) mustBeListed(archive, listing, file);
      if (this.#newest?.name !== newest) await this.#read(archive, listing, newest, true);
      const lists = this.#newest?.lists ?? [];
      for (const file of lists) mustBeListed(archive, listing, file);
      await this.#scrubFiles(archive, lists, seedOf(newest));
      await this.#checkChunks(archive, lists, seedOf(newest));
      return null;
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      return error.message;
    }
  }

  /** Returns the backups that a restore of the newest backup reads. Throws InputError if a manifest is unreadable. */
  async #chainOf(archive: Archive, listing: Listing, newest: string): Promise<Summary[]> {
    const chain = new Map<string, Summary>();
    const add = async (name: string): Promise<Summary> => {
      const known = this.#summaries.get(name);
      const isKnown = known !== undefined && known.sizeBytes === listing.get(archive.pathOfManifest(name));
      const summary = isKnown ? known : await this.#read(archive, listing, name, name === newest);
      chain.set(name, summary);
      return summary;
    };
    let oldest = newest;
    let needed: readonly number[] | null = null;
    for (let name: string | null = newest; needed?.length !== 0;) {
      if (name === null) throw new InputError("backup-gap", `no backup before ${newest} has all data`);
      const { before, withoutRows }: Summary = await add(name);
      if (withoutRows) needed = (needed ?? [...withoutRows]).filter((id: number) => withoutRows.has(id));
      if (name < oldest) oldest = name;
      name = before;
    }
    // If two nodes made a backup at the same time, later backups continue only one of them. A restore reads both.
    const between = archive.namesAmong(listing.keys()).filter((name) => name > oldest && name < newest);
    await mapConcurrently(between, add);
    this.#summaries = chain;
    return [...chain.values()];
  }

  async #read(archive: Archive, listing: Listing, name: string, isNewest: boolean): Promise<Summary> {
    const path = archive.pathOfManifest(name);
    const sizeBytes = listing.get(path);
    if (sizeBytes === undefined) throw missing(path);
    const { before, partitions, files, runs, chunks } = await archive.manifest(name);
    if (isNewest) this.#newest = { name, lists: chunks?.files ?? [] };
    const ids = partitions.flatMap(({ rowsAt }, id) => (rowsAt === null ? [id] : []));
    const summary = {
      sizeBytes,
      before,
      withoutRows: ids.length === partitions.length ? null : new Set(ids),
      files: [...files, ...(runs?.files ?? [])].map(({ partitions: _, ...file }) => file),
    };
    this.#summaries.set(name, summary);
    return summary;
  }

  /** Throws InputError unless the next files of the chain match their hashes. */
  async #scrubFiles(archive: Archive, lists: readonly BackupFile[], seed: number): Promise<void> {
    const checks = new Map<string, () => Promise<number>>();
    const add = (file: BackupFile): unknown =>
      checks.set(file.name, async () => (await archive.getStored(file)).length);
    for (const [name, { sizeBytes, files }] of [...this.#summaries].sort(([a], [b]) => compareText(a, b))) {
      checks.set(name, () => archive.manifest(name).then(() => sizeBytes));
      files.forEach(add);
    }
    lists.forEach(add);
    const all = [...checks.values()];
    await this.#fileRound.advance(this.#fileRound.upcoming(all.length, seed), (at) =>
      present(all[at], "it is listed")(),
    );
  }

  /** Throws InputError unless all chunks in these lists exist and add up to the size that their list records, and the next
   *  ones match their hashes. */
  async #checkChunks(archive: Archive, lists: readonly BackupFile[], seed: number): Promise<void> {
    const held = lists.filter(({ kind }) => kind === "held");
    const read = await mapConcurrently(held, async (list) => ({
      list,
      ids: this.#chunkIds.get(list.name) ?? Float64Array.from(await namesIn(archive, list), idOf),
    }));
    this.#chunkIds = new Map(read.map(({ list, ids }) => [list.name, ids]));
    if (held.length === 0) return;
    const sizes = new Map<number, number>();
    const count = read.reduce((sum, { ids }) => sum + ids.length, 0);
    const positions = this.#chunkRound.upcoming(count, seed);
    const names = new Map(positions.map((position) => [idAt(read, position), ""]));
    for await (const { name: path, sizeBytes } of archive.chunks()) {
      const name = path.slice(path.lastIndexOf("/") + 1);
      sizes.set(idOf(name), sizeBytes);
      if (names.has(idOf(name))) names.set(idOf(name), name);
    }
    for (const { list, ids } of read) {
      const at = ids.findIndex((id) => !sizes.has(id));
      if (at >= 0) throw missing(archive.pathOfChunk((await namesIn(archive, list))[at] ?? ""));
      const sum = ids.reduce((bytes, id) => bytes + (sizes.get(id) ?? 0), 0);
      if (sum !== (list.chunkBytes ?? sum))
        throw damaged(`the chunks that ${archive.pathOf(list)} lists have ${sum} bytes instead of ${list.chunkBytes}`);
    }
    const check = async (at: number): Promise<number> =>
      (await archive.getChunk(present(names.get(idAt(read, at)), "all chunks are listed"))).length;
    await this.#chunkRound.advance(positions, check).catch((error: unknown) => {
      this.hasChangedChunk = error instanceof InputError && error.slug === "backup-file-damaged";
      throw error;
    });
  }
}

/** A manifest's name ends with its checksum. */
function seedOf(manifest: string): number {
  return Number.parseInt(manifest.slice(-8), 16);
}

/** The id at this position of the joined lists. */
function idAt(lists: readonly { readonly ids: Float64Array }[], position: number): number {
  let at = position;
  for (const { ids } of lists) {
    if (at < ids.length) return present(ids[at], "it is in range");
    at -= ids.length;
  }
  throw new InternalError("a position is beyond the lists of chunks");
}

/** The first 52 bits of a chunk's name, so that remembering a million chunks takes 8 MB. */
function idOf(name: string): number {
  return Number.parseInt(name.slice(0, 13), 16);
}

async function namesIn(archive: Archive, list: BackupFile): Promise<string[]> {
  const names: string[] = [];
  await eachLine(archive, "held", [list], (name) => names.push(name));
  return names;
}

function mustBeListed(archive: Archive, listing: Listing, file: BackupFile): void {
  const path = archive.pathOf(file);
  const sizeBytes = listing.get(path);
  if (sizeBytes === undefined) throw missing(path);
  if (sizeBytes !== file.sizeBytes) throw damaged(`${path} has ${sizeBytes} bytes instead of ${file.sizeBytes}`);
}

function missing(path: string): InputError {
  return new InputError("backup-file-missing", `${path} is missing`);
}

function damaged(detail: string): InputError {
  return new InputError("backup-file-damaged", detail);
}
