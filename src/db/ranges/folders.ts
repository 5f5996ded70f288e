import { MAX_CHARACTER } from "../../core/kernel/max-character.ts";
import type { Page, ReplicaApi } from "../../replica/api.ts";
import { sizeOfRead } from "../../security/auth/covered-keys.ts";
import type { KeyRange } from "../../storage/store.ts";

// Skip scan: a listing with a delimiter jumps over the keys of each folder, so its cost doesn't grow with them.

export interface FolderPage extends Page {
  readonly folders: readonly string[];
}

/** Lists what lies directly below a prefix: records, and folders. A folder is the common beginning of longer keys, up to the
 *  delimiter. Only the first record of each folder is read. */
export async function scanFolder(
  replica: Pick<ReplicaApi, "scan">,
  { after: from, ...range }: KeyRange,
  delimiter: string,
): Promise<FolderPage> {
  const rows: Page["rows"][number][] = [];
  const folders: string[] = [];
  let after = from;
  let step = range.limit;
  let bytes = 0;
  while (rows.length + folders.length < range.limit && bytes < range.maxBytes) {
    const limit = Math.min(step, range.limit - rows.length - folders.length);
    const found = await replica.scan({ ...range, limit, maxBytes: range.maxBytes - bytes, ...(after && { after }) });
    const at = found.rows.findIndex(({ key }) => key.includes(delimiter, range.prefix.length));
    const here = at < 0 ? found.rows : found.rows.slice(0, at);
    rows.push(...here);
    bytes += here.reduce((sum, row) => sum + sizeOfRead(row), 0);
    const key = found.rows[at]?.key;
    if (key === undefined) {
      if (found.next === null) return { rows, folders, next: null };
      after = found.next.key;
      // The scan ended early because it reached its size, or met many expired records. So this page ends too.
      if (found.rows.length < limit) break;
      step *= 2;
      continue;
    }
    const folder = key.slice(0, key.indexOf(delimiter, range.prefix.length) + delimiter.length);
    // A folder is found again if one of its keys contains that character. It was named already, maybe on the page before.
    const isNew = !after?.startsWith(folder + MAX_CHARACTER);
    if (isNew) folders.push(folder);
    after = isNew ? folder + MAX_CHARACTER : key;
    step = 1;
  }
  return { rows, folders, next: { bucket: range.bucket, key: after ?? "" } };
}
