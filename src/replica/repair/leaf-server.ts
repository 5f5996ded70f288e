import { type Layout, slotsOf } from "../../../crdt/index.ts";
import { utf8Length } from "../../kernel/bytes.ts";
import type { Env } from "../../runtime/env/env.ts";
import { MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import type { Store } from "../../storage/store.ts";
import { isDue } from "../expiry/expiry-index.ts";
import type { Partition } from "../rows/partitions.ts";
import { rowPages } from "../rows/row-pages.ts";
import type { RowsRequest, RowsResponse, WireRow } from "../sync/messages.ts";
import type { VectorExchange } from "../sync/vector-exchange.ts";
import type { Pipeline } from "../write/pipeline.ts";

// The serving side of Merkle repair: it sends a peer the rows of the leaves that differ.

/** A response ends with the leaf that takes it to this size: writes wait while it is read, and a slow link must carry
 *  it in time. */
const RESPONSE_BYTES = 4 * 2 ** 20;
/** The rows that one frame takes, with room for the rest of the frame. A larger leaf is never sent: it would break the
 *  link each time. */
const MAX_RESPONSE_BYTES = MAX_FRAME_BYTES - 2 ** 20;
/** A row's overhead in a response besides its bucket, key and body: their names and lengths. */
const ROW_FRAME_BYTES = 32;

interface Options {
  readonly env: Env;
  readonly store: Store;
  readonly pipeline: Pipeline;
  readonly layout: Layout;
  readonly vectors: VectorExchange;
}

/** Responds to a peer's request for leaves with the rows of undamaged leaves, as many as fit, and the vector that they
 *  belong to. A damaged leaf may hold values that were removed long ago, which a peer would mistake for its own lost
 *  rows, and spread. So a damaged leaf is sent only on explicit request. Must be called inside `pipeline.alone`.
 *  @param scrub checks a leaf, and marks it if it is damaged */
export async function answerRows(
  options: Options,
  { partition, leaves, maxBytes = MAX_RESPONSE_BYTES, evenDamaged }: RowsRequest,
  scrub: (p: Partition, leaf: number) => Promise<unknown>,
): Promise<RowsResponse> {
  const p = options.pipeline.partition(partition);
  const sound: number[] = [];
  const large: number[] = [];
  const rows: WireRow[] = [];
  const limit = Math.min(maxBytes, MAX_RESPONSE_BYTES);
  let bytes = 0;
  for (const leaf of leaves) {
    // A leaf that was just adopted from a snapshot is at a different vector.
    if (leaf >= 2 ** options.layout.leafBits || p.state.ahead?.has(leaf)) continue;
    if (bytes >= Math.min(RESPONSE_BYTES, limit)) break;
    await scrub(p, leaf);
    if (p.damaged.has(leaf) && !evenDamaged) continue;
    const leafRows = await rowsToSend(options, p, leaf, limit);
    if (!leafRows) large.push(leaf);
    if (!leafRows || bytes + leafRows.bytes > limit) continue;
    bytes += leafRows.bytes;
    sound.push(leaf);
    for (const row of leafRows.rows) rows.push(row);
  }
  return { vector: options.vectors.encode(p.state.vector), sound, rows, large };
}

/** Null if the leaf has more than `maxBytes`. */
async function rowsToSend(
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
      bytes += sizeInResponse({ bucket, key, body });
      if (bytes <= maxBytes) continue;
      // A peer that accepts the maximum size can't fetch a leaf as a snapshot, so it can't get this leaf at all.
      if (maxBytes === MAX_RESPONSE_BYTES)
        env.log.warn("repair.leaf-too-large", { partition: p.id, leaf, record: `${bucket}/${key}` });
      return null;
    }
  return { rows, bytes };
}

function sizeInResponse({ bucket, key, body }: WireRow): number {
  return bucket.length + utf8Length(key) + body.length + ROW_FRAME_BYTES;
}
