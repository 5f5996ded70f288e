import type { Row } from "../../../../crdt/index.ts";
import { dotKey, ENGINES, isDocument, rowDigest } from "../../../../crdt/index.ts";
import { InputError } from "../../../core/kernel/assert.ts";
import { fromUtf8, toBase64Url } from "../../../core/kernel/bytes.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { meetSession } from "../../../db/consistency/session.ts";
import { wroteOf } from "../../../db/consistency/write-position.ts";
import { lookNow } from "../../../db/documents/document-loader.ts";
import { placeOf } from "../../../db/records/read.ts";
import { requestOf, type WriteTerms } from "../../../db/records/write-terms.ts";
import { etag, matchesView, parseTags } from "../../../db/values/etag.ts";
import type { RecordView } from "../../../db/values/record-view.ts";
import type { PartitionSeen, ReadResult, WriteResult } from "../../../replica/api.ts";
import type { Editor } from "../../../replica/documents/edits.ts";
import type { EngineName } from "../../../replica/documents/engine.ts";
import { asOf } from "../../../replica/documents/history.ts";
import { lookAt } from "../../../replica/documents/inspect.ts";
import type { Room } from "../../../replica/documents/room.ts";
import { partsSeen, putText } from "../../../replica/documents/server-edits.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, baseHeaders, type HeaderMap } from "../handler/api.ts";
import { whenDurable } from "../records/durable.ts";
import { absent, addFacts, addSeen } from "../records/kv-read.ts";
import { writeMadeHere } from "../records/named.ts";
import { refuseClaim, WRITE_PARAMETERS, writeHeaders, writeTerms } from "../records/writes.ts";
import { type BodyLimit, checkType, readBody } from "../request/body.ts";
import { contextOf } from "../request/context.ts";
import { checkParameters, type HttpRequest, type Query } from "../request/request.ts";
import {
  bodyOf,
  engineOfType,
  type Form,
  type FormBody,
  formOf,
  formOptions,
  TEXT_TYPE,
  UPDATE_TYPES,
} from "./formats.ts";
import { engineAt, momentOf, storedDocument } from "./stored-document.ts";

export const DOCUMENT_PARAMETERS = ["field", "since", "at", "key64", "r", "timeoutMs"];

// ---- reading

/** `GET /v1/documents/{bucket}/{key}`: the document as JSON, as the text of a field, or in its library's format. */
export async function getDocument(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, DOCUMENT_PARAMETERS);
  const atMs = momentOf(query, "at");
  const before = await meetSession(api, contextOf(call, query), placeOf(api, key));
  if (atMs !== null) return getPast(api, call, { key, atMs, query }, before);
  const read = await api.replica.read(key);
  const facts = api.factsOf(key, read);
  const engine = engineFor(call, read);
  if (facts === null || engine === null) return absent(api, call, key, read, before);
  const form = formOf(call, engine);
  const options = formOptions(query, form);
  const headers = documentHeaders(api, call, engine);
  headers.etag = etag(facts.tag, form);
  const ifNoneMatch = call.headers.get("if-none-match");
  if (ifNoneMatch !== null && matchesView(parseTags(ifNoneMatch), facts.tag, form)) {
    addSeen(api, headers, before, read);
    return { status: 304, headers, body: null };
  }
  if (form === "json") {
    const whole = await api.loadDocuments(key, { read, facts });
    if (!whole.facts) return absent(api, call, key, whole.read, before);
    return send(
      api,
      headers,
      { type: "application/json", body: whole.facts.documents?.get(engine) ?? "" },
      whole,
      before,
    );
  }
  const seen = await lookNow(api, key, { read, engine }, (doc) => bodyOf(doc, engine, form, options));
  if (!seen) return absent(api, call, key, await api.replica.read(key), before);
  return send(api, headers, seen.found, { read: seen.read, facts }, before);
}

/** The engine to answer with. If two regions began the document with different libraries, it is the one whose format the client
 *  accepts, else the latest. */
function engineFor({ headers }: HttpRequest, read: ReadResult): EngineName | null {
  const accept = headers.get("accept") ?? "";
  const asked = ENGINES.find((name) => accept.includes(UPDATE_TYPES[name]) && isDocument(read.row, name));
  return asked ?? engineAt(read);
}

function documentHeaders(api: Api, call: HttpRequest, engine: EngineName): HeaderMap {
  return {
    ...baseHeaders(api, call),
    vary: "accept",
    "starling-engine": engine,
    "starling-staleness": api.staleness(),
  };
}

function send(
  api: Api,
  headers: HeaderMap,
  { type, body }: FormBody,
  { read, facts }: { readonly read: ReadResult; readonly facts: RecordView | null },
  before: readonly PartitionSeen[],
): BufferedResponse {
  if (facts) addFacts(headers, facts);
  headers["starling-type"] = "document";
  addSeen(api, headers, before, read);
  if (body === null) return { status: 204, headers, body };
  headers["content-type"] = type;
  headers["content-security-policy"] = "sandbox";
  return { status: 200, headers, body };
}

interface PastRead {
  readonly key: RowKey;
  readonly atMs: number;
  readonly query: Query;
}

/** The document as it was at an earlier time, even if it was deleted since. */
async function getPast(
  api: Api,
  call: HttpRequest,
  { key, atMs, query }: PastRead,
  before: readonly PartitionSeen[],
): Promise<BufferedResponse> {
  const stored = await storedDocument(api, key);
  const parts = !stored || (stored.deletion && stored.deletion.atMs <= atMs) ? [] : asOf(stored.parts, atMs);
  if (!stored || parts.length === 0)
    throw new ProblemError("unknown", `this node knows of no document ${key.bucket}/${key.key} at that time`);
  const { engine, read } = stored;
  const form: Form = formOf(call, engine);
  const options = formOptions(query, form);
  const found = await lookAt(api.documents, engine, parts, (doc) => bodyOf(doc, engine, form, options));
  return send(api, documentHeaders(api, call, engine), found, { read, facts: null }, before);
}

// ---- writing

/** `POST /v1/documents/{bucket}/{key}`: applies an update in the library's format. */
export async function postUpdate(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, WRITE_PARAMETERS);
  const engine = engineOfType(checkType(call, Object.values(UPDATE_TYPES)));
  const update = await readBody(call, limitOf(api));
  const terms = await termsOf(api, call, key, query);
  const edit = async (room: Room): Promise<WriteResult | null> => {
    try {
      return await room.edit(update, editorOf(terms));
    } catch (error) {
      if (!(error instanceof InputError && error.slug === "no-base")) throw error;
      const stateVector = toBase64Url(await room.look((doc) => doc.summary()));
      throw new ProblemError("no-base", error.message, { members: { stateVector } });
    }
  };
  const result = await api.documents.use(key, engine, edit);
  if (result) return written(api, call, key, result, terms);
  const read = await api.replica.read(key);
  // The update brings nothing that the deletion hadn't seen. Editors that stayed open send such updates.
  if (read.row.cells.size === 0) return absent(api, call, key, read, terms.before);
  return written(api, call, key, null, terms);
}

/** `PUT /v1/documents/{bucket}/{key}`: sets a text by changing only the parts that differ. With `Starling-Context` it compares
 *  with the text that the client had read. */
export async function putDocument(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, [...WRITE_PARAMETERS, "field"]);
  checkType(call, [TEXT_TYPE]);
  const text = fromUtf8(await readBody(call, limitOf(api)));
  const terms = await termsOf(api, call, key, query);
  const field = query.get("field");
  const read = await api.replica.documents.read(key);
  return writeMadeHere(api, call, key, terms, {
    asked: [text, field ?? null],
    write: async (named) => {
      const seen = terms.seen === "blind" ? undefined : partsSeen(read.parts, terms.seen);
      const change = { text, seen, field, sha256: api.env.sha256 };
      const result = await putText(api.documents, key, engineAt(read) ?? "yjs", change, {
        ...editorOf(terms),
        ...named,
      });
      if (result) return result;
      // A request with an Idempotency-Key is stored even if it changed nothing: when it is repeated, the text may be another one.
      return named.mark ? api.replica.write({ ...requestOf(key, [], terms), ...named }) : asWritten(api, key);
    },
    answer: (result) => {
      const answer = answerTo(api, call, key, result, terms);
      if (sawAll(read.row, terms.seen)) return answer;
      // The document now contains what others wrote, and the writer hasn't seen that.
      const { "starling-context": _, etag: __, ...headers } = answer.headers;
      return { ...answer, headers: { ...headers, "starling-context-omitted": "merged" } };
    },
  });
}

function sawAll({ cells }: Row, seen: WriteTerms["seen"]): boolean {
  if (seen === "blind") return true;
  const known = new Set("dots" in seen ? seen.dots.map(dotKey) : []);
  return [...cells.values()].every(
    ({ dot }) => known.has(dotKey(dot)) || ("vector" in seen && seen.vector.covers(dot)),
  );
}

function limitOf({ config }: Api): BodyLimit {
  return { bytes: config.limits.documentBytes, slug: "document-too-large", setting: "limits.document_bytes" };
}

export async function termsOf(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<WriteTerms> {
  refuseClaim(call);
  const terms = await writeTerms(api, call, key, query);
  if (terms.guard)
    throw new InputError(
      "precondition-not-offered",
      "edits of a document merge, so If-Match and If-None-Match guard nothing: send the Starling-Context of your read",
    );
  return terms;
}

export function editorOf({ author, requestId, reason }: Pick<WriteTerms, "author" | "requestId" | "reason">): Editor {
  return { author, requestId, ...(reason !== undefined && { reason }) };
}

/** @param result null if the edit changed nothing */
export async function written(
  api: Api,
  call: HttpRequest,
  key: RowKey,
  result: WriteResult | null,
  terms: WriteTerms,
): Promise<BufferedResponse> {
  const known = result ?? (await asWritten(api, key));
  const answer = answerTo(api, call, key, known, terms);
  return (await whenDurable(api, call, terms.awaited, wroteOf(known), answer)) ?? answer;
}

function answerTo(api: Api, call: HttpRequest, key: RowKey, result: WriteResult, terms: WriteTerms): BufferedResponse {
  const facts = api.writtenFactsOf(key, result);
  return { status: 204, headers: writeHeaders(api, call, key, { result, facts }, terms.before), body: null };
}

/** Describes the present document as if it had been written just now. */
async function asWritten(api: Api, key: RowKey): Promise<WriteResult> {
  const { row, keyHash, partition, sessionVector: vector } = await api.replica.read(key);
  const digest = rowDigest(api.env.sha256, api.config.cluster.salt, keyHash, row);
  return { row, keyHash, digest, partition, dots: [], isRepeated: false, stamp: null, vector };
}
