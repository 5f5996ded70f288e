import { type ActorIndex, decodeDifference, unpackTable, VersionVector } from "../../../../crdt/index.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromBase64 } from "../../../kernel/bytes.ts";
import { decodeRuns } from "./contents.ts";
import type { BackupFile, Manifest } from "./manifest.ts";

// Reads the version vectors of backups. A manifest has only their differences from a table of runs, which is in files of its own.

/** The table of runs that a manifest refers to. */
export interface Table {
  /** Shared by all tables of one reader. It also gets the runs of each vector that `vectorIn` returns. */
  readonly actors: ActorIndex;
  /** By partition. Empty in format 1. */
  readonly vectors: readonly VersionVector[];
}

/** A manifest whose vectors can be read. Manifests that refer to the same files have the same `table` object. */
export type WithTable<M extends Manifest = Manifest> = M & { readonly table: Table };

/** Throws InputError if the vector is malformed. */
export function vectorIn(
  { partitions, table }: WithTable,
  partition: number,
  field: "rowsAt" | "from" | "to",
): VersionVector {
  const base = table.vectors[partition] ?? VersionVector.of(table.actors);
  return decodeDifference(fromBase64(partitions[partition]?.[field] ?? ""), base).indexedBy(table.actors);
}

/** What a file of rows says about the vector of its rows. The manifest has the vector itself. */
export function rowsTag(format: Manifest["format"], vector: VersionVector): Uint8Array {
  return format === 1 ? vector.encode() : vector.digest();
}

export interface FileSource {
  get(file: BackupFile): Promise<Uint8Array>;
}

/** Reads tables of runs. It keeps those of its last call, because the next call usually needs the same ones. */
export class TableReader {
  readonly actors: ActorIndex;
  #tables: ReadonlyMap<string, Table> = new Map();

  constructor(actors: ActorIndex) {
    this.actors = actors;
  }

  /** Throws InputError if a file of a table is missing or damaged.
   *  @param isNeeded if false for a manifest whose table can't be read, the manifest is left out instead */
  async read<M extends Manifest>(
    source: FileSource,
    manifests: readonly M[],
    isNeeded: (manifest: M) => boolean = () => true,
  ): Promise<WithTable<M>[]> {
    const [tables, results] = [new Map<string, Table>(), [] as WithTable<M>[]];
    const unreadable = new Set<string>();
    for (const manifest of manifests) {
      const key = keyOf(manifest);
      if (unreadable.has(key) && !isNeeded(manifest)) continue;
      try {
        const table = tables.get(key) ?? this.#tables.get(key) ?? (await this.#tableOf(source, manifest));
        tables.set(key, table);
        results.push({ ...manifest, table });
      } catch (error) {
        if (!(error instanceof InputError)) throw error;
        if (isNeeded(manifest)) throw withBackupsNamed(error, manifests, key);
        unreadable.add(key);
      }
    }
    this.#tables = tables;
    return results;
  }

  async #tableOf(source: FileSource, { runs, partitions }: Manifest): Promise<Table> {
    if (!runs) return { actors: this.actors, vectors: [] };
    const parts: Uint8Array[] = [];
    for (const file of runs.files) parts.push(...decodeRuns(await source.get(file)));
    if (parts.length !== 1 + partitions.length)
      throw new InputError("backup-damaged", "a table of runs doesn't have one vector for each partition");
    return { actors: this.actors, vectors: unpackTable(this.actors, parts) };
  }
}

function keyOf({ runs }: Manifest): string {
  return runs?.files.map(({ name }) => name).join() ?? "";
}

function withBackupsNamed(error: InputError, manifests: readonly Manifest[], key: string): InputError {
  const times = manifests.filter((manifest) => keyOf(manifest) === key).map(({ atMs }) => new Date(atMs).toISOString());
  return new InputError(
    error.slug,
    `${error.message}, and the backups from ${times[0]} to ${times.at(-1)} need it. ` +
      "To use the other backups, move the manifests of these out of the archive",
  );
}
