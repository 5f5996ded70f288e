import { z } from "zod";
import { placeSchema, policySchema } from "../../core/metadata/schemas.ts";
import { InputError } from "../../kernel/assert.ts";
import { concatBytes, fromUtf8 } from "../../kernel/bytes.ts";
import { Unavailable } from "../../replica/api.ts";
import { count, parseBody } from "../../runtime/transport/frames.ts";
import { LinkError } from "../../runtime/transport/link.ts";
import { mustBeReadable } from "../consistency/readiness.ts";
import type { Context } from "../context.ts";
import type { DatabaseDeps } from "../deps.ts";
import { EventQueue } from "../event-queue.ts";
import type { ShardOp } from "../router/shard-op.ts";
import { type Codec, jsonIn, type ReceivedReply, type WireReply, type WireRequest } from "../router/wire.ts";
import { parseJson, RawJson, toJson } from "../values/json.ts";
import { check } from "../values/validate.ts";
import { JSON_TYPE } from "../values/values.ts";
import { type ConflictEvent, type EventFilter, type EventSource, eventsOf, type Listener } from "./events.ts";
import { type FieldCounts, type FieldFilter, fieldCountsOf } from "./field-counts.ts";
import { type ConflictQuery, type Counts, countsOf } from "./listing.ts";
import { pageOfShard, type ShardPage } from "./merged-pages.ts";
import { type BulkResolution, type Rule, settleListed } from "./resolve.ts";
import { type Differences, linesOfDifferences, type SimulationRequest, simulateAt } from "./simulation.ts";

// The operations on one shard's conflicts, and their codecs. Nodes of 0.2.0 send requests in the public API's format, so the codecs use it.

const CONFLICTS = "/v1/conflicts";
const NDJSON = "application/x-ndjson";
const SENDS_JSON = { "content-type": JSON_TYPE };
/** As in 0.2.0, these requests don't pass the context's levels and timeout on to the holder. */
const NO_LEVELS = { r: undefined, w: undefined, timeoutMs: undefined };

/** Reads a query from the parameters of a client or of another node. An invalid number becomes NaN, which the operation refuses. */
export function queryFrom(parameters: { get(name: string): string | null | undefined }): ConflictQuery {
  const text = (name: string): string | undefined => parameters.get(name) ?? undefined;
  const integer = (name: string): number | undefined => {
    const digits = text(name);
    if (digits === undefined) return undefined;
    return /^\d{1,15}$/.test(digits) ? Number(digits) : Number.NaN;
  };
  const order = text("order");
  if (order !== undefined && order !== "key" && order !== "age")
    throw new InputError("bad-parameter", "order is key or age");
  return {
    bucket: text("bucket"),
    prefix: text("prefix"),
    region: text("region"),
    author: text("author"),
    type: text("type"),
    olderThanMs: integer("olderThanMs"),
    order,
    limit: integer("limit"),
    cursor: text("cursor"),
  };
}

function parametersOf({ olderThanMs, limit, ...texts }: ConflictQuery): NonNullable<WireRequest["parameters"]> {
  return { ...NO_LEVELS, ...texts, olderThanMs: olderThanMs?.toString(), limit: limit?.toString() };
}

/** The headers of every public response. */
function headersOf(
  { replica }: Pick<DatabaseDeps, "replica">,
  { requestId }: Context,
  type: string,
): WireReply["headers"] {
  return {
    "cache-control": "no-cache",
    "content-type": type,
    "starling-node": replica.node,
    "starling-region": replica.region,
    "starling-request-id": requestId,
    "x-content-type-options": "nosniff",
  };
}

function jsonReply<O>(encode: (output: O) => unknown = (output) => output): Codec<never, O>["reply"] {
  return (output, holder, context) => ({
    status: 200,
    headers: headersOf(holder, context, JSON_TYPE),
    body: JSON.stringify(encode(output)),
  });
}

const openingPlace = z.object({ bucket: z.string(), key: z.string(), openedMs: z.number() });
const pageSchema = z.object({
  items: z.array(openingPlace.extend({ id: z.string(), json: z.string() })),
  next: openingPlace.nullable(),
});

export const PAGE: ShardOp<ConflictQuery, ShardPage> = {
  name: "conflicts-page",
  isRead: true,
  run: pageOfShard,
  codec: {
    request: (query) => ({ path: CONFLICTS, parameters: parametersOf(query) }),
    input: ({ parameters }) => queryFrom(parameters),
    reply: jsonReply(),
    output: ({ body }) => parseBody(pageSchema, jsonIn(body)),
  },
};

const countsSchema = z.object({
  open: count,
  groups: z.array(z.object({ bucket: z.string(), regions: z.array(z.string()), open: count, oldestMs: z.number() })),
});

export const COUNTS: ShardOp<null, Counts> = {
  name: "conflicts-counts",
  isRead: true,
  async run(local, context) {
    await mustBeReadable(local);
    return countsOf(local, context);
  },
  codec: {
    request: () => ({ path: `${CONFLICTS}/summary` }),
    input: () => null,
    reply: jsonReply(),
    output: ({ body }) => parseBody(countsSchema, jsonIn(body)),
  },
};

const fieldCountsSchema = z.object({
  groups: z.array(
    z.object({
      bucket: z.string(),
      prefix: z.string(),
      field: z.string().nullable(),
      open: count,
      oldestMs: z.number(),
    }),
  ),
  complete: z.boolean(),
});

export const FIELD_COUNTS: ShardOp<FieldFilter, FieldCounts> = {
  name: "conflicts-field-counts",
  isRead: true,
  async run(local, { caller }, filter) {
    await mustBeReadable(local);
    return fieldCountsOf(local, caller, filter);
  },
  codec: {
    request: ({ bucket, prefix }) => ({ path: `${CONFLICTS}/summary`, parameters: parametersOf({ bucket, prefix }) }),
    input: ({ parameters }) => queryFrom(parameters),
    reply: jsonReply(),
    output: ({ body }) => parseBody(fieldCountsSchema, jsonIn(body)),
  },
};

const takeSchema = z.union([z.enum(["shown", "proposal"]), z.object({ region: z.string() })]);
const settleSchema = z.object({
  rule: z.object({ take: takeSchema, reason: z.string().optional(), isDryRun: z.boolean() }),
  ids: z.array(z.string()),
});
const rawViews = z.array(z.string().transform((json) => new RawJson(json)));
const settlingsSchema = z.object({ settled: rawViews, left: rawViews });

/** `query` has selected the conflicts. The holder uses only their ids. */
export const SETTLE: ShardOp<{ query: ConflictQuery; rule: Rule; ids: readonly string[] }, BulkResolution> = {
  name: "conflicts-settle",
  isRead: false,
  run: (local, context, { ids, rule }) => settleListed(local, context, ids, rule),
  codec: {
    request: ({ query, rule, ids }) => ({
      path: `${CONFLICTS}/resolve`,
      parameters: parametersOf(query),
      body: JSON.stringify({ rule, ids }),
    }),
    input: ({ parameters, body }) => ({ query: queryFrom(parameters), ...parseBody(settleSchema, jsonIn(body)) }),
    reply: jsonReply(({ settled, left }) => ({ settled: settled.map(toJson), left: left.map(toJson) })),
    output: ({ body }) => parseBody(settlingsSchema, jsonIn(body)),
  },
};

// ---- streams

/** An event has a key and two ids. */
const EVENT_BYTES_MAX = 2 ** 16;
/** A difference has a record's value twice. */
const DIFFERENCE_BYTES_MAX = 2 ** 27;
const NEWLINE = 10;

type BodyReader = ReadableStreamDefaultReader<Uint8Array>;

function readerOf({ body }: ReceivedReply): BodyReader {
  if (body instanceof Uint8Array) throw new LinkError("the holder's answer is malformed");
  return body.getReader();
}

async function* linesIn(reader: BodyReader, bytesMax: number): AsyncGenerator<string, void> {
  let [buffered, bytes]: [Uint8Array[], number] = [[], 0];
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      let rest = next.value;
      for (let end = rest.indexOf(NEWLINE); end >= 0; end = rest.indexOf(NEWLINE)) {
        yield fromUtf8(concatBytes([...buffered, rest.subarray(0, end)]));
        [buffered, bytes, rest] = [[], 0, rest.subarray(end + 1)];
      }
      buffered.push(rest);
      bytes += rest.length;
      if (bytes > bytesMax) throw new LinkError("the holder's answer is malformed");
    }
  } catch (error) {
    if (!(error instanceof LinkError)) throw error;
    throw new Unavailable("no-holder", `a holder's answer broke off (${error.message}): try again`);
  } finally {
    cancel(reader);
  }
}

function cancel(reader: BodyReader): void {
  void reader.cancel().catch(() => {}); // the stream had ended by itself
}

const eventSchema: z.ZodType<ConflictEvent> = z.union([
  z.object({ name: z.literal("open"), data: z.object({ open: count }) }),
  z.object({ name: z.literal("dropped"), data: z.object({ events: count }) }),
  z.object({
    name: z.enum(["opened", "changed", "settled"]),
    data: z.object({ bucket: z.string(), key: z.string(), before: z.string().nullable(), id: z.string().nullable() }),
  }),
]);

async function passEvents(reader: BodyReader, listener: Listener): Promise<void> {
  let name = "";
  for await (const line of linesIn(reader, EVENT_BYTES_MAX))
    if (line.startsWith("event: ")) name = line.slice("event: ".length);
    else if (line.startsWith("data: "))
      listener(parseBody(eventSchema, { name, data: parseJson(line.slice("data: ".length)) }));
}

export const EVENTS: ShardOp<EventFilter, EventSource> = {
  name: `get ${CONFLICTS}/events`,
  isRead: true,
  run: async (local, context, filter) => eventsOf(local, context, filter),
  codec: {
    request: ({ bucket, prefix }) => ({ path: `${CONFLICTS}/events`, parameters: parametersOf({ bucket, prefix }) }),
    input: ({ parameters }) => queryFrom(parameters),
    reply: (source, holder, context) => ({
      status: 200,
      headers: {
        ...headersOf(holder, context, "text/event-stream"),
        "cache-control": "no-store",
        "x-accel-buffering": "no",
      },
      body: new EventQueue(holder.env, (push) => [source(({ name, data }) => push(name, data)).stop]).body,
    }),
    output(reply) {
      const reader = readerOf(reply);
      return (listener) => ({ ended: passEvents(reader, listener), stop: () => cancel(reader) });
    },
  },
};

const totalsSchema = z.object({
  open: z.object({ conflicts: count, changes: count, complete: z.boolean() }),
  past: z.object({ conflicts: count, changes: count, unknown: count, complete: z.boolean() }),
});

async function* differencesIn(reader: BodyReader): Differences {
  let last: string | undefined;
  for await (const line of linesIn(reader, DIFFERENCE_BYTES_MAX)) {
    if (last !== undefined) yield new RawJson(last);
    last = line;
  }
  return parseBody(totalsSchema, parseJson(last ?? ""));
}

export const SIMULATE: ShardOp<SimulationRequest, Differences> = {
  name: "post /v1/policies/{bucket}/simulate",
  isRead: true,
  run: (local, _, request) => simulateAt(local, request),
  codec: {
    request: ({ place: { bucket, prefix }, policy }) => ({
      method: "POST",
      path: `/v1/policies/${bucket}/simulate`,
      named: bucket,
      parameters: { ...NO_LEVELS, prefix },
      headers: { ...SENDS_JSON, accept: NDJSON },
      body: JSON.stringify(policy),
    }),
    input({ named, parameters, body }) {
      const prefix = parameters.get("prefix");
      return {
        place: check(placeSchema, { bucket: named, ...(prefix !== null && { prefix }) }, "bad-bucket"),
        policy: check(policySchema, parseJson(body), "bad-policy"),
      };
    },
    reply: (differences, holder, context) => ({
      status: 200,
      headers: headersOf(holder, context, NDJSON),
      body: linesOfDifferences(differences),
    }),
    output: (reply) => differencesIn(readerOf(reply)),
  },
};
