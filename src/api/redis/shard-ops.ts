import { z } from "zod";
import { asIs, jsonCodec, type ShardOp } from "../../db/api.ts";
import type { ShardCalls } from "./plans.ts";
import type { Reply } from "./replies.ts";

// The operations by which a node sends calls to a holder of their shard. Every member serves them, whether or not its own port is open.

const calls = z.array(z.object({ name: z.string(), key: z.string(), args: z.array(z.string()) })).min(1);
const input = z.object({ bucket: z.string(), calls, isAtomic: z.boolean(), needsMajority: z.boolean() });
const reply: z.ZodType<Reply> = z.lazy(() =>
  z.union([
    z.union([z.null(), z.string(), z.number(), z.array(reply)]),
    z.object({ integer: z.string() }),
    z.object({ status: z.string() }),
    z.object({ error: z.string() }),
    z.object({ set: z.array(z.string()) }),
    z.object({ map: z.array(reply) }),
  ]),
);

/** A node loads the commands when it first needs them. */
let holder: typeof import("./holder.ts") | undefined;

function opOf(name: string, run: "runReads" | "runWrites"): ShardOp<ShardCalls, Reply[]> {
  return {
    name,
    isRead: run === "runReads",
    codec: jsonCodec(asIs<ShardCalls>(input), asIs(z.array(reply))),
    run: (local, context, request) =>
      holder?.[run](local, context, request) ?? loadCommands().then((loaded) => loaded[run](local, context, request)),
  };
}

export async function loadCommands(): Promise<NonNullable<typeof holder>> {
  holder ??= await import("./holder.ts");
  return holder;
}

export const READS: ShardOp<ShardCalls, Reply[]> = opOf("redis-reads", "runReads");
export const WRITES: ShardOp<ShardCalls, Reply[]> = opOf("redis-writes", "runWrites");
