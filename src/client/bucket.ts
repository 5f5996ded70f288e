import { changesOf } from "./changes.ts";
import { type BucketName, type Codec, decoded, encoded } from "./codec.ts";
import { StarlingError } from "./errors.ts";
import { refused, toJson } from "./json.ts";
import { type Digits, opsWithDigits } from "./large-integers.ts";
import { FILE_HOST, withUploads } from "./online-files.ts";
import type { Op } from "./op.ts";
import {
  checkListOptions,
  checkNoMore,
  checkNoTerms,
  checkObject,
  checkPlainOptions,
  checkPrefix,
  checkTypos,
} from "./options.ts";
import { Record } from "./record.ts";
import { checkFunction, record } from "./recorder.ts";
import type { Place } from "./routes.ts";
import type { ReadOptions, Transport } from "./transport.ts";
import type { ChangesOptions, EntriesOptions, RecordOptions, WriteOptions } from "./types.ts";
import { watch } from "./watch.ts";
import { checkTtl, conditionOf, digitsOf, WITHOUT_VALUE, write } from "./write.ts";

// A handle for one bucket: atomic batches, reads of many keys, and scans that follow cursors. It is untyped here; the public types are in
// types.ts.

type Change = (at: (key: string, options?: RecordOptions) => object) => unknown;

interface Item extends Place, ReturnType<typeof conditionOf> {
  readonly action: "ops" | "delete";
  readonly ops?: readonly Op[];
  readonly ttl?: string;
}

type Draft = Omit<Item, "action"> & { readonly digits?: Digits | undefined };

/** A condition applies to the record as it was before the edit, so a record can have only one condition. */
function checkOneCondition(earlier: Draft, { ifMatch, ifNoneMatch }: ReturnType<typeof conditionOf>): void {
  const isDifferent =
    (earlier.ifMatch ?? earlier.ifNoneMatch) && (earlier.ifMatch !== ifMatch || earlier.ifNoneMatch !== ifNoneMatch);
  if (isDifferent || earlier.ops?.[0]?.op === "delete")
    throw refused(`give ${earlier.key} one condition, where the edit first names it`, "bad-option");
}

/** @param editTtl the TTL of the whole edit, which doesn't apply to the records that the edit deletes */
function itemOf({ ops: given = [], ttl: itemTtl, digits, ...item }: Draft, editTtl?: string, codec?: Codec): Item {
  const ops = opsWithDigits(encoded(codec, item.key, given), digits);
  const ttl = itemTtl ?? editTtl;
  checkTtl(ttl);
  if (!ops.some(({ op }) => op === "delete")) return { action: "ops", ...item, ops, ...(ttl && { ttl }) };
  if (itemTtl || ops.some(({ op }) => op !== "delete"))
    throw refused(`an edit can't both delete and change ${item.key}`, "bad-edit");
  return { action: "delete", ...item };
}

export function bucketOf(transport: Transport, name: BucketName): unknown {
  const { bucket } = name;
  const changes = (options: ChangesOptions = {}): ReturnType<typeof changesOf> => changesOf(transport, name, options);
  return {
    source: () => ({ ...name, options: transport.options }),
    at: (key: string, ...more: unknown[]) => {
      checkNoMore(more);
      return new Record(transport, name, key);
    },
    edit: async (change: Change, given: WriteOptions = {}) => {
      const { ttl, ...options } = checkObject(given);
      if (options.onlyIf) throw refused("a condition is for one record: pass it to at(key, { onlyIf })", "bad-option");
      const drafts: Draft[] = [];
      const begun = new Map<string, { readonly draft: Draft; readonly edit: object }>();
      const files = record(
        (begin) =>
          checkFunction(change)((key, { onlyIf, ttl: itemTtl, ...others } = {}) => {
            checkNoTerms(others, "belongs to the whole edit");
            const itemOptions = {
              ...(itemTtl !== undefined && { ttl: itemTtl }),
              ...conditionOf(onlyIf, { bucket, key }),
              ...(onlyIf && { digits: digitsOf(onlyIf) }),
            };
            const earlier = begun.get(key);
            if (earlier && onlyIf !== undefined) checkOneCondition(earlier.draft, itemOptions);
            // Nodes check the schema and the condition of each item after the items before it. So one item carries all changes of a record.
            if (earlier && earlier.draft.ops?.[0]?.op !== "delete") {
              Object.assign(earlier.draft, itemOptions);
              return earlier.edit;
            }
            const { ops, edit } = begin();
            const draft = { bucket, key, ops, ...itemOptions };
            begun.set(key, { draft, edit });
            drafts.push(draft);
            return edit;
          }),
        FILE_HOST,
      );
      const items = drafts.map((draft) => itemOf(draft, ttl, name.codec));
      const hasCondition = items.some((item) => item.ifMatch ?? item.ifNoneMatch);
      const request = {
        method: "POST",
        path: "/v1/batch?atomic&",
        body: toJson({ items }),
        headers: WITHOUT_VALUE,
        items,
        needsSession: transport.needs.note(items) || hasCondition,
      };
      // All keys of the batch share a shard. Like a single write, a batch with conditions goes to the first node instead of a holder.
      const place = hasCondition ? undefined : items[0];
      await transport.inTurn(items, (first) =>
        withUploads(transport, items, files, { place, first }, () =>
          write(transport, { ...request, place, first }, options),
        ),
      );
    },
    getAll: (keys: readonly string[], options?: ReadOptions) => getAll(transport, name, keys, options),
    entries: (prefix?: string, options?: EntriesOptions) => entriesOf(transport, name, prefix, options),
    changes,
    watch: (prefix: string, onChange: () => void, options: object = {}) => {
      checkPlainOptions(options, "");
      checkListOptions(options);
      return watch(changes, prefix, onChange);
    },
  };
}

/** The most records that a node sends in one page. */
const PAGE_RECORDS = 1_000;

interface Page {
  readonly items: readonly { readonly key: string; readonly value: unknown }[];
  readonly cursor?: string;
}

async function* entriesOf(
  transport: Transport,
  { bucket, codec }: BucketName,
  prefix = "",
  given: EntriesOptions = {},
): AsyncGenerator<[string, unknown], void> {
  checkPrefix(prefix);
  const { reverse = false, after = "", limit = Number.POSITIVE_INFINITY, ...options } = checkObject(given);
  checkListOptions(options);
  checkTypos(given, "reverse after limit");
  if (typeof reverse !== "boolean") throw refused("reverse is true or false", "bad-option");
  if (typeof after !== "string") throw refused("after is a key", "bad-option");
  if (!(limit >= 0 && Math.floor(limit) === limit)) throw refused("limit is a whole number from 0 on", "bad-option");
  const range = `prefix=${encodeURIComponent(prefix)}${reverse ? "&reverse" : ""}`;
  for (let left = limit, next = after && `&after=${encodeURIComponent(after)}`; left > 0;) {
    const path = `/v1/kv/${encodeURIComponent(bucket)}?values&limit=${Math.min(left, PAGE_RECORDS)}&${range}${next}`;
    const page = await transport.read({ method: "GET", path }, options);
    const { items, cursor } = (await page.json()) as Page;
    for (const { key, value } of items) yield [key, decoded(codec, key, value)];
    if (!cursor) return;
    left -= items.length;
    next = `&cursor=${cursor}`;
  }
}

interface GetResult {
  readonly value?: unknown;
  readonly problem?: { readonly type: string; readonly status: number; readonly detail: string };
}

async function getAll(
  transport: Transport,
  { bucket, codec }: BucketName,
  keys: readonly string[],
  options?: ReadOptions,
): Promise<Map<string, unknown>> {
  const body = toJson({ items: keys.map((key) => ({ action: "get", bucket, key })) });
  const headers = { "content-type": "application/json" };
  const request = { method: "POST", path: "/v1/batch?", headers, body, isQuery: true };
  const { results } = (await (await transport.read(request, options)).json()) as { results: readonly GetResult[] };
  const values = new Map<string, unknown>();
  for (const [i, { problem, value }] of results.entries()) {
    const key = keys[i] as string;
    if (!problem) values.set(key, decoded(codec, key, value));
    else if (problem.status !== 404) throw new StarlingError(problem.type, problem.detail, problem.status, problem);
  }
  return values;
}
