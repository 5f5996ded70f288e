import { z } from "zod";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ScanResult } from "../../replica/api.ts";
import { scanning } from "../../security/auth/covered-keys.ts";
import type { RowKey } from "../../storage/store.ts";
import { noteAct } from "../audit.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { fromEach, hasMoved, prefixToNote, shardsMissing, shardsOfPrefix, unlessMoved } from "../router/fan-out.ts";
import { type Entry, pagesOver, type Scan, type ScanPage } from "../router/merged-scan.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { PAGE_COPIES, type Page } from "../stream-memory.ts";
import { asStored, forReaders, type ValueForm } from "../values/file-values.ts";
import { expiryOf, recordLine, viewsOfPhases } from "../values/record-line.ts";
import { countRecords } from "./bucket-counts.ts";
import { documentLine } from "./document-lines.ts";
import { type KeyPrefix, rangeSchema, stretchSchema } from "./scan.ts";
import { mustLiveHere, readUnmoved, stateWithHomes } from "./shards.ts";

// Streaming export: one line per record, read page by page as fast as the client reads. Each page is a separate operation, so any
// holder can serve the next page. Pages are read at different times, so records written during the export may be missing.

/** Rows per read. A larger value needs fewer reads of the store; a smaller one needs less memory per export. */
const PAGE_ROWS = 500;
const PAGE_BYTES = 2 ** 20;
/** A page has rows for up to this many shards, so that a request to one of many shards is still worth its round trip. */
const FULL_PARTS = 4;

export interface ExportRequest {
  /** Without a bucket, all buckets are exported. */
  readonly bucket?: string | undefined;
  readonly prefix: string;
  /** Accepts an export of all buckets without the homes that this node may not serve. */
  readonly isPartial?: boolean;
}

export interface Export {
  /** Complete lines. Each page is read on demand, and counts until the next one is requested or the generator is closed. A page is a
   *  list that is emptied then, because a suspended generator keeps the last value that it has passed on. */
  readonly pages: AsyncGenerator<readonly Uint8Array[], undefined>;
  /** The homes whose buckets this node must not export. */
  readonly leftOut: readonly string[];
}

/** Rejects unless every shard is available, because a stream that has started can no longer report a missing shard. */
export async function exportRecords(router: Router, context: Context, request: ExportRequest): Promise<Export> {
  const { bucket, prefix } = request;
  context.caller.mustAnyRecord("read", bucket);
  const { buckets, leftOut } = await bucketsToExport(router, context, request);
  if (leftOut.length > 0 && !request.isPartial)
    throw new ProblemError(
      "lives-elsewhere",
      `the export would be missing home ${leftOut.join(", ")}, which only nodes in its regions serve: ask one of those, or add ?partial to export the other buckets`,
      { status: 421, members: { leftOut } },
    );
  noteAct(router.everywhere, context, "export", {
    buckets: buckets.slice(0, 100),
    ...prefixToNote(router, buckets, prefix),
  });
  async function* pages(): Export["pages"] {
    const { streamMemory } = router.everywhere;
    const held = { page: streamMemory.page(), surplus: streamMemory.page() };
    try {
      for (const bucket of buckets) yield* pagesOf(router, context, { bucket, prefix }, held);
    } finally {
      held.page.close();
      held.surplus.close();
    }
  }
  return { pages: pages(), leftOut };
}

async function bucketsToExport(
  router: Router,
  context: Context,
  { bucket, prefix }: ExportRequest,
): Promise<{ readonly buckets: readonly string[]; readonly leftOut: readonly string[] }> {
  const { everywhere } = router;
  const { owners } = everywhere.replica;
  const hasHomes = stateWithHomes(everywhere) !== null;
  if (!hasHomes) {
    await mustBeReadable(everywhere, true);
    owners.mustServe(bucket);
  }
  if (bucket === undefined) {
    const { records, missing, leftOut } = await countRecords(router, context);
    if (missing.size > 0) throw shardsMissing(missing, ", or export the other buckets by name");
    return { buckets: [...records.keys()].filter((name) => !owners.destroyed.has(name)), leftOut };
  }
  const probe = (shard: Shard): Promise<ScanPage> =>
    router.one(shard, EXPORT_PAGE, context, { bucket, prefix, limit: 1, maxBytes: 1, isProbe: true });
  if (hasHomes) await readUnmoved(router, () => fromEach(shardsOfPrefix(router, bucket, prefix), probe));
  return { buckets: [bucket], leftOut: [] };
}

/** @param held counts the page that is sent, and what the shards have returned beyond it */
async function* pagesOf(
  router: Router,
  context: Context,
  { bucket, prefix }: KeyPrefix,
  held: { readonly page: Page; readonly surplus: Page },
): AsyncGenerator<readonly Uint8Array[]> {
  const { streamMemory } = router.everywhere;
  let after: string | null | undefined;
  // If the bucket moves, the export continues after the same key in the new shards.
  while (after !== null) {
    const state = stateWithHomes(router.everywhere);
    const scanOf =
      (shard: Shard): Scan =>
      async (from, size) => {
        const readPage = (): Promise<ScanPage> =>
          router.one(shard, EXPORT_PAGE, context, { bucket, prefix, after: from, ...size });
        return (await (state ? unlessMoved(router, state, readPage) : readPage())) ?? { entries: [], next: null };
      };
    const shards = shardsOfPrefix(router, bucket, prefix);
    const scan: ReturnType<typeof pagesOver> = pagesOver(shards.map(scanOf), after);
    const parts = Math.min(FULL_PARTS, shards.length);
    // A function of its own, so that no page stays alive while the export waits.
    const nextPage = async (): Promise<{ readonly text: Uint8Array[]; readonly next: string | null }> => {
      const waiting = held.page.turn("export", PAGE_COPIES * streamMemory.pageBytes(parts * PAGE_BYTES));
      if (waiting) await waiting;
      const size = { limit: parts * PAGE_ROWS, maxBytes: streamMemory.pageBytes(parts * PAGE_BYTES) };
      const { entries, next } = await scan.page(size, streamMemory.stepBytes());
      const text = entries.length > 0 ? [utf8(entries.map(([, line]) => `${line}\n`).join(""))] : [];
      held.surplus.holdBytes(scan.bytes);
      held.page.hold(text, "export");
      return { text, next };
    };
    while (after !== null) {
      const { text, next } = await nextPage();
      // After a move the page may be missing keys, because the old home deletes its replica.
      if (state && hasMoved(router, state)) break;
      if (text.length > 0) yield text;
      text.length = 0;
      after = next;
    }
  }
}

// ---- at one shard

/** A probe only asks whether the shard can be exported. It takes no turn at its caller, so it must read nothing. */
const pageRequestSchema = rangeSchema.extend({ isProbe: z.boolean().optional() });

export const EXPORT_PAGE: ShardOp<z.infer<typeof pageRequestSchema>, ScanPage> = {
  name: "export-page",
  isRead: true,
  codec: jsonCodec(asIs(pageRequestSchema), asIs<ScanPage>(stretchSchema)),
  async run(local, { caller }, { after, isProbe, ...range }) {
    caller.mustAnyRecord("read", range.bucket);
    const readable = scanning(local.replica, caller.keyRanges("read", range.bucket));
    await mustBeReadable(local, true);
    const read = (maxBytes: number) => readable.scan({ ...range, maxBytes, ...(after !== undefined && { after }) });
    const { rows, next } = isProbe ? { rows: [], next: null } : await local.pageReads.forStream(range.maxBytes, read);
    mustLiveHere(local, range.bucket);
    const entries: Entry[] = [];
    const form = caller.may("read", range.bucket) ? asStored : forReaders;
    let bytes = 0;
    for (const row of rows) {
      const pending = lineOf(local, row, form);
      const line = pending instanceof Promise ? await pending : pending;
      if (line === null) continue;
      entries.push([row.key, line]);
      bytes += line.length;
      // A document can be larger than its row.
      if (bytes >= range.maxBytes) return { entries, next: row.key };
    }
    return { entries, next: next?.key ?? null };
  },
};

/** The line of a row, without the line break; null if the row has no visible value. Returns a promise only for a document. */
function lineOf(local: LocalShard, row: RowKey & ScanResult, form: ValueForm): string | null | Promise<string | null> {
  const view = local.recordViewOf(row, row);
  if (!view) return null;
  const expiry = expiryOf(view, local.plane.state?.buckets.get(row.bucket)?.ttlMs !== undefined);
  return view.shown.type === "document"
    ? documentLine(local, row, view, expiry)
    : recordLine(row, view, expiry, form, viewsOfPhases(local.writtenViewOf, row, row, row.phases));
}
