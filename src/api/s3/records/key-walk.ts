import { MAX_CHARACTER } from "../../../core/kernel/max-character.ts";
import { OWN_KEYS } from "../../../storage/blobs/manifest.ts";
import { unexpired, type Version } from "./layout.ts";
import type { ObjectStorage } from "./object-storage.ts";

const PAGE_MAX = 1_001;

export interface Scope {
  readonly bucket: string;
  readonly prefix: string;
  /** "" for a listing without folders. */
  readonly delimiter: string;
  /** "" for the beginning. */
  readonly after: string;
}

/** The folder below the prefix in which a key lies; null if the key lies directly there. */
export function folderOf(key: string, { prefix, delimiter }: Scope): string | null {
  const at = delimiter === "" || !key.startsWith(prefix) ? -1 : key.indexOf(delimiter, prefix.length);
  return at < 0 ? null : key.slice(0, at + delimiter.length);
}

export type Entry = { readonly folder: string } | { readonly key: string; readonly versions: readonly Version[] };

/** Keys and folders in their order. Of each folder, only the records up to the first one that shows are read.
 *  @param expected how many entries the caller is likely to take
 *  @param shows false for a record that the listing leaves out */
export async function* walk(
  storage: ObjectStorage,
  scope: Scope,
  expected: number,
  shows: (versions: readonly Version[]) => boolean,
): AsyncGenerator<Entry> {
  const { records } = storage;
  let named = folderOf(scope.after, scope);
  let after: string | null = named === null ? scope.after : named + MAX_CHARACTER;
  for (let limit = Math.min(expected, scope.delimiter === "" ? PAGE_MAX : 16); after !== null; ) {
    const { rows, next } = await records.page(scope.bucket, scope.prefix, after || undefined, limit);
    [after, limit] = [next?.key ?? null, Math.min(2 * limit, PAGE_MAX)];
    for (const { key, row } of rows) {
      if (key.startsWith(OWN_KEYS)) return;
      const folder = folderOf(key, scope);
      const versions =
        folder !== null && folder === named ? [] : unexpired(await storage.versions.in(row), records.clocks.nowMs());
      if (versions.length === 0 || !shows(versions)) continue;
      named = folder ?? named;
      yield folder === null ? { key, versions } : { folder };
    }
    // The page has ended inside a folder, of which nothing more is needed.
    if (named !== null && after?.startsWith(named) && !after.startsWith(named + MAX_CHARACTER))
      [after, limit] = [named + MAX_CHARACTER, 2];
  }
}
