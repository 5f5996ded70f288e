import { z } from "zod";
import type { ControlState } from "../../../core/metadata/state.ts";
import { isTransient } from "../../../replica/types/transient-errors.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Env } from "../../../runtime/env/env.ts";
import { count, parseBody } from "../../../runtime/transport/frames.ts";
import type { PlaneApi } from "../../control-plane/api.ts";
import { Moved, type ShardRpc } from "../../placement/rpc/shard-rpc.ts";
import { allShards, holdersOf, type Shard } from "../../placement/shard-map.ts";
import type { HeldShard } from "../../placement/shards/held-shard.ts";
import type { ShardMade, ShardsRun } from "./runner.ts";

// Fans a request for a backup out to the shards, because only their holders have the data.

export const BACKUP_QUESTION = "backup";

export type HolderResponse = { readonly made: ShardMade } | { readonly reason: string };

/** The head of a request; null asks for an ordinary backup. */
export const requestBody: z.ZodType<{ readonly isFull: boolean } | null | undefined> = z
  .object({ isFull: z.boolean() })
  .nullish();

const text = z.string();
const responseBody = z.union([
  z.object({
    made: z.object({
      shard: text,
      node: text,
      to: text,
      storedBytes: count,
      without: z.array(text),
      keyName: text.optional(),
      loss: text.optional(),
      isFull: z.boolean().optional(),
      damage: text.optional(),
    }),
  }),
  z.object({ reason: text }),
]);

export interface AskingParts {
  readonly env: Pick<Env, "clock">;
  readonly plane: Pick<PlaneApi, "state">;
  readonly shardRpc: Pick<ShardRpc, "call">;
  readonly here: { make(held: HeldShard, isFull: boolean): Promise<HolderResponse> };
  /** Whether to request full backups. */
  readonly isFull: boolean;
}

/** Starts requesting a backup from a holder of each shard. No keys or values are transferred, so any node may send the requests. */
export function requestShardBackups(parts: AskingParts, state: ControlState): ShardsRun {
  const shards = allShards(state);
  const run: ShardsRun = { count: shards.length, isFull: parts.isFull, made: [], failed: [], endedMs: null };
  void mapConcurrently(shards, async (shard) => {
    const response = await backUp(parts, shard);
    if ("made" in response) run.made.push(response.made);
    else run.failed.push({ shard: shard.name, reason: response.reason });
  }).then(() => {
    run.endedMs = parts.env.clock.wallMs();
  });
  return run;
}

/** Calls the nearest holder, and the other holders if the nearest fails. Returns the first reason if all fail. */
async function backUp(parts: AskingParts, shard: Shard): Promise<HolderResponse> {
  const first = await callHolder(parts, shard);
  if ("made" in first.answer) return first.answer;
  const { state } = parts.plane;
  for (const node of (state && holdersOf(state, shard)?.holds) ?? []) {
    const next = node === first.node ? first : await callHolder(parts, shard, node);
    if ("made" in next.answer) return next.answer;
  }
  return { reason: first.node === null ? first.answer.reason : `${first.node}: ${first.answer.reason}` };
}

async function callHolder(
  { shardRpc, here, isFull }: AskingParts,
  shard: Shard,
  node?: string,
): Promise<{ readonly node: string | null; readonly answer: HolderResponse }> {
  const request = { kind: BACKUP_QUESTION, head: isFull ? { isFull } : null, isLast: true, mayRepeat: true, node };
  try {
    // Retry after a move: the shard is still the same, wherever buckets have moved.
    const reached = await shardRpc.call(shard, request).catch((error: unknown) => {
      if (!(error instanceof Moved)) throw error;
      return shardRpc.call(shard, request);
    });
    if (reached.here) return { node: reached.here.replica.node, answer: await here.make(reached.here, isFull) };
    return { node: reached.node, answer: parseBody(responseBody, reached.first.head) };
  } catch (error) {
    if (!isTransient(error)) throw error;
    return { node: null, answer: { reason: error.message } };
  }
}
