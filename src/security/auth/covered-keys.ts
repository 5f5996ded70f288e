import { z } from "@hono/zod-openapi";
import { utf8 } from "../../kernel/bytes.ts";
import { fnv1a } from "../../kernel/hashing.ts";
import { isIn, type RuleRange, type RuleRanges, under } from "../../kernel/key-ranges.ts";
import type { Page, ReplicaApi } from "../../replica/api.ts";
import { compareUtf8 } from "../../storage/key-order.ts";

// The key ranges of one bucket that a caller's rules cover, and scans that read no other keys.

export { isIn, type RuleRange, type RuleRanges, under };

export const rangesSchema: z.ZodType<readonly RuleRange[]> = z.array(
  z.object({ prefix: z.string(), isExact: z.boolean() }),
);

/** @param pattern with its claims filled in */
export function rangeOf(pattern: string): RuleRange {
  return { prefix: pattern, isExact: pattern !== "" && !pattern.endsWith("/") };
}

export function covers(ranges: RuleRanges | undefined, key: string): boolean {
  if (!ranges) return true;
  // Ranges are sorted and don't overlap, so only the last one that doesn't begin after the key can have it.
  let [low, high] = [0, ranges.length];
  while (high - low > 1) {
    const middle = (low + high) >>> 1;
    if (compareUtf8(ranges[middle]?.prefix ?? "", key) <= 0) low = middle;
    else high = middle;
  }
  const range = ranges[low];
  return range !== undefined && isIn(range, key);
}

export function disjoint(ranges: readonly RuleRange[]): RuleRange[] {
  const kept: RuleRange[] = [];
  for (const range of ranges.toSorted((a, b) => compareUtf8(a.prefix, b.prefix))) {
    const last = kept.at(-1);
    if (!last || !isIn(last, range.prefix)) kept.push(range);
  }
  return kept;
}

/** Cached, because each token of a stream contains the fingerprint, and a caller may have thousands of ranges. */
const fingerprints = new WeakMap<readonly RuleRange[], number>();

/** A fingerprint of the ranges: 0 for the whole bucket. Different ranges very likely have different fingerprints. */
export function rangesFingerprint(ranges: RuleRanges | undefined): number {
  if (!ranges) return 0;
  const fingerprint = fingerprints.get(ranges) ?? 1 + fnv1a(utf8(JSON.stringify(ranges.map(({ prefix }) => prefix))));
  fingerprints.set(ranges, fingerprint);
  return fingerprint;
}

type Scanner = Pick<ReplicaApi, "scan">;

/** A view of the replica with only the keys in these ranges. No page and no page boundary depends on any other key. */
export function scanning(replica: Scanner, ranges: RuleRanges | undefined): Scanner {
  if (!ranges) return replica;
  return {
    async scan(request) {
      const covered = under(ranges, request.prefix);
      if (covered === null) return replica.scan(request);
      const { bucket, after, limit, isReverse } = request;
      const remaining = covered.filter((range) => after === undefined || !isPassed(range, after, isReverse));
      if (isReverse) remaining.reverse();
      const rows: Page["rows"][number][] = [];
      let bytes = 0;
      for (const { prefix, isExact } of remaining) {
        const last = rows.at(-1);
        if (last && (rows.length >= limit || bytes >= request.maxBytes))
          return { rows, next: { bucket, key: last.key } };
        const bounds = { limit: isExact ? 1 : limit - rows.length, maxBytes: request.maxBytes - bytes };
        // An exact key is the first with its prefix, so it is read forwards.
        const from = isExact ? {} : { isReverse, ...(after?.startsWith(prefix) && { after }) };
        const page = await replica.scan({ bucket, prefix, ...bounds, ...from });
        const matching = isExact ? page.rows.filter(({ key }) => key === prefix) : page.rows;
        rows.push(...matching);
        if (!isExact && page.next) return { rows, next: page.next };
        for (const row of matching) bytes += sizeOfRead(row);
      }
      return { rows, next: null };
    },
  };
}

/** Counts the records in these ranges. The store counts only whole buckets, so each record is read. */
export async function countWithin(replica: Scanner, ranges: RuleRanges, bucket: string): Promise<number> {
  let records = 0;
  for (let after: string | null | undefined; after !== null;) {
    const request = { bucket, prefix: "", limit: 500, maxBytes: 2 ** 20, ...(after !== undefined && { after }) };
    const { rows, next }: Page = await scanning(replica, ranges).scan(request);
    records += rows.length;
    after = next?.key ?? null;
  }
  return records;
}

function isPassed(range: RuleRange, after: string, isReverse: boolean | undefined): boolean {
  if (isReverse) return compareUtf8(range.prefix, after) >= 0;
  return compareUtf8(range.prefix, after) <= 0 && (range.isExact || !after.startsWith(range.prefix));
}

/** About how many bytes a record's values have. */
export function sizeOfRead({ row }: Pick<Page["rows"][number], "row">): number {
  let bytes = 0;
  for (const { content } of row.cells.values())
    bytes +=
      content.kind === "register" ? content.bytes.length : content.kind === "element" ? content.element.length : 16;
  return bytes;
}
