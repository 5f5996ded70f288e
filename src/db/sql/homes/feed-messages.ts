import { z } from "zod";
import { MAX } from "../../../core/metadata/schemas.ts";
import { InputError } from "../../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../../kernel/bytes.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { Unavailable } from "../../../replica/api.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { count, decodeBody, encodeBody, parseBody } from "../../../runtime/transport/frames.ts";
import { decodeSeen, encodeSeen } from "../../tokens/vector-codec.ts";
import type { SqlValue, TimedBound, TimedSession } from "../api.ts";
import { sizeOf } from "../change-batch.ts";
import type { TableRow } from "../rows.ts";

// The protocol by which a shard's holder streams rows to a table replica, which is a node that stores the whole table.

/** The size limit for the rows of one message, in characters. One change may take several messages. */
const PART_SIZE = 2 ** 18;

const isValue = (value: unknown): boolean =>
  value === null || ["string", "number", "bigint"].includes(typeof value) || value instanceof Uint8Array;
export const sqlValues = z.custom<readonly SqlValue[]>((all) => Array.isArray(all) && all.every(isValue), "values");

export const progressShape = { done: count, total: count, behind: count, problem: z.string().nullable() };

const row = z.object({ key: z.string(), values: sqlValues, conflict: z.boolean(), expiresMs: z.number().nullable() });

export const boundSchema = z.object({ maxMs: count, without: count, timeoutMs: count });

/** What the rows must meet: a staleness bound, or the shard's part of a session. */
export type Freshness = { readonly bound: TimedBound } | { readonly session: TimedSession };

/** A table replica asks a holder to report when the rows that the holder has sent are this fresh. */
export type Barrier = { readonly id: number } & Freshness;

const barrierSchema = z.object({ id: count, bound: boundSchema });

/** Each barrier has a bound on the wire. For a session, the bound leaves out all owners, and the body has the session's vectors. */
export function barrierMessage(barrier: Barrier): Message {
  if ("bound" in barrier) return { head: barrier };
  const { seen, timeoutMs } = barrier.session;
  return { head: { id: barrier.id, bound: { maxMs: 0, without: MAX.owners, timeoutMs } }, bytes: encodeSeen(seen) };
}

/** Throws InputError if the message is malformed. */
export function barrierIn({ head, bytes }: Message): Barrier {
  const { id, bound } = parseBody(barrierSchema, head);
  return bytes?.length ? { id, session: { seen: decodeSeen(bytes), timeoutMs: bound.timeoutMs } } : { id, bound };
}

/** The wire form of a refusal. `late` is the member of that name in a `staleness-not-met` problem. */
export const refusalShape = {
  slug: z.string(),
  message: z.string(),
  late: z.array(z.object({ node: z.string(), region: z.string(), stalenessMs: count.nullable() })).optional(),
};
type Refusal = z.infer<z.ZodObject<typeof refusalShape>>;

export function refusalOf(error: InputError | Unavailable): Refusal {
  const late = error instanceof ProblemError ? (error.members.late as Refusal["late"]) : undefined;
  return { slug: error.slug, message: error.message, ...(late && { late }) };
}

export function errorOf({ slug, message, late }: Refusal): InputError {
  // The numbers of the missing partitions have a meaning only at the node that is missing them.
  if (slug === "session-not-met") return new ProblemError(slug, message, { members: { missing: [] } });
  return late ? new ProblemError(slug, message, { members: { late } }) : new InputError(slug, message);
}

const feedMessageSchema = z.discriminatedUnion("kind", [
  /** All rows of the shard will be sent again. */
  z.object({ kind: z.literal("anew") }),
  /** The next rows are only a part of one change. */
  z.object({ kind: z.literal("torn") }),
  /** One transaction. */
  z.object({ kind: z.literal("rows"), rows: z.array(row).readonly(), gone: z.array(z.string()).readonly() }),
  /** The rows reflect the shard as of this watermark (db/sql/watermarks.ts). Sent as `mark`. */
  z.object({ kind: z.literal("mark"), mark: z.string() }),
  z.object({ kind: z.literal("state"), isReady: z.boolean(), ...progressShape }),
  /** The response to a barrier: the owners whose writes the rows so far leave out, or why the rows don't meet the bound. */
  z.object({
    kind: z.literal("reached"),
    id: count,
    late: z.array(z.string()).readonly(),
    refusal: z.object(refusalShape).nullable(),
  }),
]);
export type FeedMessage = z.infer<typeof feedMessageSchema>;

/** The position from which a table replica asks a holder to resume. */
export const resumeSchema = z.object({
  /** Null: from the beginning. */
  mark: z.string().nullable(),
  /** The keys whose rows were written since the watermark. */
  doubted: z.array(z.string()).readonly(),
});
export type Resume = z.infer<typeof resumeSchema>;

export function bodyOf<T>(schema: z.ZodType<T>, { bytes = EMPTY_BYTES }: Message): T {
  return parseBody(schema, decodeBody(bytes));
}

/** Rejects with LinkError once the channel has ended. */
export async function sendFeedMessage(channel: Channel, feedMessage: FeedMessage): Promise<void> {
  const parts = feedMessage.kind === "rows" ? partsOf(feedMessage.rows, feedMessage.gone) : [feedMessage];
  for (const [i, part] of parts.entries()) {
    await channel.room();
    channel.send({ head: i < parts.length - 1, bytes: encodeBody(part) });
  }
}

function partsOf(rows: readonly TableRow[], gone: readonly string[]): FeedMessage[] {
  const parts: { readonly kind: "rows"; readonly rows: TableRow[]; readonly gone: string[] }[] = [];
  let size = 0;
  const partWithSpace = (more: number): (typeof parts)[number] => {
    size += more;
    const last = parts.at(-1);
    if (last && size <= PART_SIZE) return last;
    const part = { kind: "rows" as const, rows: [], gone: [] };
    parts.push(part);
    size = more;
    return part;
  };
  for (const tableRow of rows) partWithSpace(sizeOf(tableRow.key, tableRow)).rows.push(tableRow);
  for (const key of gone) partWithSpace(sizeOf(key, null)).gone.push(key);
  return parts;
}

/** Returns the parts of one change together. Rejects with LinkError, and with InputError if a message is malformed. */
export async function nextFeedMessage(channel: Channel): Promise<FeedMessage> {
  const parts: Extract<FeedMessage, { kind: "rows" }>[] = [];
  for (;;) {
    const message = await channel.next();
    const feedMessage = bodyOf(feedMessageSchema, message);
    if (feedMessage.kind !== "rows") return feedMessage;
    parts.push(feedMessage);
    if (message.head === true) continue;
    return { kind: "rows", rows: parts.flatMap(({ rows }) => rows), gone: parts.flatMap(({ gone }) => gone) };
  }
}
