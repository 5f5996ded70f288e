import { z } from "zod";
import type { ClientLinks } from "../../../cluster/placement/rpc/client-links.ts";
import { columnSchema } from "../../../core/metadata/tables.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { RuleRanges } from "../../../kernel/key-ranges.ts";
import { Unavailable } from "../../../replica/api.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { count, encodeBody } from "../../../runtime/transport/frames.ts";
import { type Codec, callOnChannel, inBytes, inHead, serveOnChannel } from "../../../runtime/transport/rpc.ts";
import { NoMemory } from "../../request-budget.ts";
import { decodeSeen } from "../../tokens/vector-codec.ts";
import { type LiveQuery, type Query, type QueryResult, TableMissing, type TableState } from "../api.ts";
import type { Queries } from "../queries.ts";
import { boundSchema, errorOf, progressShape, refusalOf, refusalShape, sqlValues } from "./feed-messages.ts";
import type { Links } from "./owner-search.ts";

// The RPC by which a node runs a statement on another node. The remote node uses only its own tables, so a statement takes one hop.

const rangesSchema = z.array(z.object({ prefix: z.string(), isExact: z.boolean() })).readonly();
const statementSchema = z.object({
  sql: z.string(),
  params: sqlValues,
  /** The buckets of tables that the caller may read as a whole. */
  buckets: z.array(z.string()).readonly(),
  /** The buckets of which the caller may read only some keys. */
  parts: z.array(z.object({ bucket: z.string(), ranges: rangesSchema })).default([]),
  bound: boundSchema.optional(),
  /** `seen` is the result of `encodeSeen`. */
  session: z.object({ seen: z.custom<Uint8Array>((seen) => seen instanceof Uint8Array), timeoutMs: count }).optional(),
});
export type SentStatement = z.infer<typeof statementSchema>;

const columns = z.array(z.object({ name: z.string(), type: columnSchema.shape.type.nullable() }));
const resultSchema = z.object({ columns, rows: z.array(sqlValues), late: z.array(z.string()).optional() });
const liveRow = z.object({ id: z.string(), values: sqlValues });
const change = z.union([
  liveRow.extend({ change: z.enum(["insert", "update"]), at: count }),
  z.object({ change: z.literal("delete"), id: z.string() }),
]);
const eventSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("snapshot"), columns, rows: z.array(liveRow) }),
  z.object({ kind: z.literal("changes"), changes: z.array(change) }),
]);
const statesSchema = z.array(
  z.object({ table: z.string(), version: count, state: z.enum(["building", "ready", "failed"]), ...progressShape }),
);
const refusalSchema = z.object({ ...refusalShape, table: z.string().nullable() });
/** The head of a message whose body is a refusal. */
const REFUSED = "refused";

const RUN = { channel: "statement", request: inBytes(statementSchema), response: orRefusal(resultSchema) };
const STATES = { channel: "table-states", request: inHead(z.unknown()), response: orRefusal(statesSchema) };
/** A stream, with one response for each event. */
const FOLLOW = { channel: "live-statement", request: RUN.request, response: orRefusal(eventSchema) };

/** The keys of a bucket that a statement's caller may read. */
export function keysSent({ buckets, parts }: SentStatement, bucket: string): RuleRanges {
  return buckets.includes(bucket) ? null : (parts.find((part) => part.bucket === bucket)?.ranges ?? []);
}

/** Serves the statements of other nodes.
 *  @param mayPass says whether the values of a bucket may go to a node */
export function serveStatements(
  links: Pick<ClientLinks, "serve">,
  queries: Queries,
  mayPass: (bucket: string, node: string) => boolean,
): void {
  const queryOf = (first: Message, from: string): Query => {
    const statement = RUN.request.decode(first);
    const { sql, params, bound } = statement;
    const session = statement.session && { ...statement.session, seen: decodeSeen(statement.session.seen) };
    const reads: Query["reads"] = (bucket) => (mayPass(bucket, from) ? keysSent(statement, bucket) : []);
    return { sql, params, bound, session, reads };
  };
  links.serve(RUN.channel, (channel, first, from) =>
    orRefuse(channel, async () => {
      channel.send({ ...RUN.response.encode(await queries.run(queryOf(first, from))), isLast: true });
    }),
  );
  links.serve(FOLLOW.channel, (channel, first, from) =>
    orRefuse(channel, async () => sendEvents(channel, await queries.subscribe(queryOf(first, from)))),
  );
  serveOnChannel(links, STATES, () => queries.tables().map(({ declaration: _, ...state }) => state));
}

async function orRefuse(channel: Channel, respond: () => Promise<void>): Promise<void> {
  try {
    await respond();
  } catch (error) {
    if (!(error instanceof InputError || error instanceof Unavailable)) throw error;
    // Nodes of all versions try the next table replica after this type.
    const reason = error instanceof NoMemory ? new InputError("too-many-queries", error.message) : error;
    const refusal = { ...refusalOf(reason), table: error instanceof TableMissing ? error.table : null };
    channel.send({ head: REFUSED, bytes: encodeBody(refusal), isLast: true });
  }
}

/** Computes each event only when the other node requests it, so that a slow reader gets several changes as one event. */
async function sendEvents(channel: Channel, live: LiveQuery): Promise<void> {
  channel.onEnd = () => live.end();
  // A function of its own, so that no event stays in memory while a slow reader is awaited.
  const sendNext = async (): Promise<boolean> => {
    const event = await live.next();
    if (event) channel.send(FOLLOW.response.encode(event));
    return event !== null;
  };
  try {
    while (!channel.isEnded && (await sendNext())) await channel.next();
    channel.close("the live query has ended");
  } finally {
    live.end();
  }
}

function orRefusal<T>(schema: z.ZodType<T>): Codec<T> {
  const codec = inBytes(schema);
  const decode = (message: Message): T => {
    if (message.head !== REFUSED) return codec.decode(message);
    const { table, ...refusal } = inBytes(refusalSchema).decode(message);
    throw table === null ? errorOf(refusal) : new TableMissing(refusal.slug, refusal.message, table);
  };
  return { ...codec, decode };
}

/** Rejects as `Queries.run` does at that node, or with LinkError. */
export function runAt(links: Links, node: string, statement: SentStatement): Promise<QueryResult> {
  return callOnChannel(links, node, RUN, statement);
}

/** Rejects as `runAt` does, and so does the query's `next`. */
export async function followAt(links: Links, node: string, statement: SentStatement): Promise<LiveQuery> {
  const channel = await links.open(node, FOLLOW.channel, FOLLOW.request.encode(statement));
  const unread = [FOLLOW.response.decode(await channel.next())];
  return {
    async next() {
      const first = unread.pop();
      if (first) return first;
      channel.send({});
      return FOLLOW.response.decode(await channel.next());
    },
    end: () => channel.close("the reader has left"),
  };
}

export type NamedState = TableState & { readonly table: string; readonly version: number };

/** The tables that a node stores. Rejects with LinkError. */
export function statesAt(links: Links, node: string): Promise<readonly NamedState[]> {
  return callOnChannel(links, node, STATES, undefined);
}
