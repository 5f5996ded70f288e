import { check, JSON_TYPE, toJson } from "../../../db/api.ts";
import { fromUtf8 } from "../../../kernel/bytes.ts";
import { parseTimeMs, withPlusSign } from "../../../kernel/parse-time.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type BodyLimit, checkType, readBody, readJson, readUtf8 } from "../../listener/body.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, type Query } from "../../listener/request.ts";
import { type Api, addSessionState, baseHeaders, type HeaderMap } from "../handler/api.ts";
import { undoSchema } from "../handler/schemas.ts";
import { addRecordHeaders, sendAbsence } from "../records/kv-read.ts";
import { refuseClaim, sendAck, WRITE_PARAMETERS, writeOf } from "../records/writes.ts";
import { contextOf, writeContextOf } from "../request/context.ts";
import {
  contentTypeOf,
  engineOfType,
  enginesAccepted,
  formOf,
  selectionOf,
  TEXT_TYPE,
  UPDATE_TYPES,
} from "./formats.ts";

// The HTTP handlers that read, edit and undo Yjs and Automerge documents.

export const DOCUMENT_PARAMETERS = ["field", "since", "at", "key64", "r", "timeoutMs"];
export const HISTORY_PARAMETERS = ["author", "region", "from", "to", "each", "limit", "cursor", "key64"];

// ---- reading

/** `GET /v1/documents/{bucket}/{key}`: the document as JSON, as the text of a field, or in its library's format. */
export async function getDocument(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, DOCUMENT_PARAMETERS);
  const atMs = timeMsOf(query, "at");
  const read = await api.db.documents.readAt(api, contextOf(call, query), {
    ...key,
    atMs,
    engines: enginesAccepted(call),
    ifNoneMatch: call.headers.get("if-none-match") ?? undefined,
    select: (engine) => selectionOf(query, formOf(call, engine)),
  });
  if ("absent" in read) return sendAbsence(api, call, read.absent);
  const { engine, body } = read;
  const headers: HeaderMap = {
    ...baseHeaders(api, call),
    vary: "accept",
    "starling-engine": engine,
    "starling-staleness": read.staleness,
  };
  if (read.etag !== null) headers.etag = read.etag;
  addSessionState(headers, read);
  if (read.isUnchanged) return { status: 304, headers, body: null };
  if (read.view) addRecordHeaders(headers, read.view);
  headers["starling-type"] = "document";
  if (body === null) return { status: 204, headers, body };
  headers["content-type"] = contentTypeOf(read.form, engine);
  headers["content-security-policy"] = "sandbox";
  return { status: 200, headers, body };
}

/** `GET …/history`: who edited the document and when, the newest edit first. */
export async function getHistory(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, HISTORY_PARAMETERS);
  const view = await api.db.documents.historyAt(api, contextOf(call), key, {
    limit: integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 }),
    isEach: flagOf(query, "each"),
    author: query.get("author"),
    region: query.get("region"),
    fromMs: timeMsOf(query, "from"),
    toMs: timeMsOf(query, "to"),
    cursor: query.get("cursor"),
  });
  return { status: 200, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE }, body: toJson(view) };
}

function timeMsOf(query: Query, name: string): number | undefined {
  const text = query.get(name);
  return text === undefined ? undefined : parseTimeMs(withPlusSign(text), "zone", name, "bad-parameter");
}

// ---- writing

/** `POST /v1/documents/{bucket}/{key}`: applies an update in the library's format. */
export async function postUpdate(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, WRITE_PARAMETERS);
  const engine = engineOfType(checkType(call, Object.values(UPDATE_TYPES)));
  const update = await readBody(call, limitOf(api));
  refuseClaim(call);
  const context = writeContextOf(call, query);
  const edited = await api.db.documents.updateAt(api, context, writeOf(call, key, query), engine, update);
  return "absent" in edited ? sendAbsence(api, call, edited.absent) : sendAck(api, call, edited.ack, edited.unmet);
}

/** `PUT /v1/documents/{bucket}/{key}`: sets a text by changing only the parts that differ. With `Starling-Context` it compares
 *  with the text that the client had read. */
export async function putDocument(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, [...WRITE_PARAMETERS, "field"]);
  checkType(call, [TEXT_TYPE]);
  const text = fromUtf8(await readUtf8(call, limitOf(api)));
  refuseClaim(call);
  const context = writeContextOf(call, query);
  const edited = await api.db.documents.replaceTextAt(
    api,
    context,
    writeOf(call, key, query),
    text,
    query.get("field"),
  );
  const response = sendAck(api, call, edited.ack, edited.unmet);
  return edited.isMerged
    ? { ...response, headers: { ...response.headers, "starling-context-omitted": "merged" } }
    : response;
}

/** `POST …/undo`: reverts the edits of one author in a span of time. */
export async function postUndo(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, [...WRITE_PARAMETERS, "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  checkType(call, [JSON_TYPE]);
  const { author, from, to, reason } = check(undoSchema, await readJson(call, api.config.limits.bodyBytes), "bad-undo");
  refuseClaim(call);
  const { view, edited } = await api.db.documents.undoAt(api, writeContextOf(call, query), writeOf(call, key, query), {
    author,
    fromMs: parseTimeMs(from, "zone", "from", "bad-undo"),
    toMs: to === undefined ? undefined : parseTimeMs(to, "zone", "to", "bad-undo"),
    reason,
    isDryRun,
  });
  const response = edited && sendAck(api, call, edited.ack, edited.unmet);
  if (response && edited.unmet) return response;
  const headers = { ...(response?.headers ?? baseHeaders(api, call)), "content-type": JSON_TYPE };
  return { status: 200, headers, body: toJson(view) };
}

function limitOf({ config }: Api): BodyLimit {
  return { bytes: config.limits.documentBytes, slug: "document-too-large", setting: "limits.document_bytes" };
}
