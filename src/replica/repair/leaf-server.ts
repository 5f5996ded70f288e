import { type Layout, slotsOf } from "../../../crdt/index.ts";
import { utf8Length } from "../../core/kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import type { Store } from "../../storage/store.ts";
import { isDue } from "../expiry/expiry-index.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowPages } from "../rows/row-pages.ts";
import type { RowsRequest, RowsResponse, WireRow } from "../sync/messages.ts";
import type { Pipeline } from "../write/pipeline.ts";

// The serving side of Merkle repair: it sends a peer the rows of the leaves that differ.

/** An answer ends with the leaf that takes it to this size: writes wait while it is read, and a slow link must carry it in time. */
const ANSWER_BYTES = 4 * 2 ** 20;
/** The rows that one frame takes, with room for the rest of the frame. A larger leaf is never sent: it would break the link each time. */
const MAX_ANSWER_BYTES = MAX_FRAME_BYTES - 2 ** 20;
/** What a row takes in an answer beside its bucket, key and body: their names and lengths. */
const ROW_FRAME_BYTES = 32;

interface Options {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly layout: Layout;
}

/** Answers a peer that asks for leaves: the rows of sound ones, as many as one answer holds, and the vector that they belong to. A
 *  damaged leaf may hold what was removed long ago: a peer would take that for rows that it lost, and spread them. So it is sent only to
 *  a peer that asks for that. Must run inside a job that runs alone.
 *  @param scrub checks a leaf, and marks it if it is damaged */
export async function answerRows(
  options: Options,
  { partition, leaves, maxBytes = MAX_ANSWER_BYTES, evenDamaged }: RowsRequest,
  scrub: (p: Partition, leaf: number) => Promise<unknown>,
): Promise<RowsResponse> {
  const p = options.pipeline.partition(partition);
  const [sound, large, rows]: [number[], number[], WireRow[]] = [[], [], []];
  const most = Math.min(maxBytes, MAX_ANSWER_BYTES);
  let bytes = 0;
  for (const leaf of leaves) {
    // One that was adopted just now is at another vector.
    if (leaf >= 2 ** options.layout.leafBits || p.state.ahead?.has(leaf)) continue;
    if (bytes >= Math.min(ANSWER_BYTES, most)) break;
    await scrub(p, leaf);
    if (p.damaged.has(leaf) && !evenDamaged) continue;
    const told = await rowsToTell(options, p, leaf, most);
    if (!told) large.push(leaf);
    if (!told || bytes + told.bytes > most) continue;
    bytes += told.bytes;
    sound.push(leaf);
    for (const row of told.rows) rows.push(row);
  }
  return { vector: p.state.vector.encode(), sound, rows, large };
}

/** Null if the leaf has more than `maxBytes`. */
async function rowsToTell(
  { store, layout, env }: Options,
  p: Partition,
  leaf: number,
  maxBytes: number,
): Promise<{ readonly rows: readonly WireRow[]; readonly bytes: number } | null> {
  const rows: WireRow[] = [];
  let bytes = 0;
  for await (const page of rowPages(store, slotsOf(layout, p.id, leaf)))
    for (const { bucket, key, body } of page) {
      if (!body || isDue({ bucket })) continue;
      rows.push({ bucket, key, body });
      bytes += sizeInAnswer({ bucket, key, body });
      if (bytes <= maxBytes) continue;
      // Who takes no less than this takes no copies of leaves either: it can't have this one.
      if (maxBytes === MAX_ANSWER_BYTES)
        env.log.warn("repair.leaf-too-large", { partition: p.id, leaf, record: `${bucket}/${key}` });
      return null;
    }
  return { rows, bytes };
}

function sizeInAnswer({ bucket, key, body }: WireRow): number {
  return bucket.length + utf8Length(key) + body.length + ROW_FRAME_BYTES;
}
