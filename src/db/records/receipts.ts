import { z } from "zod";
import { EVERYWHERE, shardNumbered } from "../../cluster/placement/shard-map.ts";
import { present } from "../../kernel/assert.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import { parseBody } from "../../runtime/transport/frames.ts";
import type { DurabilityStatus } from "../consistency/durability.ts";
import { durabilityStatusOf } from "../consistency/durability.ts";
import type { Context } from "../context.ts";
import { fromEach } from "../router/fan-out.ts";
import type { Router } from "../router/router.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { jsonIn } from "../router/wire.ts";
import { byShardNumber } from "../tokens/vector-codec.ts";
import { rfc3339 } from "../values/rfc3339.ts";
import { JSON_TYPE } from "../values/values.ts";

// A receipt names writes that missed their consistency level. Nothing is stored for it: any node can query which owners have them now.

/** How long to wait for owners. Reachable owners respond sooner. */
const DEFAULT_TIMEOUT_MS = 1_000;

export interface ReceiptStatus extends DurabilityStatus {
  /** When the receipt was made (RFC 3339). */
  readonly writtenBefore: string;
}

export const spreadSchema = z.object({
  durable: z.record(z.string(), z.int()),
  have: z.array(z.string()),
  missing: z.array(z.string()),
});

/** Joins the durability of writes to several shards. A node has the writes if it has those of each shard that it holds. A region's count
 *  is that of the shard with the fewest replicas there. */
export function joinSpreads(spreads: readonly DurabilityStatus[]): DurabilityStatus {
  const durable = new Map<string, number>();
  for (const [region, replicas] of spreads.flatMap((spread) => Object.entries(spread.durable)))
    durable.set(region, Math.min(replicas, durable.get(region) ?? replicas));
  const missing = new Set(spreads.flatMap((spread) => spread.missing));
  const have = new Set(spreads.flatMap((spread) => spread.have).filter((node) => !missing.has(node)));
  return { durable: Object.fromEntries(durable), have: [...have].sort(), missing: [...missing].sort() };
}

/** A holder's response. Between nodes it has the same form as that of the public route, which names the responding node. */
interface ShardStatus extends ReceiptStatus {
  readonly by?: { readonly node: string; readonly region: string; readonly requestId: string };
}

const statusSchema = z.object({ writtenBefore: z.string(), ...spreadSchema.shape });

export const RECEIPT: ShardOp<string, ShardStatus> = {
  name: "get /v1/receipts/{id}",
  isRead: true,
  codec: {
    request: (id) => ({ named: id, path: `/v1/receipts/${id}`, headers: { "content-type": JSON_TYPE } }),
    input: ({ named }) => named,
    reply: ({ by, ...status }) => ({
      status: 200,
      headers: {
        "cache-control": "no-cache",
        "content-type": JSON_TYPE,
        ...(by && { "starling-node": by.node, "starling-region": by.region, "starling-request-id": by.requestId }),
        "x-content-type-options": "nosniff",
      },
      body: JSON.stringify(status),
    }),
    output: ({ body }) => parseBody(statusSchema, jsonIn(body)),
  },
  async run(local, { timeoutMs = DEFAULT_TIMEOUT_MS, requestId }, id) {
    const { wrote, atMs } = local.tokens.receipts.open(id);
    const { durability, owners, node, region } = local.replica;
    owners.mustServe();
    await durability.refresh(wrote, timeoutMs);
    return { writtenBefore: rfc3339(atMs), ...durabilityStatusOf(local, wrote), by: { node, region, requestId } };
  },
};

/** The numbers of a receipt's partitions name its shards. The receipt of a batch may name several. */
export async function checkReceipt(
  router: Router,
  { caller, requestId, from, timeoutMs }: Context,
  id: string,
): Promise<ReceiptStatus> {
  const { tokens, plane } = router.everywhere;
  const context = { caller, requestId, from, timeoutMs };
  const { wrote, atMs } = tokens.receipts.open(id);
  const parts = byShardNumber(wrote);
  if ([...parts.keys()].every((number) => number === EVERYWHERE.number)) {
    const { by: _, ...status } = await router.one(EVERYWHERE, RECEIPT, context, id);
    return status;
  }
  const shards = [...parts.keys()].map((number) => {
    const shard = plane.state && shardNumbered(plane.state, number);
    if (!shard)
      throw new ProblemError("not-found", "this receipt names a home that was removed, or is too new for this node");
    return shard;
  });
  const spreads = await fromEach(shards, (shard) => {
    const part = present(
      tokens.receipts.issue(parts.get(shard.number) ?? [], atMs),
      "a part is shorter than the whole",
    );
    return router.one(shard, RECEIPT, context, part, { isAboutShard: true });
  });
  return { writtenBefore: rfc3339(atMs), ...joinSpreads(spreads) };
}
