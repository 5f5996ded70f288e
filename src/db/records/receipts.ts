import { z } from "@hono/zod-openapi";
import { EVERYWHERE, type Shard, shardNumbered } from "../../../../cluster/placement/shard-map.ts";
import { present } from "../../../../core/kernel/assert.ts";
import { ProblemError } from "../../../../core/kernel/problem-error.ts";
import type { Spread } from "../../../../db/consistency/durability.ts";
import { byShardNumber } from "../../../../db/consistency/vector-codec.ts";
import { fromEach } from "../../../../db/router/fan-out.ts";
import { jsonResponse, rfc3339 } from "../../handler/api.ts";
import type { Way } from "../way.ts";
import { saidIn } from "./parts.ts";

export const spreadSchema: z.ZodType<Spread> = z.object({
  durable: z.record(z.string(), z.int()),
  have: z.array(z.string()),
  missing: z.array(z.string()),
});

/** Where writes to several shards are. A node has them if it has those of each shard that it holds. A region counts the copies of the
 *  shard that has the fewest there. */
export function joinSpreads(spreads: readonly Spread[]): Spread {
  const durable = new Map<string, number>();
  for (const [region, copies] of spreads.flatMap((spread) => Object.entries(spread.durable)))
    durable.set(region, Math.min(copies, durable.get(region) ?? copies));
  const missing = new Set(spreads.flatMap((spread) => spread.missing));
  const have = new Set(spreads.flatMap((spread) => spread.have).filter((node) => !missing.has(node)));
  return { durable: Object.fromEntries(durable), have: [...have].sort(), missing: [...missing].sort() };
}

/** `GET /v1/receipts/{id}`: the numbers of a receipt's partitions name its shards. The receipt of a batch may name several. */
export const getReceiptOfShards: Way = (calls, asked, state) => {
  const { api } = calls;
  const { wrote, atMs } = api.tokens.openReceipt(asked.named);
  const parts = byShardNumber(wrote);
  if ([...parts.keys()].every((number) => number === EVERYWHERE.number)) return null;
  const shards = [...parts.keys()].map((number) => {
    const shard = shardNumbered(state, number);
    if (!shard)
      throw new ProblemError("not-found", "this receipt names a home that was removed, or is too new for this node");
    return shard;
  });
  const ask = async (shard: Shard): Promise<Spread> => {
    const named = present(api.tokens.receipt(parts.get(shard.number) ?? [], atMs), "a part is shorter than the whole");
    return saidIn(spreadSchema, await calls.ask(shard, { ...asked, named }, { isAboutShard: true }));
  };
  return fromEach(shards, ask).then((spreads) =>
    jsonResponse(api, asked.call, { writtenBefore: rfc3339(atMs), ...joinSpreads(spreads) }),
  );
};
