import { z } from "zod";
import { InputError } from "../../../core/kernel/assert.ts";
import { EMPTY_BYTES } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import type { Unavailable } from "../../../replica/api.ts";
import type { Channel, Message } from "../../../runtime/transport/channels.ts";
import { count, decodeBody, encodeBody, parseBody } from "../../../runtime/transport/frames.ts";
import type { SqlValue } from "../api.ts";
import { sizeOf } from "../change-batch.ts";
import type { TableRow } from "../rows.ts";

// The protocol by which a shard's holder streams rows to a node that keeps a table.

/** The rows of one message, in characters. One change may take several messages. */
const PART_SIZE = 2 ** 18;

const isValue = (value: unknown): boolean =>
  value === null || ["string", "number", "bigint"].includes(typeof value) || value instanceof Uint8Array;
export const sqlValues = z.custom<readonly SqlValue[]>((all) => Array.isArray(all) && all.every(isValue), "values");

export const progressShape = { done: count, total: count, behind: count, problem: z.string().nullable() };

const row = z.object({ key: z.string(), values: sqlValues, conflict: z.boolean(), expiresMs: z.number().nullable() });

export const boundSchema = z.object({ maxMs: count, without: count, timeoutMs: count });

/** A keeper asks a holder to say when the rows that it has told meet this bound. */
export const barrierSchema = z.object({ id: count, bound: boundSchema });
export type Barrier = z.infer<typeof barrierSchema>;

/** A refusal as it travels. `late` is the member of a `staleness-not-met`. */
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
  return late ? new ProblemError(slug, message, { members: { late } }) : new InputError(slug, message);
}

const toldSchema = z.discriminatedUnion("kind", [
  /** All rows of the shard come anew. */
  z.object({ kind: z.literal("anew") }),
  /** The next rows are only a part of one change. */
  z.object({ kind: z.literal("torn") }),
  /** One transaction. */
  z.object({ kind: z.literal("rows"), rows: z.array(row).readonly(), gone: z.array(z.string()).readonly() }),
  /** The rows show the shard as of this mark (db/sql/watermarks.ts). */
  z.object({ kind: z.literal("mark"), mark: z.string() }),
  z.object({ kind: z.literal("state"), isReady: z.boolean(), ...progressShape }),
  /** The answer to a barrier: the owners that the rows so far leave out, or why they don't meet its bound. */
  z.object({
    kind: z.literal("reached"),
    id: count,
    late: z.array(z.string()).readonly(),
    refusal: z.object(refusalShape).nullable(),
  }),
]);
export type FeedMessage = z.infer<typeof toldSchema>;

/** Where a keeper asks a holder to go on. */
export const resumeSchema = z.object({
  /** Null: from the beginning. */
  mark: z.string().nullable(),
  /** The keys whose rows were written since the mark. */
  doubted: z.array(z.string()).readonly(),
});
export type Resume = z.infer<typeof resumeSchema>;

export function bodyOf<T>(schema: z.ZodType<T>, { bytes = EMPTY_BYTES }: Message): T {
  return parseBody(schema, decodeBody(bytes));
}

/** Rejects with LinkError once the channel has ended. */
export async function sendFeedMessage(channel: Channel, told: FeedMessage): Promise<void> {
  const parts = told.kind === "rows" ? partsOf(told.rows, told.gone) : [told];
  for (const [i, part] of parts.entries()) {
    await channel.room();
    channel.send({ head: i < parts.length - 1, bytes: encodeBody(part) });
  }
}

function partsOf(rows: readonly TableRow[], gone: readonly string[]): FeedMessage[] {
  const parts: { readonly kind: "rows"; readonly rows: TableRow[]; readonly gone: string[] }[] = [];
  let size = 0;
  const withRoom = (more: number): (typeof parts)[number] => {
    size += more;
    const last = parts.at(-1);
    if (last && size <= PART_SIZE) return last;
    const part = { kind: "rows" as const, rows: [], gone: [] };
    parts.push(part);
    size = more;
    return part;
  };
  for (const one of rows) withRoom(sizeOf(one.key, one)).rows.push(one);
  for (const key of gone) withRoom(sizeOf(key, null)).gone.push(key);
  return parts;
}

/** Returns the parts of one change together. Rejects with LinkError, and with InputError if a message is malformed. */
export async function nextFeedMessage(channel: Channel): Promise<FeedMessage> {
  const parts: Extract<FeedMessage, { kind: "rows" }>[] = [];
  for (;;) {
    const message = await channel.next();
    const told = bodyOf(toldSchema, message);
    if (told.kind !== "rows") return told;
    parts.push(told);
    if (message.head === true) continue;
    return { kind: "rows", rows: parts.flatMap(({ rows }) => rows), gone: parts.flatMap(({ gone }) => gone) };
  }
}
