import {
  etag,
  type Found,
  hasLargeInteger,
  JSON_TYPE,
  listsAllValues,
  matchesView,
  parseTags,
  type Read,
  type RecordView,
  type Representation,
  recordSiblings,
  recordView,
  shownView,
  toJson,
  type View,
  type ViewName,
} from "../../../db/api.ts";
import { InputError, present } from "../../../kernel/assert.ts";
import { SIBLINGS_TYPE } from "../../../kernel/content-types.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, type Query } from "../../listener/request.ts";
import { addSandbox } from "../../listener/sandbox.ts";
import {
  type Api,
  addContext,
  addLate,
  addSessionState,
  addShown,
  baseHeaders,
  type HeaderMap,
  jsonResponse,
  problemAnswer,
} from "../handler/api.ts";
import { BOUND_PARAMETERS, contextOf } from "../request/context.ts";
import { keyOf } from "../request/target.ts";

const HISTORY = "/v1/history";

const READ_PARAMETERS = ["view", "siblings", "int", "key64", "r", "timeoutMs", ...BOUND_PARAMETERS];

/** `GET /v1/kv/{bucket}/{key}`, also as HEAD: reads one record, in the view that the query selects. */
export function getKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  const view = viewOf(query);
  return api.db.records.getAt(api, contextOf(call, query), key, (read) => sendRead(api, call, read, view));
}

function sendRead(api: Api, call: HttpRequest, read: Read, view: ViewName): BufferedResponse {
  const record = read.view;
  if (record === null) return sendAbsence(api, call, read);
  const headers = baseHeaders(api, call);
  headers.etag = view === "value" ? record.etag : etag(record.revisedTag, view);
  addRecordHeaders(headers, record, view);
  addSessionState(headers, read);
  addLate(headers, read.late);
  headers["starling-staleness"] = read.staleness;
  const ifNoneMatch = call.headers.get("if-none-match");
  if (ifNoneMatch !== null && matchesView(parseTags(ifNoneMatch), record.revisedTag, view))
    return { status: 304, headers, body: null };
  return sendView(api, read.key, read.found, record, view, headers);
}

function viewOf(query: Query): ViewName {
  if (query.size === 0) return "value";
  checkParameters(query, READ_PARAMETERS);
  const view = query.get("view");
  if (view !== undefined && view !== "record") throw new InputError("bad-parameter", "view can be record");
  const int = query.get("int");
  if (int !== undefined && int !== "string") throw new InputError("bad-parameter", "int can be string");
  if (view === "record") return "record";
  if (flagOf(query, "siblings")) return "siblings";
  return int === "string" ? "int" : "value";
}

/** Adds the headers that every response about an existing record has. */
export function addRecordHeaders(headers: HeaderMap, record: RecordView, view: ViewName = "value"): void {
  addShown(headers, record);
  addContext(headers, listsAllValues(view) ? record.contextOfAll : record.context);
}

function sendView(
  api: Api,
  key: RowKey,
  read: Found,
  record: RecordView,
  view: ViewName,
  headers: HeaderMap,
): BufferedResponse {
  if (view === "record") return sendJson(recordView(api, key, read.row, record), JSON_TYPE, headers);
  if (view === "siblings" || record.needsPerson) {
    const { shown, conflict } = record;
    const siblings = recordSiblings(api, read.row, record);
    const body = { type: shown.type, conflict, siblings, latest: record.needsPerson ? shownView(shown) : undefined };
    return sendJson(body, SIBLINGS_TYPE, headers);
  }
  if (view === "value" && record.type !== "set" && hasLargeInteger(record.shown))
    throw new ProblemError(
      "integer-too-large",
      "a counter in this record is beyond 2^53, where JSON numbers lose digits: add ?int=string to get it as text",
    );
  return sendValue(record.representation, headers);
}

/** Sends the current value: a register's own bytes, everything else as JSON. */
export function sendValue(representation: Representation, headers: HeaderMap): BufferedResponse {
  headers["content-type"] = representation.contentType;
  headers["content-length"] = representation.length;
  addSandbox(headers, representation.contentType);
  if (representation.isAttachment) headers["content-disposition"] = "attachment";
  return { status: 200, headers, body: representation.body };
}

function sendJson(view: View, type: string, headers: HeaderMap): BufferedResponse {
  headers["content-type"] = type;
  headers["content-security-policy"] = "sandbox";
  return { status: 200, headers, body: toJson(view) };
}

/** A 404 that distinguishes "deleted" from "unknown". */
export function sendAbsence(api: Api, call: HttpRequest, read: Read): BufferedResponse {
  const { context, deletion } = present(read.absence, "the key is absent");
  const headers: HeaderMap = { "starling-staleness": read.staleness };
  addSessionState(headers, read);
  addLate(headers, read.late);
  addContext(headers, context);
  const where = `${read.key.bucket}/${read.key.key}`;
  const error = deletion
    ? new ProblemError(
        "deleted",
        `${where} was deleted by ${deletion.by} at ${deletion.at} through node ${deletion.node}`,
        { members: deletion },
      )
    : new ProblemError("unknown", `there is no record ${where} at this node`);
  return problemAnswer(api, call, error, headers);
}

/** `GET /v1/history/{bucket}/{key}`. */
export async function keyHistory(api: Api, call: HttpRequest): Promise<Response> {
  const { key, query } = keyOf(call, HISTORY, api.config.limits.keyBytes);
  checkParameters(query, ["key64", "limit"]);
  const limit = integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 });
  return jsonResponse(api, call, await api.db.records.historyAt(api, contextOf(call), { ...key, limit }));
}
