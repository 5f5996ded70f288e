import { z } from "zod";
import { EVERYWHERE, type Shard } from "../../cluster/placement/shard-map.ts";
import { hasFeature } from "../../kernel/features.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ReplicaApi } from "../../replica/api.ts";
import type { Page, PartitionSeen } from "../../replica/types/records.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import { scanning, sizeOfRead } from "../../security/auth/covered-keys.ts";
import { scanOrder } from "../../storage/key-order.ts";
import type { KeyRange, RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { meetSession, sessionOf, sessionPart } from "../consistency/session.ts";
import { type Freshness, joinLate, meetBound, stalenessText } from "../consistency/staleness.ts";
import type { Context } from "../context.ts";
import { loadPage, viewPage } from "../documents/page-loader.ts";
import { noteMissing, type Refusal, seenFrom, seenText, shardsMissing, shardsOfPrefix } from "../router/fan-out.ts";
import { bytesOf, type Entry, pagesOver, pastFolder, type Scan, type ScanPage } from "../router/merged-scan.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { RawJson, toJson, type View } from "../values/json.ts";
import { losingSiblings } from "../values/record-line.ts";
import type { RecordView } from "../values/record-view.ts";
import { shownView, sizeBytes } from "../values/values.ts";
import { isEverywhere, mustLiveHere, readUnmoved } from "./shards.ts";

// Range scan with keyset pagination: each shard reads its keys in the order of their UTF-8 bytes, and the pages are merged. A cursor
// names a key, so it is valid at each node and after a move.

/** A page also ends at this size, whatever its limit, because it is built in memory. */
export const PAGE_BYTES: number = 4 * 2 ** 20;

/** The keys of a bucket that begin with the prefix. */
export interface KeyPrefix {
  readonly bucket: string;
  readonly prefix: string;
}

export interface ScanRequest extends KeyPrefix {
  /** Empty if the page has no folders. */
  readonly delimiter: string;
  readonly limit: number;
  readonly withValues: boolean;
  /** True if a page may omit the keys of unavailable shards. */
  readonly isPartial: boolean;
  /** True for descending order. */
  readonly isReverse?: boolean;
  /** The key or folder after which the first page begins, in the direction of the scan. Empty means none. */
  readonly after?: string | undefined;
  /** The cursor returned with the previous page. */
  readonly cursor?: string | undefined;
}

export interface KeyPage extends Freshness {
  /** Undefined without a delimiter. */
  readonly folders: readonly string[] | undefined;
  readonly items: readonly RawJson[];
  /** Null if this page ends the scan. */
  readonly cursor: string | null;
  /** The names of the shards whose keys are missing from the page. */
  readonly missing: readonly string[];
  /** The session after this page. Null if it is too long. */
  readonly session: string | null;
  /** True if the page depends on what the caller's session had seen before. */
  readonly dependsOnSession: boolean;
}

export async function scan(router: Router, context: Context, request: ScanRequest): Promise<KeyPage> {
  const { everywhere } = router;
  const { bucket, prefix, delimiter, cursor, isReverse } = request;
  context.caller.mustAnyRecord("read", bucket);
  const scope = `${isReverse ? "reverse" : "list"}\0${bucket}\0${prefix}${delimiter && `\0${delimiter}`}`;
  const after = cursor === undefined ? startOf(request) : everywhere.tokens.cursors.open(scope, cursor)[0];
  const { entries, next, parts, missing } = await readUnmoved(router, () => gather(router, context, request, after));
  const priorSession = sessionOf(everywhere, context);
  const seen = parts.flatMap((part) => part.seen);
  return {
    folders: delimiter === "" ? undefined : entries.flatMap(([name, text]) => (text === null ? [name] : [])),
    items: entries.flatMap(([, text]) => (text === null ? [] : [new RawJson(text)])),
    cursor: next === null ? null : everywhere.tokens.cursors.issue(scope, [next]),
    missing,
    staleness: missing.length > 0 ? "unknown" : oldestOf(parts.map(({ staleness }) => staleness)),
    late: context.bound && joinLate(parts.map(({ late }) => late)),
    session: await router.sessions.after(priorSession, seen),
    dependsOnSession: priorSession.length > 0,
  };
}

function startOf({ after, prefix, delimiter, isReverse }: ScanRequest): string | undefined {
  if (!after) return undefined;
  const isFolder = delimiter !== "" && after.startsWith(prefix) && folderOf(after, prefix, delimiter) === after;
  return isFolder ? pastFolder(after, isReverse) : after;
}

/** Folders that `namesUnder` reads at a time. */
const FOLDERS_IN_PAGE = 100;

/** The keys with a prefix, in order, for lookups that need only the first. With a delimiter, the keys and folders directly below. */
export async function* namesUnder(
  router: Router,
  context: Context,
  range: KeyPrefix,
  delimiter: string,
): AsyncGenerator<string> {
  const limit = delimiter === "" ? 1 : FOLDERS_IN_PAGE;
  const request = { ...range, delimiter, limit, withValues: false, isPartial: true };
  for (let after: string | null | undefined; after !== null;) {
    const from: string | undefined = after;
    const { entries, next, missing } = await readUnmoved(router, () => gather(router, context, request, from));
    if (missing.length > 0)
      throw new ProblemError("no-holder", `this request needs a lookup in ${missing.join(", ")}: try again`, {
        status: 503,
      });
    for (const [name] of entries) yield name;
    after = next;
  }
}

async function gather(
  router: Router,
  context: Context,
  { bucket, prefix, delimiter, withValues, limit, isPartial, isReverse }: ScanRequest,
  from: string | undefined,
): Promise<ScanPage & { readonly parts: readonly Omit<ShardPage, "entries">[]; readonly missing: string[] }> {
  const shards = shardsOfPrefix(router, bucket, prefix);
  if (isReverse && !isEverywhere(shards)) mustHaveReverseHolders(router);
  const range = { bucket, prefix, delimiter, withValues, ...(isReverse && { isReverse }) };
  const missing = new Map<string, Refusal>();
  const parts: Omit<ShardPage, "entries">[] = [];
  const { pageReads } = router.everywhere;
  const gathered = shards.length > 1 ? pageReads.gathering() : null;
  const scanOf =
    (shard: Shard): Scan =>
    async (after, size) => {
      const pending = router.one(shard, KEY_PAGE, context, { ...range, after, ...size });
      const part = await (isEverywhere(shards) ? pending : pending.catch(noteMissing(missing, shard)));
      if (!part) return { entries: [], next: null };
      const { entries, ...rest } = part;
      parts.push(rest);
      gathered?.add(bytesOf(entries));
      return part;
    };
  const size = { limit, maxBytes: pageReads.pageBytes(PAGE_BYTES) };
  const merging = pagesOver(shards.map(scanOf), from, isReverse).page(size, gathered?.bytesMax);
  const { entries, next } = await (gathered ? merging.finally(gathered.release) : merging);
  if (missing.size > 0 && !isPartial)
    throw shardsMissing(missing, ", or add ?partial to get the keys of the other shards");
  return { entries, next, parts, missing: [...missing.keys()].sort() };
}

/** A holder of 0.2.0 would ignore `isReverse`, and send the wrong keys. */
function mustHaveReverseHolders({ everywhere }: Router): void {
  if (hasFeature(everywhere.plane.state, "reverseListings")) return;
  throw new ProblemError(
    "level-not-final",
    "a reverse listing of a bucket in a home needs a higher feature level: upgrade all nodes, and run `starling upgrade finalize`",
    { status: 409 },
  );
}

function oldestOf(ages: readonly string[]): string {
  const oldestMs = Math.max(...ages.map((age) => Number.parseInt(age, 10)));
  return Number.isNaN(oldestMs) ? "unknown" : `${oldestMs}ms`;
}

// ---- at one shard

export const rangeSchema = z.object({
  bucket: z.string(),
  prefix: z.string(),
  after: z.string().optional(),
  limit: z.int().min(1),
  maxBytes: z.int().min(1),
});

/** Values are sent as JSON text, so that numbers keep all their digits. */
export const stretchSchema = z.object({
  entries: z.array(z.tuple([z.string(), z.string().nullable()]).readonly()).readonly(),
  next: z.string().nullable(),
});

const pageRequestSchema = rangeSchema.extend({
  delimiter: z.string(),
  withValues: z.boolean(),
  isReverse: z.boolean().optional(),
});
const pageSchema = stretchSchema.extend({
  seen: z.string(),
  staleness: z.string(),
  late: z.array(z.string()).optional(),
});

interface ShardPage extends ScanPage, Freshness {
  /** Partitions are numbered as in tokens. */
  readonly seen: readonly PartitionSeen[];
}

export const KEY_PAGE: ShardOp<z.infer<typeof pageRequestSchema>, ShardPage> = {
  name: "key-page",
  isRead: true,
  codec: jsonCodec(asIs(pageRequestSchema), {
    encode: (page: ShardPage) => ({ ...page, seen: seenText(page.seen) }),
    decode(json): ShardPage {
      const page = parseBody(pageSchema, json);
      return { ...page, seen: seenFrom(page.seen) };
    },
  }),
  async run(local, context, { after, delimiter, withValues, ...range }) {
    const { bucket } = range;
    await mustBeReadable(local);
    const late = await meetBound(local, context, bucket);
    await meetSession(local, context, { bucket });
    const readable = scanning(local.replica, context.caller.keyRanges("read", bucket));
    const scanned = await local.pageReads.forRequest<Page & Partial<FolderPage>>(range.maxBytes, (maxBytes) => {
      const from = after === undefined ? { ...range, maxBytes } : { ...range, maxBytes, after };
      return delimiter === "" ? readable.scan(from) : scanFolder(readable, from, delimiter);
    });
    mustLiveHere(local, bucket);
    const { rows, next } = withValues ? await loadPage(local, scanned) : viewPage(local, scanned);
    // Large documents may have ended the page before its last folders.
    const compare = scanOrder(range.isReverse);
    const folders = (scanned.folders ?? []).filter((name) => next === null || compare(name, next.key) <= 0);
    const entries = [
      ...folders.map((name): Entry => [name, null]),
      ...rows.map(({ row, recordView: view }): Entry => [row.key, toJson(itemView(row, view, withValues))]),
    ];
    const seen = rows.map(({ row }) => ({ partition: row.partition, vector: row.sessionVector }));
    seen.push(...local.replica.unsettledDeletes(bucket));
    const part = local.shard.number === EVERYWHERE.number ? seen : sessionPart(local, seen);
    return { entries, next: next?.key ?? null, seen: part, staleness: stalenessText(local), late };
  },
};

function itemView({ key }: RowKey, view: RecordView, withValue: boolean): View {
  const { shown, conflict, expires, lacksDocument } = view;
  return {
    key,
    type: shown.type,
    // A document is read only if its value was requested.
    sizeBytes: shown.type === "document" && lacksDocument ? undefined : sizeBytes(shown),
    contentType: shown.type === "register" ? shown.contentType : undefined,
    conflict: conflict ?? undefined,
    expires,
    value: withValue ? shownView(shown) : undefined,
    siblings: withValue && view.needsPerson ? losingSiblings(view) : undefined,
  };
}

// Skip scan: a listing with a delimiter jumps over the keys of each folder, so its cost doesn't grow with them.

interface FolderPage extends Page {
  readonly folders: readonly string[];
}

/** Null if the key lies directly below the prefix. */
function folderOf(key: string, prefix: string, delimiter: string): string | null {
  const at = key.indexOf(delimiter, prefix.length);
  return at < 0 ? null : key.slice(0, at + delimiter.length);
}

/** Lists what lies directly below a prefix: records, and folders. A folder is the common beginning of longer keys, up to the
 *  delimiter. Only the first record of each folder is read. */
async function scanFolder(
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
    const scanned = await replica.scan({ ...range, limit, maxBytes: range.maxBytes - bytes, ...(after && { after }) });
    const at = scanned.rows.findIndex(({ key }) => key.includes(delimiter, range.prefix.length));
    const here = at < 0 ? scanned.rows : scanned.rows.slice(0, at);
    rows.push(...here);
    bytes += here.reduce((sum, row) => sum + sizeOfRead(row), 0);
    const key = scanned.rows[at]?.key;
    if (key === undefined) {
      if (scanned.next === null) return { rows, folders, next: null };
      after = scanned.next.key;
      // The scan ended early because it reached its size, or met many expired records. So this page ends too.
      if (scanned.rows.length < limit) break;
      step *= 2;
      continue;
    }
    const folder = folderOf(key, range.prefix, delimiter) ?? key;
    const past = pastFolder(folder, range.isReverse);
    // A forward scan finds a folder again if one of its keys contains MAX_CHARACTER. It was already listed, perhaps on the previous page.
    const isNew = range.isReverse || !after?.startsWith(past);
    if (isNew) folders.push(folder);
    after = isNew ? past : key;
    step = 1;
  }
  return { rows, folders, next: { bucket: range.bucket, key: after ?? "" } };
}
