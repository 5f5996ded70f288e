import { z } from "zod";
import { asIs, jsonCodec, type ShardOp } from "../../db/api.ts";
import type { Outcome, ProgramRequest, ShardCalls } from "./plans.ts";
import type { ErrorReply, Reply } from "./replies.ts";

// The operations by which a node sends calls to a holder of their shard. Every member serves them, whether or not its own port is open.

// Binary strings travel in base64. As JSON they could grow sixfold, and exceed the largest message between nodes.
const binary = z.string().transform((base64) => Buffer.from(base64, "base64").toString("latin1"));
const calls = z.array(z.object({ name: z.string(), key: z.string(), args: z.array(binary) })).min(1);
const input = z.object({ bucket: z.string(), calls, isAtomic: z.boolean(), needsMajority: z.boolean() });

function replyWith(error: z.ZodType<ErrorReply>): z.ZodType<Reply> {
  const reply: z.ZodType<Reply> = z.lazy(() =>
    z.union([
      z.union([z.null(), binary, z.number(), z.array(reply)]),
      z.object({ integer: binary }),
      z.object({ status: binary }),
      error,
      z.object({ resp3: binary, resp2: z.union([binary, z.number()]) }),
      z.object({ set: z.array(reply) }),
      z.object({ map: z.array(reply) }),
    ]),
  );
  return reply;
}

const callReply = replyWith(z.object({ error: binary }));
const programReply = replyWith(z.object({ error: binary, isScriptText: z.literal(true).optional() }));

function inBase64(value: unknown): unknown {
  if (typeof value === "string") return Buffer.from(value, "latin1").toString("base64");
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(inBase64);
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, inBase64(member)]));
}

const CODEC = jsonCodec<ShardCalls, Reply[]>(
  {
    ...asIs<ShardCalls>(input),
    encode: (request) => ({ ...request, calls: request.calls.map((call) => ({ ...call, args: inBase64(call.args) })) }),
  },
  { ...asIs(z.array(callReply).min(1)), encode: inBase64 },
);

const commands = z.array(z.array(binary).min(1));
const watched = z.array(z.object({ bucket: z.string(), key: z.string(), version: z.string() }));
const program = z.object({
  bucket: z.string(),
  keys: z.array(z.string()),
  commands,
  watched,
  needsMajority: z.boolean(),
});

const PROGRAM_CODEC = jsonCodec<ProgramRequest, Outcome[] | null>(
  { ...asIs<ProgramRequest>(program), encode: (request) => ({ ...request, commands: inBase64(request.commands) }) },
  {
    ...asIs<Outcome[] | null>(
      z.array(z.object({ reply: programReply, deferred: commands, calls: z.number() })).nullable(),
    ),
    encode: inBase64,
  },
);

/** A node loads the commands when it first needs them. */
let holder: typeof import("./holder.ts") | undefined;

function opOf(name: string, run: "runReads" | "runWrites"): ShardOp<ShardCalls, Reply[]> {
  return {
    name,
    isRead: run === "runReads",
    codec: CODEC,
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
export const PROGRAM: ShardOp<ProgramRequest, Outcome[] | null> = {
  name: "redis-program",
  isRead: false,
  codec: PROGRAM_CODEC,
  run: async (local, context, request) => (holder ?? (await loadCommands())).runCommands(local, context, request),
};
