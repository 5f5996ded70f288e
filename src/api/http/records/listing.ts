import { compareText } from "../../../core/kernel/bytes.ts";
import { meetSession } from "../../../db/consistency/session.ts";
import { factsPage, wholePage } from "../../../db/documents/page-loader.ts";
import { livesHere } from "../../../db/local-shard.ts";
import { type FolderPage, scanFolder } from "../../../db/ranges/folders.ts";
import { toJson, type View } from "../../../db/values/json.ts";
import { besideShown } from "../../../db/values/record-line.ts";
import type { RecordView } from "../../../db/values/record-view.ts";
import { JSON_TYPE, shownView, sizeBytes } from "../../../db/values/values.ts";
import { type Page, type PartitionSeen, Unavailable } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import { countWithin, type RuleRanges, scanning } from "../../../security/auth/covered-keys.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, addSession, baseHeaders } from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, type Query } from "../request/request.ts";

/** A page also ends at this size, whatever its limit, because it is built in memory. */
export const PAGE_BYTES = 4 * 2 ** 20;
const LIST_PARAMETERS = ["prefix", "delimiter", "limit", "cursor", "values", "partial", "r", "timeoutMs"];

/** `GET /v1/kv`. */
export async function listBuckets(api: Api, call: HttpRequest, query: Query): Promise<BufferedResponse> {
  checkParameters(query, []);
  const buckets: { bucket: string; rows: number }[] = (await api.replica.buckets()).filter(
    ({ bucket }) => !bucket.startsWith("$") && call.caller.may("read", bucket),
  );
  for (const bucket of call.caller.ruledBuckets) {
    if (!livesHere(api, bucket) || api.replica.owners.destroyed.has(bucket)) continue;
    const rows = await countWithin(api.replica, call.caller.keyRanges("read", bucket), bucket);
    if (rows > 0) buckets.push({ bucket, rows });
  }
  buckets.sort((a, b) => compareText(a.bucket, b.bucket));
  const view: View = { buckets: buckets.map(({ bucket, rows }) => ({ bucket, records: rows })) };
  return { status: 200, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE }, body: toJson(view) };
}

/** What a client asks of a listing. */
export interface Listing {
  readonly bucket: string;
  readonly prefix: string;
  /** Empty if the listing has no folders. */
  readonly delimiter: string;
  readonly limit: number;
  readonly withValues: boolean;
  /** True if a page may lack the keys of shards that can't answer. */
  readonly isPartial: boolean;
  readonly after: string | undefined;
}

export function listingOf({ tokens }: Api, bucket: string, query: Query): Listing {
  checkParameters(query, LIST_PARAMETERS);
  const prefix = query.get("prefix") ?? "";
  const limit = integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 });
  const withValues = flagOf(query, "values");
  const delimiter = query.get("delimiter") ?? "";
  const cursor = query.get("cursor");
  const after = cursor === undefined ? undefined : tokens.openCursor(scopeOf({ bucket, prefix, delimiter }), cursor)[0];
  return { bucket, prefix, delimiter, limit, withValues, isPartial: flagOf(query, "partial"), after };
}

function scopeOf({ bucket, prefix, delimiter }: Pick<Listing, "bucket" | "prefix" | "delimiter">): string {
  return `list\0${bucket}\0${prefix}${delimiter && `\0${delimiter}`}`;
}

/** One page of a listing in one replica. */
export interface KeyPage {
  readonly folders: readonly string[] | undefined;
  readonly items: readonly { readonly key: string; readonly view: View }[];
  /** The next page begins after this key; null if this page ends the listing. */
  readonly next: string | null;
  readonly seen: readonly PartitionSeen[];
}

/** To be called after a scan. A replica hides a bucket as soon as it has moved away, so the scan may have missed keys. */
export function mustLiveHere(api: Api, bucket: string): void {
  if (!livesHere(api, bucket)) throw new Unavailable("moved", `bucket ${bucket} has just moved: try again`);
}

export async function readKeyPage(
  api: Api,
  listing: Omit<Listing, "isPartial">,
  ranges: RuleRanges,
  maxBytes: number,
): Promise<KeyPage> {
  const { bucket, prefix, delimiter, limit, withValues, after } = listing;
  const range = { bucket, prefix, limit, maxBytes };
  const from = after === undefined ? range : { ...range, after };
  const own = scanning(api.replica, ranges);
  const found: Page & Partial<FolderPage> =
    delimiter === "" ? await own.scan(from) : await scanFolder(own, from, delimiter);
  mustLiveHere(api, bucket);
  const { rows, next } = withValues ? await wholePage(api, found) : factsPage(api, found);
  return {
    folders: found.folders,
    items: rows.map(({ row, facts }) => ({ key: row.key, view: itemView(row, facts, withValues) })),
    next: next?.key ?? null,
    seen: rows.map(({ row }) => ({ partition: row.partition, vector: row.sessionVector })),
  };
}

/** @param missing the shards whose keys the page lacks */
export function keyPageJson(
  api: Api,
  listing: Listing,
  { folders, items, next }: Omit<KeyPage, "seen">,
  missing: readonly string[] = [],
): string {
  return toJson({
    bucket: listing.bucket,
    prefix: listing.prefix,
    folders,
    items: items.map(({ view }) => view),
    complete: next === null,
    cursor: next === null ? undefined : api.tokens.cursor(scopeOf(listing), [next]),
    missing: listing.isPartial ? missing : undefined,
  });
}

/** `GET /v1/kv/{bucket}`: keys in the order of their UTF-8 bytes. */
export async function listKeys(api: Api, call: HttpRequest, bucket: string, query: Query): Promise<BufferedResponse> {
  const listing = listingOf(api, bucket, query);
  const before = await meetSession(api, contextOf(call, query), { bucket });
  const page = await readKeyPage(api, listing, call.caller.keyRanges("read", bucket), PAGE_BYTES);
  const headers = { ...baseHeaders(api, call), "content-type": JSON_TYPE, "starling-staleness": api.staleness() };
  addSession(api, headers, before, page.seen);
  return { status: 200, headers, body: keyPageJson(api, listing, page) };
}

function itemView({ key }: RowKey, facts: RecordView, withValue: boolean): View {
  const { shown, conflict, expires, lacksDocument } = facts;
  return {
    key,
    type: shown.type,
    // A document is read only if its value is asked for.
    sizeBytes: shown.type === "document" && lacksDocument ? undefined : sizeBytes(shown),
    contentType: shown.type === "register" ? shown.contentType : undefined,
    conflict: conflict ?? undefined,
    expires,
    value: withValue ? shownView(shown) : undefined,
    siblings: withValue && facts.needsPerson ? besideShown(facts) : undefined,
  };
}
