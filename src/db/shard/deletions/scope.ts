import { z } from "zod";
import { MAX_CHARACTER } from "../../../kernel/max-character.ts";
import { type Page, type ReplicaApi, Unavailable } from "../../../replica/api.ts";
import type { RowKey } from "../../../storage/store.ts";

// The keys that a deletion concerns, and how a replica finds them.

/** All keys of a bucket that begin with the prefix. With a segment the prefix is empty. */
export interface DeletionScope {
  readonly bucket: string;
  readonly prefix: string;
  /** Only keys that have `name` as their segment at `position`, counted from 1. */
  readonly segment?: { readonly position: number; readonly name: string };
}

export const SEPARATOR = "/";
/** The last position at which a segment can be matched. */
export const SEGMENT_MAX = 16;

export const scopeSchema = z.object({
  bucket: z.string(),
  prefix: z.string(),
  segment: z.object({ position: z.int().min(1).max(SEGMENT_MAX), name: z.string() }).exactOptional(),
});

export function isInScope({ bucket, prefix, segment }: DeletionScope, record: RowKey): boolean {
  if (record.bucket !== bucket || !record.key.startsWith(prefix)) return false;
  return !segment || record.key.split(SEPARATOR, segment.position)[segment.position - 1] === segment.name;
}

/** Records that are deleted together. A larger page needs fewer commits; behind a smaller one other writes wait less. */
const PAGE_ROWS = 200;
const PAGE_BYTES = 2 ** 20;
/** Rows that are read to find the next earlier segments. More: fewer reads of small groups; fewer: less is read of large ones. */
const PROBE_ROWS = 32;

type Pages = AsyncGenerator<Page["rows"]>;

/** The records of a scope, page by page. A page may be empty, so that the caller can stop or pause during a long search. */
export function pagesOf(replica: ReplicaApi, { bucket, prefix, segment }: DeletionScope): Pages {
  const scan = async (prefix: string, limit: number, after?: string): Promise<Page> => {
    const range = { bucket, prefix, limit, maxBytes: PAGE_BYTES, withRemainders: true };
    const page = await replica.scan(after === undefined ? range : { ...range, after });
    // A scan finds nothing of a bucket that has moved away, and the scope would seem to be empty.
    if (!replica.owners.isListed({ bucket }))
      throw new Unavailable("moved", `bucket ${bucket} has moved to another home: try again`);
    return page;
  };
  return segment ? withSegment(scan, "", segment.position, segment.name) : withPrefix(scan, prefix);
}

type Scan = (prefix: string, limit: number, after?: string) => Promise<Page>;

async function* withPrefix(scan: Scan, prefix: string): Pages {
  let after: string | undefined;
  do {
    const { rows, next } = await scan(prefix, PAGE_ROWS, after);
    yield rows;
    after = next?.key;
  } while (after !== undefined);
}

/** A skip scan: it reads a few keys of each earlier segment, such as `comment/` and `ticket/`, and jumps to the name there.
 *  @param position counted from the end of `parent` */
async function* withSegment(scan: Scan, parent: string, position: number, name: string): Pages {
  if (position === 1) {
    const exact = parent + name;
    const { rows } = await scan(exact, 1);
    if (rows[0]?.key === exact) yield rows;
    return yield* withPrefix(scan, exact + SEPARATOR);
  }
  let after: string | undefined;
  let child: string | undefined;
  do {
    const { rows, next } = await scan(parent, PROBE_ROWS, after);
    for (const { key } of rows) {
      const end = key.indexOf(SEPARATOR, parent.length);
      if (end < 0 || (child !== undefined && key.startsWith(child))) continue;
      child = key.slice(0, end + 1);
      yield* withSegment(scan, child, position - 1, name);
    }
    yield [];
    after = next?.key;
    if (child !== undefined && after?.startsWith(child) && !after.startsWith(child + MAX_CHARACTER))
      after = child + MAX_CHARACTER;
  } while (after !== undefined);
}
