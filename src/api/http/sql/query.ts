import { z } from "@hono/zod-openapi";
import { parse } from "lossless-json";
import {
  BOUND_MS,
  bucketsOfQuery,
  type Context,
  check,
  type LiveQuery,
  mustBeReadable,
  parseJson,
  problemOf,
  type Query,
  type QueryResult,
  ResultMemory,
  type SqlValue,
  sessionOfQuery,
  sizeOfRows,
} from "../../../db/api.ts";
import { InputError } from "../../../kernel/assert.ts";
import { fromUtf8, utf8 } from "../../../kernel/bytes.ts";
import { nextTurn } from "../../../runtime/async/sleep.ts";
import { withTimeout } from "../../../runtime/async/timeout.ts";
import { checkType, readJsonBytes } from "../../listener/body.ts";
import { checkParameters, type HttpRequest, parseQuery } from "../../listener/request.ts";
import { heldBody } from "../../listener/stalled-clients.ts";
import { type Api, addLate, baseHeaders } from "../handler/api.ts";
import { beforeQuery } from "../handler/set-reads.ts";
import { eventStream, eventText, HEARTBEAT_MS } from "../handler/sse.ts";
import { BOUND_PARAMETERS, contextOf } from "../request/context.ts";
import { eventOf, jsonOf, linesOf, type Piece, piecesOf } from "./result-text.ts";

const BODY = { bytes: 2 ** 20, slug: "body-too-large", setting: "of this call" } as const;
const NO_SCALAR = "a parameter is a text, a number, a boolean or null: give each element of a list its own ?";
const NDJSON = "application/x-ndjson";

export const QUERY_PARAMETERS: readonly string[] = ["live", "r", ...BOUND_PARAMETERS, "timeoutMs"];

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
  const context = contextOf(call, parameters);
  const bound = boundOf(context, isLive);
  const { sql, params } = statementOf(await bodyOf(call));
  const { queries } = api;
  if (!queries) throw new InputError("no-queries", "this node keeps no tables: send the query to another node");
  await mustBeReadable(api, true);
  const statement: Query = {
    sql,
    params,
    // Checked each time, because a right may be withdrawn while a live query runs.
    reads: (bucket) => call.caller.keyRanges("read", bucket),
    bound,
  };
  const query: Query = { ...statement, session: await sessionOfQuery(api, context, statement) };
  if (query.session) {
    const terms = { ...context, readLevel: "session", keepsDefaultLevel: false, bound: undefined };
    await beforeQuery(api, call, terms, () => bucketsOfQuery(api, query));
  }
  if (isLive) return eventStream(api, call, liveBody(api, await queries.subscribe(query)));
  const isLines = accept.includes(NDJSON);
  const result = await queries.run(query);
  const headers = { ...baseHeaders(api, call), "content-type": isLines ? NDJSON : "application/json" };
  addLate(headers, result.late);
  return new Response(resultBody(api, result, isLines ? linesOf : jsonOf), { headers });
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

function boundOf({ bound, timeoutMs, session, readLevel }: Context, isLive: boolean): Query["bound"] {
  if (!bound && (session === undefined || readLevel === "node") && timeoutMs !== undefined)
    throw new InputError(
      "bad-parameter",
      "timeoutMs says how long a query waits for its session or for maxStaleness, and this one waits for neither",
    );
  if (bound && isLive)
    throw new InputError("bad-parameter", "a live query takes no maxStaleness: it sends each change when it arrives");
  return bound && { ...bound, timeoutMs: timeoutMs ?? BOUND_MS };
}

/** Writes a large response in pieces, so that other requests are served in between. Throws if the rows don't fit into memory. */
function resultBody(
  { env }: Api,
  result: QueryResult,
  textsOf: (result: QueryResult) => Iterable<string>,
): ReadableStream<Uint8Array> {
  const memory = new ResultMemory(env.account, "requests");
  memory.resize(sizeOfRows(result.rows));
  const pieces = piecesOf(textsOf(result));
  return heldBody(env, {
    async pull({ send, close }) {
      const { bytes, isLast } = pieces.next().value as Piece;
      send(bytes);
      if (isLast) close();
      else await nextTurn(env.timers);
    },
    release: () => memory.release(),
  });
}

/** The events of a live query. Each event is produced only when the client has read the previous one. */
function liveBody({ env }: Api, live: LiveQuery): ReadableStream<Uint8Array> {
  let next: Promise<Iterator<Piece, void> | null> | null = null;
  const nextEvent = async (): Promise<Iterator<Piece, void> | null> => {
    try {
      const event = await live.next();
      return event && piecesOf(eventOf(event));
    } catch (error) {
      const problem = problemOf(error);
      if (!problem) throw error;
      return piecesOf([eventText("problem", { type: problem.problem.type, detail: problem.problem.detail })]);
    }
  };
  /** The rest of the event that is being sent. */
  let pieces: Iterator<Piece, void> | null = null;
  return heldBody(env, {
    async pull({ send, close }) {
      if (!pieces) {
        next ??= nextEvent();
        const event = await withTimeout(env.timers, HEARTBEAT_MS, next, () => "idle" as const);
        if (event === null) return close();
        if (event === "idle") return send(utf8(": still here\n\n"));
        [next, pieces] = [null, event];
      }
      const { bytes, isLast } = pieces.next().value as Piece;
      send(bytes);
      if (isLast) pieces = null;
      else await nextTurn(env.timers);
    },
    release: () => live.end(),
  });
}
