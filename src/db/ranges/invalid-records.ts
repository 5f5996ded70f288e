import type { z } from "zod";
import type { Shard } from "../../cluster/placement/shard-map.ts";
import { nameOfHome } from "../../core/metadata/generations.ts";
import { homeOf } from "../../core/metadata/homes.ts";
import { schemaText } from "../../core/metadata/record-schemas.ts";
import { placeOfPolicy } from "../../core/metadata/state.ts";
import { stepsCounted, turnsOf } from "../../runtime/async/counted-work.ts";
import { scanning } from "../../security/auth/covered-keys.ts";
import { compareUtf8 } from "../../storage/key-order.ts";
import type { RowKey } from "../../storage/store.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import { type LocalShard, stateOf } from "../local-shard.ts";
import { homesLeftOut, noteMissing, type Refusal, shardsMissing, shardsOfPrefix } from "../router/fan-out.ts";
import { type Entry, pagesOver, type Scan, type ScanPage } from "../router/merged-scan.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { asIs, jsonCodec } from "../router/wire.ts";
import { STEPS_MAX } from "../schemas/budget.ts";
import { type RecordCheck, recordCheckOf } from "../schemas/record-check.ts";
import { type ActiveSchema, schemasOf } from "../schemas/validator.ts";
import { type Violation, violationText } from "../schemas/violation.ts";
import { RawJson, toJson } from "../values/json.ts";
import { type KeyPrefix, rangeSchema, stretchSchema } from "./scan.ts";
import { isEverywhere, mustLiveHere, readUnmoved } from "./shards.ts";

// Finds the stored records that fail their schema, or a trial schema that is not set yet. There is no index of them, because merges don't
// validate. Each page checks a range of records, so a page may be empty although more pages follow.

/** The most records that one page checks, and about the most bytes that a shard reads for it. */
export const PAGE_RECORDS = 2_000;
const PAGE_BYTES = 2 ** 20;
/** The most prefixes that one page scans. */
const PAGE_RANGES = 16;

export interface InvalidRequest {
  /** Without a bucket, all buckets with a schema are read. */
  readonly bucket?: string | undefined;
  readonly prefix: string;
  /** The text of a schema to check against, as if it were set for this bucket and prefix. */
  readonly trial?: string | undefined;
  readonly limit: number;
  /** True if a page may omit the records of unavailable shards. */
  readonly isPartial: boolean;
  readonly cursor?: string | undefined;
}

export interface InvalidPage {
  /** By bucket and key. */
  readonly items: readonly RawJson[];
  /** The records that this page has checked, valid or not. */
  readonly checked: number;
  /** Null if this page ends the scan. */
  readonly cursor: string | null;
  /** The shards that did not respond. */
  readonly missing: readonly string[];
  /** The homes whose records this node must not show. */
  readonly leftOut: readonly string[];
}

export class InvalidRecords {
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
    router.serve(CHECKED_PAGE);
  }

  /** One page of the invalid records that the caller may read. */
  async page(context: Context, request: InvalidRequest): Promise<InvalidPage> {
    const { tokens } = this.#router.everywhere;
    const scope = `invalid\0${request.bucket ?? ""}\0${request.prefix}\0${request.trial ?? ""}`;
    const [bucket, prefix = "", key] = request.cursor === undefined ? [] : tokens.cursors.open(scope, request.cursor);
    const from = bucket === undefined ? undefined : { bucket, prefix, after: key || undefined };
    const { ranges, leftOut } = this.#rangesOf(context, request);
    const missing = new Map<string, Refusal>();
    const items: RawJson[] = [];
    let checked = 0;
    let next: string[] | null = null;
    for (const [i, range] of remaining(ranges, from).entries()) {
      if (i === PAGE_RANGES || items.length === request.limit || checked >= PAGE_RECORDS) {
        next = [range.bucket, range.prefix, range.after ?? ""];
        break;
      }
      const pageRequest = { ...range, trial: request.trial, limit: PAGE_RECORDS - checked };
      const page = truncatePage(await this.#gather(context, pageRequest, missing), request.limit - items.length);
      checked += page.entries.filter(([, text]) => text !== UNCHECKED).length;
      for (const [, text] of page.entries) if (isInvalid(text)) items.push(new RawJson(text));
      if (page.next === null) continue;
      next = [range.bucket, range.prefix, page.next];
      break;
    }
    if (missing.size > 0 && !request.isPartial)
      throw shardsMissing(missing, ", or add ?partial to check the records of the other shards");
    const cursor = next && tokens.cursors.issue(scope, next);
    return { items, checked, cursor, missing: [...missing.keys()].sort(), leftOut };
  }

  /** The ranges of keys that have a schema, sorted, and without overlaps. */
  #rangesOf(
    { caller }: Context,
    { bucket, prefix, trial }: InvalidRequest,
  ): { ranges: KeyPrefix[]; leftOut: string[] } {
    const { everywhere } = this.#router;
    const state = stateOf(everywhere);
    const within = (name: string): KeyPrefix[] =>
      checkedPrefixes(schemasOf(state, name), prefix).map((checked) => ({ bucket: name, prefix: checked }));
    if (bucket !== undefined) {
      caller.mustAnyRecord("read", bucket);
      return { ranges: trial === undefined ? within(bucket) : [{ bucket, prefix }], leftOut: [] };
    }
    const refusing = homesLeftOut(this.#router, state);
    const homeNameOf = (range: KeyPrefix): string => nameOfHome(homeOf(state, range.bucket)?.home ?? "");
    const ranges = [...new Set([...state.schemas.values()].map((schema) => schema.bucket))]
      .filter((name) => caller.mayAnyRecord("read", name) && !everywhere.replica.owners.destroyed.has(name))
      .sort()
      .flatMap(within);
    return {
      ranges: ranges.filter((range) => !refusing.includes(homeNameOf(range))),
      leftOut: refusing.filter((home) => ranges.some((range) => homeNameOf(range) === home)),
    };
  }

  #gather(
    context: Context,
    pageRequest: Omit<PageRequest, "maxBytes">,
    missing: Map<string, Refusal>,
  ): Promise<ScanPage> {
    const router = this.#router;
    return readUnmoved(router, () => {
      const shards = shardsOfPrefix(router, pageRequest.bucket, pageRequest.prefix);
      const scanOf =
        (shard: Shard): Scan =>
        async (after, { limit }) => {
          const part = router.one(shard, CHECKED_PAGE, context, { ...pageRequest, after, limit, maxBytes: PAGE_BYTES });
          const page = await (isEverywhere(shards) ? part : part.catch(noteMissing(missing, shard)));
          return page ?? { entries: [], next: null };
        };
      return pagesOver(shards.map(scanOf), pageRequest.after).page({ limit: pageRequest.limit, maxBytes: PAGE_BYTES });
    });
  }
}

type ScanRange = KeyPrefix & { readonly after?: string | undefined };

/** The ranges that a scan has not yet passed. Schemas may have changed since its last page, so this compares keys, not ranges. */
function remaining(ranges: readonly KeyPrefix[], from: ScanRange | undefined): readonly ScanRange[] {
  if (!from) return ranges;
  const reached = from.after ?? from.prefix;
  return ranges.flatMap((range): ScanRange[] => {
    if (range.bucket !== from.bucket) return range.bucket > from.bucket ? [range] : [];
    if (reached.startsWith(range.prefix)) return [{ ...range, after: from.after }];
    return compareUtf8(range.prefix, reached) > 0 ? [range] : [];
  });
}

/** The shortest prefixes that cover all keys under `prefix` that a schema checks. */
function checkedPrefixes(schemas: readonly ActiveSchema[], prefix: string): string[] {
  if (schemas.find((schema) => prefix.startsWith(schema.prefix))?.check) return [prefix];
  const inside = schemas
    .filter((schema) => schema.check && schema.prefix.startsWith(prefix))
    .map((candidate) => candidate.prefix);
  return inside
    .filter((candidate) => !inside.some((other) => other !== candidate && candidate.startsWith(other)))
    .sort(compareUtf8);
}

/** Ends the page with its `limit`th invalid record. */
function truncatePage(page: ScanPage, limit: number): ScanPage {
  let invalidCount = 0;
  const last = page.entries.findIndex(([, text]) => isInvalid(text) && ++invalidCount === limit);
  if (last < 0 || last === page.entries.length - 1) return page;
  return { entries: page.entries.slice(0, last + 1), next: page.entries[last]?.[0] ?? null };
}

// ---- at one shard

// A shard lists every record that it has read, valid or not, so that the merged page has a bounded cost and an exact count.
const VALID = "";
const UNCHECKED = "-";

function isInvalid(text: string | null): text is string {
  return text !== null && text !== VALID && text !== UNCHECKED;
}

const pageRequestSchema = rangeSchema.extend({ trial: schemaText.optional() });
type PageRequest = z.infer<typeof pageRequestSchema>;

/** Each page request of a trial includes the schema, which is compiled only for the first page. */
let lastTrial: { readonly text: string; readonly check: RecordCheck | undefined } | undefined;

function trialCheckOf(text: string): RecordCheck | undefined {
  if (lastTrial?.text !== text) lastTrial = { text, check: recordCheckOf(text) };
  return lastTrial.check;
}

const CHECKED_PAGE: ShardOp<PageRequest, ScanPage> = {
  name: "checked-page",
  isRead: true,
  codec: jsonCodec(asIs(pageRequestSchema), asIs<ScanPage>(stretchSchema)),
  async run(local, { caller }, { after, trial, ...range }) {
    caller.mustAnyRecord("read", range.bucket);
    await mustBeReadable(local);
    const readable = scanning(local.replica, caller.keyRanges("read", range.bucket));
    const { rows, next } = await readable.scan(after === undefined ? range : { ...range, after });
    mustLiveHere(local, range.bucket);
    const schemaOf = schemaFinder(local, range, trial);
    const entries: Entry[] = [];
    const turns = turnsOf(local.env);
    let steps = 0;
    for (const row of rows) {
      const view = local.recordViewOf(row, row);
      if (!view) continue;
      const schema = schemaOf(row);
      while (turns.pause) await turns.pause;
      const start = stepsCounted();
      const violation = turns.run(() => schema?.check?.(view.shown));
      steps += stepsCounted() - start;
      if (schema && violation) entries.push([row.key, itemText(row, schema, violation, view.conflict)]);
      else entries.push([row.key, schema ? VALID : UNCHECKED]);
      // A page may cost a shard about as much as one write.
      if (steps >= STEPS_MAX) return { entries, next: row.key };
    }
    return { entries, next: next?.key ?? null };
  },
};

type Applied = Pick<ActiveSchema, "place" | "check"> & { readonly version?: number };

function itemText({ bucket, key }: RowKey, schema: Applied, violation: Violation, conflict: string | null): string {
  const why = { field: violation.field, detail: violationText(violation) };
  const by = { schema: schema.place, schemaVersion: schema.version };
  return toJson({ bucket, key, ...why, ...by, conflict: conflict ?? undefined });
}

/** A trial schema applies to the same keys as if it were set, so not to keys that have a schema with a longer prefix. */
function schemaFinder(
  local: LocalShard,
  { bucket, prefix }: KeyPrefix,
  trial: string | undefined,
): (row: RowKey) => Applied | undefined {
  const schemas = schemasOf(stateOf(local), bucket);
  const present = ({ key }: RowKey): ActiveSchema | undefined =>
    schemas.find((schema) => key.startsWith(schema.prefix));
  if (trial === undefined)
    return (row) => {
      const schema = present(row);
      return schema?.check && schema;
    };
  const tried = { place: placeOfPolicy({ bucket, prefix: prefix || undefined }), check: trialCheckOf(trial) };
  return (row) => ((present(row)?.prefix.length ?? 0) > prefix.length ? undefined : tried);
}
