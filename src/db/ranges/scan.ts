import { z } from "@hono/zod-openapi";
import { addSessionOfShards, baseHeaders } from "../../api/http/handler/api.ts";
import { askPart, type PartCall } from "../../api/http/homes/records/parts.ts";
import type { ShardCalls } from "../../api/http/homes/shard-calls.ts";
import type { Way } from "../../api/http/homes/way.ts";
import { keyPageJson, type Listing, listingOf, PAGE_BYTES, readKeyPage } from "../../api/http/records/listing.ts";
import { contextOf } from "../../api/http/request/context.ts";
import { type HttpRequest, parseQuery } from "../../api/http/request/request.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import type { PartitionSeen } from "../../replica/api.ts";
import type { BufferedResponse } from "../../runtime/env/env.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { meetSession, sessionOf } from "../consistency/session.ts";
import { joinSeen } from "../consistency/tokens.ts";
import {
  noteMissing,
  type Refusal,
  seenFrom,
  shardsMissing,
  shardsOfPrefix,
  unsettledText,
  whileUnmoved,
} from "../router/fan-out.ts";
import { type Entry, MergedScan, type Scan } from "../router/merged-scan.ts";
import { RawJson, toJson } from "../values/json.ts";
import { JSON_TYPE } from "../values/values.ts";

// `GET /v1/kv/{bucket}` for a bucket in a home. A cursor names a key, as for any bucket, so it is valid at each node and after a move.

export const rangeSchema = z.object({
  bucket: z.string(),
  prefix: z.string(),
  after: z.string().optional(),
  limit: z.int().min(1),
  maxBytes: z.int().min(1),
});

/** Values travel as JSON text, so that each digit of a number stays. */
export const stretchSchema = z.object({
  entries: z.array(z.tuple([z.string(), z.string().nullable()]).readonly()).readonly(),
  next: z.string().nullable(),
});

const question = rangeSchema.extend({ delimiter: z.string(), withValues: z.boolean() });
const answer = stretchSchema.extend({ seen: z.string(), staleness: z.string() });

export const KEY_PAGE: PartCall<z.infer<typeof question>, z.infer<typeof answer>> = {
  name: "key-page",
  question,
  answer,
  async run(api, call, { maxBytes, after, ...listing }) {
    const ranges = call.caller.keyRanges("read", listing.bucket);
    await mustBeReadable(api);
    await meetSession(api, contextOf(call, parseQuery(call.search)), listing);
    const { folders = [], items, next, seen } = await readKeyPage(api, { ...listing, after }, ranges, maxBytes);
    const entries = [
      ...folders.map((name): Entry => [name, null]),
      ...items.map(({ key, view }): Entry => [key, toJson(view)]),
    ];
    return { entries, next, seen: unsettledText(api, joinSeen(seen)), staleness: api.staleness() };
  },
};

export const listKeysOfHome: Way = (calls, { call, named }) => {
  const listing = listingOf(calls.api, named, parseQuery(call.search));
  return whileUnmoved(calls.router, () => mergedPage(calls, call, listing));
};

async function mergedPage(calls: ShardCalls, call: HttpRequest, listing: Listing): Promise<BufferedResponse> {
  const { api } = calls;
  const { bucket, prefix, delimiter, withValues, limit } = listing;
  const before = sessionOf(api, contextOf(call));
  const missing = new Map<string, Refusal>();
  const seen: PartitionSeen[] = [];
  const ages: string[] = [];
  const scanOf =
    (shard: Shard): Scan =>
    async (after, size) => {
      const question = { bucket, prefix, delimiter, withValues, after, ...size };
      const part = await askPart(calls, KEY_PAGE, { shard, call, question }).catch(noteMissing(missing, shard));
      if (!part) return { entries: [], next: null };
      seen.push(...seenFrom(part.seen));
      ages.push(part.staleness);
      return part;
    };
  const scan = new MergedScan(shardsOfPrefix(calls.router, bucket, prefix).map(scanOf), listing.after);
  const { entries, next } = await scan.page({ limit, maxBytes: PAGE_BYTES });
  if (missing.size > 0 && !listing.isPartial)
    throw shardsMissing(missing, ", or add ?partial to get the keys of the other shards");
  const folders = delimiter === "" ? undefined : entries.flatMap(([name, text]) => (text === null ? [name] : []));
  const items = entries.flatMap(([key, text]) => (text === null ? [] : [{ key, view: new RawJson(text) }]));
  const staleness = missing.size > 0 ? "unknown" : oldestOf(ages);
  const headers = { ...baseHeaders(api, call), "content-type": JSON_TYPE, "starling-staleness": staleness };
  await addSessionOfShards(api, headers, before, seen);
  return {
    status: 200,
    headers,
    body: keyPageJson(api, listing, { folders, items, next }, [...missing.keys()].sort()),
  };
}

/** @param ages values of the header `Starling-Staleness` */
function oldestOf(ages: readonly string[]): string {
  const oldestMs = Math.max(...ages.map((age) => Number.parseInt(age, 10)));
  return Number.isNaN(oldestMs) ? "unknown" : `${oldestMs}ms`;
}
