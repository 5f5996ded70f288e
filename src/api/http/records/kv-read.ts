import { lastSeq } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { isPlain, meetSession } from "../../../db/consistency/session.ts";
import { partitionOfKey } from "../../../db/local-shard.ts";
import { etag, matchesView, parseTags, type ViewName } from "../../../db/values/etag.ts";
import { toJson, type View } from "../../../db/values/json.ts";
import type { RecordView } from "../../../db/values/record-view.ts";
import { hasLargeInteger, JSON_TYPE, shownView } from "../../../db/values/values.ts";
import { recordSiblings, recordView } from "../../../db/values/views.ts";
import type { PartitionSeen, ReadResult } from "../../../replica/api.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import {
  type Api,
  addContext,
  addSession,
  addShown,
  baseHeaders,
  type HeaderMap,
  problemAnswer,
  rfc3339,
  setSession,
} from "../handler/api.ts";
import { contextOf } from "../request/context.ts";
import { checkParameters, flagOf, type HttpRequest, type Query } from "../request/request.ts";

export const SIBLINGS_TYPE = "application/vnd.starling.siblings+json";
const READ_PARAMETERS = ["view", "siblings", "int", "key64", "r", "timeoutMs"];

/** `GET /v1/kv/{bucket}/{key}`, also as HEAD. */
export async function getKey(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  const view = viewOf(query);
  const before = isPlain(api, contextOf(call, query), key.bucket)
    ? []
    : await meetSession(api, contextOf(call, query), placeOf(api, key));
  let read = await api.replica.read(key);
  let facts = api.factsOf(key, read);
  if (facts?.lacksDocument) ({ read, facts } = await api.loadDocuments(key, { read, facts }));
  if (facts === null) return absent(api, call, key, read, before);
  const headers = baseHeaders(api, call);
  headers.etag = view === "value" ? facts.etag : etag(facts.revisedTag, view);
  addFacts(headers, facts);
  addSeen(api, headers, before, read);
  headers["starling-staleness"] = api.staleness();
  const ifNoneMatch = call.headers.get("if-none-match");
  if (ifNoneMatch !== null && matchesView(parseTags(ifNoneMatch), facts.revisedTag, view))
    return { status: 304, headers, body: null };
  return answer(api, key, read, facts, view, headers);
}

/** Where a read of one key looks, for `meetSession`. */
export function placeOf(api: Api, key: RowKey): { readonly bucket: string; readonly partition: () => number } {
  return { bucket: key.bucket, partition: () => partitionOfKey(api, key) };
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

/** Adds the headers that every answer about an existing record has. */
export function addFacts(headers: HeaderMap, facts: RecordView): void {
  addShown(headers, facts);
  addContext(headers, facts.context);
}

export function addSeen(
  api: Api,
  headers: HeaderMap,
  before: readonly PartitionSeen[],
  now: { readonly partition: number; readonly sessionVector: ReadResult["sessionVector"] },
): void {
  const seen = { partition: now.partition, vector: now.sessionVector };
  if (before.length === 0) setSession(api, headers, [seen], api.tokens.firstSession(seen));
  else addSession(api, headers, before, [seen]);
}

function answer(
  api: Api,
  key: RowKey,
  read: ReadResult,
  facts: RecordView,
  view: ViewName,
  headers: HeaderMap,
): BufferedResponse {
  if (view === "record") return sendJson(recordView(api, key, read.row, facts), JSON_TYPE, headers);
  if (view === "siblings" || facts.needsPerson) {
    const { shown, conflict } = facts;
    const siblings = recordSiblings(api, read.row, facts);
    const body = { type: shown.type, conflict, siblings, latest: facts.needsPerson ? shownView(shown) : undefined };
    return sendJson(body, SIBLINGS_TYPE, headers);
  }
  if (view === "value" && facts.type !== "set" && hasLargeInteger(facts.shown))
    throw new ProblemError(
      "integer-too-large",
      "a counter here is beyond 2^53, where JSON numbers lose digits: ask with ?int=string to get it as text",
    );
  return sendValue(facts, headers);
}

/** Sends the shown value: a register's own bytes, everything else as JSON. */
export function sendValue({ answer }: RecordView, headers: HeaderMap): BufferedResponse {
  headers["content-type"] = answer.contentType;
  headers["content-length"] = answer.length;
  headers["content-security-policy"] = "sandbox";
  if (answer.isAttachment) headers["content-disposition"] = "attachment";
  return { status: 200, headers, body: answer.body };
}

function sendJson(view: View, type: string, headers: HeaderMap): BufferedResponse {
  headers["content-type"] = type;
  headers["content-security-policy"] = "sandbox";
  return { status: 200, headers, body: toJson(view) };
}

/** A 404 that tells "deleted" from "unknown". Its context says "I saw nothing", so a write with it replaces nothing. */
export async function absent(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  read: ReadResult,
  before: readonly PartitionSeen[],
): Promise<BufferedResponse> {
  const headers: HeaderMap = { "starling-staleness": api.staleness() };
  addSeen(api, headers, before, read);
  const deletion = await api.replica.deletion(key);
  const removal = deletion && { actor: deletion.entry.actor, seq: lastSeq(deletion.entry) };
  addContext(headers, api.tokens.contextOfDots(key, removal ? [removal] : []));
  const where = `${key.bucket}/${key.key}`;
  if (!deletion)
    return problemAnswer(api, call, new ProblemError("unknown", `there is no record ${where} at this node`), headers);
  const { author, node, reason } = deletion;
  const at = rfc3339(deletion.atMs);
  const members = { by: author, node, at, ...(reason !== undefined && { reason }) };
  const error = new ProblemError("deleted", `${where} was deleted by ${author} at ${at} through node ${node}`, {
    members,
  });
  return problemAnswer(api, call, error, headers);
}
