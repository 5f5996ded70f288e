import type { ResponseOf } from "../../api/http/response-types.ts";

/** The shards and homes whose conflicts are missing from a response about all buckets. */
export type Gaps = Pick<ResponseOf<"GET /v1/conflicts">, "missing" | "elsewhere">;

/** Accumulates gaps across pages, because a shard may fail for only one page. */
export function joinGaps(before: Gaps, { missing = [], elsewhere = before.elsewhere }: Gaps): Gaps {
  const shards = [...new Set([...(before.missing ?? []), ...missing])];
  return { ...(shards.length > 0 && { missing: shards }), ...(elsewhere && { elsewhere }) };
}

/** A sentence for each kind of gap. */
export function describeGaps({ missing, elsewhere }: Gaps): string[] {
  return [
    ...(missing ? [`the conflicts of shard ${missing.join(", ")} are left out: no holder responds`] : []),
    ...(elsewhere ? [`the conflicts of home ${elsewhere.join(", ")} are left out: use a node in its regions`] : []),
  ];
}
