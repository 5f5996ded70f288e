import { z } from "@hono/zod-openapi";
import { parse } from "lossless-json";
import {
  BOUND_MS,
  type Context,
  check,
  type LiveEvent,
  type LiveQuery,
  mustBeReadable,
  parseJson,
  problemOf,
  type Query,
  type QueryResult,
  type SqlValue,
  toBase64,
  toJson,
  type View,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { nextTurn } from "../../../runtime/async/sleep.ts";
import { withTimeout } from "../../../runtime/async/timeout.ts";
import { checkType, readJsonBytes } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { type Api, addLate, baseHeaders } from "../handler/api.ts";
import { eventStream, eventText, HEARTBEAT_MS } from "../handler/sse.ts";
import { BOUND_PARAMETERS, contextOf } from "../request/context.ts";

const BODY = { bytes: 2 ** 20, slug: "body-too-large", setting: "of this call" } as const;
const NO_SCALAR = "a parameter is a text, a number, a boolean or null: give each element of a list its own ?";
const PART_ROWS = 500;
const NDJSON = "application/x-ndjson";

export const QUERY_PARAMETERS: readonly string[] = ["live", ...BOUND_PARAMETERS, "timeoutMs"];

export const queryRequest = z.strictObject({
  sql: z.string(),
  params: z.array(z.union([z.string(), z.number(), z.boolean(), z.null()], NO_SCALAR)).exactOptional(),
});

/** `POST /v1/query`: runs a SELECT over the rows that the caller may read. With `?live`, or if the client accepts an
 *  event stream, it sends the rows and then their changes. */
export async function postQuery(api: Api, call: HttpRequest): Promise<Response> {
  const parameters = parseQuery(call.search);
  checkParameters(parameters, QUERY_PARAMETERS);
  const accept = call.headers.get("accept") ?? "";
  const isLive = parameters.has("live") || accept.includes("text/event-stream");
  const bound = boundOf(contextOf(call, parameters), isLive);
  const { sql, params } = statementOf(await bodyOf(call));
  const { queries } = api;
  if (!queries) throw new InputError("no-queries", "this node keeps no tables: send the query to another node");
  await mustBeReadable(api, true);
  const query: Query = {
    sql,
    params,
    // Checked each time, because a right may be withdrawn while a live query runs.
    reads: (bucket) => call.caller.keyRanges("read", bucket),
    bound,
  };
  if (isLive) return eventStream(api, call, liveBody(api, await queries.subscribe(query)));
  const isLines = accept.includes(NDJSON);
  const result = await queries.run(query);
  const headers = { ...baseHeaders(api, call), "content-type": isLines ? NDJSON : "application/json" };
  addLate(headers, result.late);
  return new Response(inParts(api, isLines ? linesOf(result) : jsonOf(result)), { headers });
}

function bodyOf(call: HttpRequest): Promise<Uint8Array> {
  checkType(call, ["application/json"]);
  return readJsonBytes(call, BODY);
}

/** An integer of up to 64 bits keeps its digits, as it does in a column. */
export function statementOf(json: Uint8Array): Pick<Query, "sql" | "params"> {
  const { sql, params = [] } = check(queryRequest, parseJson(json), "bad-query");
  const values = params.map((value) => (typeof value === "boolean" ? Number(value) : value));
  const mayBeRounded = (value: unknown): boolean => Number.isInteger(value) && !Number.isSafeInteger(value);
  if (!values.some(mayBeRounded)) return { sql, params: values };
  const digits = parse(fromUtf8(json), null, { parseNumber: String, onDuplicateKey: ({ newValue }) => newValue }) as {
    params: string[];
  };
  const exact = (value: SqlValue, text = ""): SqlValue =>
    mayBeRounded(value) && /^-?\d{1,19}$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text)
      ? BigInt(text)
      : value;
  return { sql, params: values.map((value, i) => exact(value, digits.params[i])) };
}

function boundOf({ bound, timeoutMs }: Context, isLive: boolean): Query["bound"] {
  if (!bound && timeoutMs !== undefined)
    throw new InputError(
      "bad-parameter",
      "timeoutMs says how long a query waits for maxStaleness, and this one has none",
    );
  if (bound && isLive)
    throw new InputError("bad-parameter", "a live query takes no maxStaleness: it sends each change when it arrives");
  return bound && { ...bound, timeoutMs: timeoutMs ?? BOUND_MS };
}

/** Writes a large response in parts, so that other requests are served in between. */
function inParts({ env }: Api, parts: Iterator<string>): ReadableStream<Uint8Array> {
  let next = parts.next();
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        if (!next.done) controller.enqueue(utf8(next.value));
        next = parts.next();
        if (next.done) controller.close();
        else await nextTurn(env.timers);
      },
    },
    { highWaterMark: 0 },
  );
}

function* jsonOf({ columns, rows }: QueryResult): Generator<string, void> {
  const head = `{"columns":${toJson(columnsView(columns))},"rows":[`;
  if (rows.length === 0) yield `${head}]}`;
  for (let i = 0; i < rows.length; i += PART_ROWS) {
    const part = rows
      .slice(i, i + PART_ROWS)
      .map(rowJson)
      .join();
    const isLast = i + PART_ROWS >= rows.length;
    yield `${i > 0 ? "," : head}${part}${isLast ? "]}" : ""}`;
  }
}

/** The first line has the columns, each further line a row. */
function* linesOf({ columns, rows }: QueryResult): Generator<string, void> {
  yield `${toJson({ columns: columnsView(columns) })}\n`;
  for (let i = 0; i < rows.length; i += PART_ROWS)
    yield rows
      .slice(i, i + PART_ROWS)
      .map((row) => `${rowJson(row)}\n`)
      .join("");
}

/** Rows have only plain values, and there are many of them: so they are written without `toJson`. */
function rowJson(row: QueryResult["rows"][number]): string {
  return JSON.stringify(row.map(valueView));
}

function columnsView(columns: QueryResult["columns"]): View {
  return columns.map(({ name, type }) => ({ name, type }));
}

/** Integers beyond 2^53 become text, because clients in JavaScript would round the number. */
function valueView(value: SqlValue): View {
  if (typeof value === "bigint") return String(value);
  return value instanceof Uint8Array ? { $b64: toBase64(value) } : value;
}

/** The events of a live query. Each event is produced only when the client has read the previous one. */
function liveBody(api: Api, live: LiveQuery): ReadableStream<Uint8Array> {
  let next: Promise<string | null> | null = null;
  const nextEventText = async (): Promise<string | null> => {
    try {
      const event = await live.next();
      return event && liveText(event);
    } catch (error) {
      const problem = problemOf(error);
      if (!problem) throw error;
      return eventText("problem", { type: problem.problem.type, detail: problem.problem.detail });
    }
  };
  return new ReadableStream<Uint8Array>(
    {
      async pull(controller) {
        next ??= nextEventText();
        const text = await withTimeout(api.env.timers, HEARTBEAT_MS, next, () => ": still here\n\n");
        if (text === null) return controller.close();
        if (!text.startsWith(":")) next = null;
        controller.enqueue(utf8(text));
      },
      cancel: () => live.end(),
    },
    { highWaterMark: 0 },
  );
}

function liveText(event: LiveEvent): string {
  if (event.kind === "snapshot") {
    const rows = event.rows.map(({ id, values }) => ({ id, values: values.map(valueView) }));
    return eventText("snapshot", { columns: columnsView(event.columns), rows });
  }
  const changes = event.changes.map(
    (row): View => (row.change === "delete" ? { ...row } : { ...row, values: row.values.map(valueView) }),
  );
  return eventText("changes", { changes });
}
