import { MAX_CHARACTER } from "../../../kernel/max-character.ts";
import { OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import { unexpired, type Version } from "./layout.ts";
import type { ObjectStorage } from "./object-storage.ts";

// Walks the keys of a bucket for S3 listings, and groups them into folders (common prefixes) by a delimiter.

const PAGE_MAX = 1_001;

export interface Scope {
  readonly bucket: string;
  readonly prefix: string;
  /** "" for a listing without folders. */
  readonly delimiter: string;
  /** "" for the beginning. */
  readonly after: string;
}

/** The folder below the prefix that contains the key; null if the key is directly below the prefix. */
export function folderOf(key: string, { prefix, delimiter }: Scope): string | null {
  const at = delimiter === "" || !key.startsWith(prefix) ? -1 : key.indexOf(delimiter, prefix.length);
  return at < 0 ? null : key.slice(0, at + delimiter.length);
}

export type Entry = { readonly folder: string } | { readonly key: string; readonly versions: readonly Version[] };

/** Yields keys and folders in order. Within a folder, records are read only up to the first one that is listed.
 *  @param expected how many entries the caller is likely to take
 *  @param isListed false for a record that the listing leaves out */
export async function* walk(
  storage: ObjectStorage,
  scope: Scope,
  expected: number,
  isListed: (versions: readonly Version[]) => boolean,
): AsyncGenerator<Entry> {
  const { records } = storage;
  let lastFolder = folderOf(scope.after, scope);
  let after: string | null = lastFolder === null ? scope.after : lastFolder + MAX_CHARACTER;
  for (let limit = Math.min(expected, scope.delimiter === "" ? PAGE_MAX : 16); after !== null;) {
    const { rows, next } = await records.page(scope.bucket, scope.prefix, after || undefined, limit);
    [after, limit] = [next?.key ?? null, Math.min(2 * limit, PAGE_MAX)];
    for (const { key, row } of rows) {
      if (key.startsWith(OWN_KEYS)) return;
      const folder = folderOf(key, scope);
      const versions =
        folder !== null && folder === lastFolder
          ? []
          : unexpired(await storage.versions.in(row), records.clocks.nowMs());
      if (versions.length === 0 || !isListed(versions)) continue;
      lastFolder = folder ?? lastFolder;
      yield folder === null ? { key, versions } : { folder };
    }
    // The page ended inside a folder that is already listed, so skip the rest of the folder.
    if (lastFolder !== null && after?.startsWith(lastFolder) && !after.startsWith(lastFolder + MAX_CHARACTER))
      [after, limit] = [lastFolder + MAX_CHARACTER, 2];
  }
}
