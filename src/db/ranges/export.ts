import type { z } from "@hono/zod-openapi";
import { noteAct } from "../../api/http/handler/api.ts";
import { askPart, type PartCall } from "../../api/http/homes/records/parts.ts";
import type { ShardCalls } from "../../api/http/homes/shard-calls.ts";
import type { Way } from "../../api/http/homes/way.ts";
import { lineOf, linesResponse, PAGE_BYTES, PAGE_ROWS } from "../../api/http/records/export.ts";
import { contextOf } from "../../api/http/request/context.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../api/http/request/request.ts";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import { utf8 } from "../../core/kernel/bytes.ts";
import { scanning } from "../../security/auth/covered-keys.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import { checkBucket } from "../keys.ts";
import {
  fromEach,
  hasMoved,
  prefixToNote,
  shardsMissing,
  shardsOfPrefix,
  stateNow,
  unlessMoved,
  whileUnmoved,
} from "../router/fan-out.ts";
import { type Entry, MergedScan, type Scan, type Stretch } from "../router/merged-scan.ts";
import { countRecords } from "./bucket-counts.ts";
import { rangeSchema, stretchSchema } from "./scan.ts";
import { mustLiveHere } from "./shards.ts";

// `GET /v1/export` in a cluster with homes. Each page is a question of its own, so any holder can answer the next one.

/** A page has rows for up to this many shards, so that a question to one of many shards is still worth its round trip. */
const FULL_PARTS = 4;

export const EXPORT_PAGE: PartCall<z.infer<typeof rangeSchema>, Stretch> = {
  name: "export-page",
  question: rangeSchema,
  answer: stretchSchema,
  async run(api, call, { after, ...range }) {
    call.caller.mustAnyRecord("read", range.bucket);
    const own = scanning(api.replica, call.caller.keyRanges("read", range.bucket));
    await mustBeReadable(api);
    const { rows, next } = await own.scan(after === undefined ? range : { ...range, after });
    mustLiveHere(api, range.bucket);
    const entries: Entry[] = [];
    let bytes = 0;
    for (const row of rows) {
      const line = await lineOf(api, row);
      if (line === null) continue;
      entries.push([row.key, line]);
      bytes += line.length;
      // The size of a document is not that of its row.
      if (bytes >= range.maxBytes) return { entries, next: row.key };
    }
    return { entries, next: next?.key ?? null };
  },
};

export const exportOfHomes: Way = (calls, { call }) => {
  const query = parseQuery(call.search);
  checkParameters(query, ["bucket", "prefix"]);
  const [named, prefix] = [query.get("bucket"), query.get("prefix") ?? ""];
  if (named === undefined) return exportAll(calls, call, prefix);
  // A bucket without a home goes this way too, because it may move while it is read.
  return exportOne(calls, call, checkBucket(named), prefix);
};

async function exportOne(calls: ShardCalls, call: HttpRequest, bucket: string, prefix: string): Promise<Response> {
  // Once the answer has begun, it can't name a missing shard any more.
  const question = { bucket, prefix, limit: 1, maxBytes: 1 };
  await whileUnmoved(calls.router, () =>
    fromEach(shardsOfPrefix(calls.router, bucket, prefix), (shard) =>
      askPart(calls, EXPORT_PAGE, { shard, call, question }),
    ),
  );
  return answer(calls, call, { buckets: [bucket], prefix, leftOut: [] });
}

async function exportAll(calls: ShardCalls, call: HttpRequest, prefix: string): Promise<Response> {
  const { records, missing, leftOut } = await countRecords(calls.router, contextOf(call));
  if (missing.size > 0) throw shardsMissing(missing, ", or export the other buckets by name");
  const buckets = [...records.keys()].filter((bucket) => !calls.api.replica.owners.destroyed.has(bucket));
  return answer(calls, call, { buckets, prefix, leftOut });
}

interface Exported {
  readonly buckets: readonly string[];
  readonly prefix: string;
  /** The homes whose buckets this node must not export. */
  readonly leftOut: readonly string[];
}

function answer(calls: ShardCalls, call: HttpRequest, { buckets, prefix, leftOut }: Exported): Response {
  noteAct(calls.api, call, "export", {
    buckets: buckets.slice(0, 100),
    ...prefixToNote(calls.router, buckets, prefix),
  });
  async function* pages(): AsyncGenerator<Uint8Array, undefined> {
    for (const bucket of buckets) yield* pagesOf(calls, call, bucket, prefix);
  }
  return linesResponse(calls.api, call, pages(), leftOut.length > 0 ? { "starling-left-out": leftOut.join(", ") } : {});
}

async function* pagesOf(
  calls: ShardCalls,
  call: HttpRequest,
  bucket: string,
  prefix: string,
): AsyncGenerator<Uint8Array> {
  let after: string | null | undefined;
  // If the bucket moves, the export goes on after the same key in the new shards.
  while (after !== null) {
    const state = stateNow(calls.router);
    const scanOf =
      (shard: Shard): Scan =>
      async (from, size) => {
        const question = { bucket, prefix, after: from, ...size };
        const part = await unlessMoved(calls.router, state, () =>
          askPart(calls, EXPORT_PAGE, { shard, call, question }),
        );
        return part ?? { entries: [], next: null };
      };
    const shards = shardsOfPrefix(calls.router, bucket, prefix);
    const scan: MergedScan = new MergedScan(shards.map(scanOf), after);
    const parts = Math.min(FULL_PARTS, shards.length);
    while (after !== null) {
      const page: Stretch = await scan.page({ limit: parts * PAGE_ROWS, maxBytes: parts * PAGE_BYTES });
      // The page may lack keys then: the old home deletes its copy.
      if (hasMoved(calls.router, state)) break;
      if (page.entries.length > 0) yield utf8(page.entries.map(([, line]) => `${line}\n`).join(""));
      after = page.next;
    }
  }
}
