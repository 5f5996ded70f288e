import { z } from "@hono/zod-openapi";
import { mustBeReadable } from "../../../db/api.ts";
import { ProblemError } from "../../../kernel/problem-error.ts";
import type { RowKey } from "../../../storage/store.ts";
import { checkParameters, type HttpRequest, type Query } from "../../listener/request.ts";
import { type Api, baseHeaders, toResponse } from "../handler/api.ts";
import { readOr } from "../handler/read-forwarding.ts";
import { HEADERS, type Method, type Route } from "../handler/route.ts";
import { undoSchema } from "../handler/schemas.ts";
import { deleteKey } from "../records/kv-write.ts";
import { WRITE_PARAMETERS } from "../records/writes.ts";
import { contextOf } from "../request/context.ts";
import { cutDocumentPath, DOCUMENT_PARTS, DOCUMENTS, type DocumentPart, keyOf } from "../request/target.ts";
import {
  DOCUMENT_PARAMETERS,
  getDocument,
  getHistory,
  HISTORY_PARAMETERS,
  postUndo,
  postUpdate,
  putDocument,
} from "./documents.ts";
import { TEXT_TYPE, UPDATE_TYPES } from "./formats.ts";

// The routes of documents. They share one dispatcher, because a key may have slashes, and only the end of a path names the part that is
// meant.

const PATH = `${DOCUMENTS}/{bucket}/{key}`;

type Handler = (call: HttpRequest, key: RowKey, query: Query) => Response | Promise<Response>;

export function documentRoutes(api: Api): Route[] {
  const respond =
    (handle: (api: Api, ...rest: Parameters<Handler>) => ReturnType<typeof getDocument>): Handler =>
    async (...rest) =>
      toResponse(await handle(api, ...rest));
  const read =
    (handle: Handler): Handler =>
    (call, ...rest) =>
      readOr(api, call, () => handle(call, ...rest));
  /** For edits that are based on the current document. */
  const current =
    (handle: Handler): Handler =>
    async (...rest) => {
      await mustBeReadable(api);
      return handle(...rest);
    };
  const handlers: Readonly<Record<DocumentPart, Partial<Record<string, Handler>>>> = {
    document: {
      GET: read(respond(getDocument)),
      POST: respond(postUpdate),
      PUT: current(respond(putDocument)),
      DELETE: respond(deleteKey),
    },
    history: { GET: read(respond(getHistory)) },
    undo: { POST: current(respond(postUndo)) },
    events: { GET: (...rest) => getEvents(api, ...rest) },
  };
  const handle = (call: HttpRequest): Response | Promise<Response> => {
    const { part, path } = cutDocumentPath(call);
    const { key, query } = keyOf({ ...call, path }, DOCUMENTS, api.config.limits.keyBytes);
    const method = call.method === "HEAD" ? "GET" : call.method;
    const handler = handlers[part][method];
    if (handler) return handler(call, key, query);
    const allow = Object.keys(handlers[part]).join(", ");
    throw new ProblemError("method-not-allowed", `this takes ${allow}${part === "document" ? "" : `; ${ESCAPING}`}`, {
      headers: { allow },
    });
  };
  return declarations().map((declaration) => ({ ...declaration, handle }));
}

/** The key of the document that a call is about. */
export function documentKeyOf(api: Api, call: HttpRequest): RowKey {
  return keyOf({ ...call, path: cutDocumentPath(call).path }, DOCUMENTS, api.config.limits.keyBytes).key;
}

const ESCAPING = `in a key that ends in /${DOCUMENT_PARTS.join(", /")}, write the slash as %2F`;

function route(method: Method, path: string, more: Omit<Route, "method" | "path" | "handle">): Omit<Route, "handle"> {
  return { method, path, ...more };
}

const WRITE = { query: WRITE_PARAMETERS, headers: ["Starling-Session", "Starling-Reason"] };

function declarations(): Omit<Route, "handle">[] {
  const update = z.string().openapi({ format: "binary" });
  const updates = Object.fromEntries(Object.values(UPDATE_TYPES).map((type) => [type, update]));
  return [
    route("get", PATH, {
      id: "getDocument",
      right: "read key",
      response: "documents.document",
      responseHeaders: HEADERS.read,
      summary: `Returns a document in the form that Accept selects: as JSON, as the text of a ?field, or as an update of its library with the edits that are missing from ?since (a state vector). With ?at, returns the document as it was at that time. ${ESCAPING}`,
      query: DOCUMENT_PARAMETERS,
      headers: ["Accept", "Starling-Session", "If-None-Match"],
      answers: {
        200: "the document",
        204: "`since` already has all edits",
        404: "`unknown` or `deleted`",
        406: "`not-acceptable`",
      },
      types: ["application/json", TEXT_TYPE, ...Object.values(UPDATE_TYPES)],
    }),
    route("post", PATH, {
      ...WRITE,
      id: "updateDocument",
      right: "write key",
      responseHeaders: HEADERS.written,
      summary: "Applies an update of the document's library",
      body: updates,
      answers: {
        204: "the update is durable at this node, or the node already had it",
        404: "`deleted`: the update has nothing that the deletion had not seen",
        409: "`no-base`: send the edits that are missing from `stateVector`; `wrong-engine`, `wrong-type`",
        413: "`document-too-large`",
      },
    }),
    route("put", PATH, {
      id: "putDocument",
      right: "write key",
      responseHeaders: HEADERS.written,
      summary:
        "Replaces the text of a field, and changes only the parts that differ. With Starling-Context, the change is made to the text that the reader saw, so edits by others since then stay",
      query: [...WRITE_PARAMETERS, "field"],
      headers: ["Starling-Context", ...WRITE.headers],
      body: { [TEXT_TYPE]: z.string() },
      answers: { 204: "durable at this node" },
    }),
    route("delete", PATH, {
      ...WRITE,
      id: "deleteDocument",
      right: "write key",
      responseHeaders: HEADERS.written,
      summary: "Deletes the edits of a document that this node has, or that the context has seen",
      headers: ["Starling-Context", "If-Match", "If-None-Match", ...WRITE.headers],
      answers: { 204: "the document was deleted, or did not exist" },
    }),
    ...partDeclarations(),
  ];
}

function partDeclarations(): Omit<Route, "handle">[] {
  return [
    route("get", `${PATH}/history`, {
      id: "getDocumentHistory",
      right: "read key",
      response: "documents.history",
      summary: "Lists who edited a document and when, the newest first",
      query: HISTORY_PARAMETERS,
      answers: { 200: "a page of edits; continue with `cursor`" },
    }),
    route("post", `${PATH}/undo`, {
      ...WRITE,
      id: "undoInDocument",
      right: "write key",
      response: "documents.undone",
      responseHeaders: HEADERS.written,
      summary: "Undoes the edits of one author in a span of time, by an edit that all open editors receive",
      query: [...WRITE_PARAMETERS, "dryRun"],
      body: { "application/json": undoSchema },
      answers: { 200: "the number of undone edits, and the resulting document" },
    }),
    route("get", `${PATH}/events`, {
      id: "streamDocumentEvents",
      right: "read key",
      summary: "Sends each edit of a document as soon as it is on this node's disk (SSE)",
      query: ["key64"],
      answers: { 200: "events" },
      types: ["text/event-stream"],
    }),
  ];
}

/** `GET …/events`: a document's edits, as soon as they are on this node's disk (SSE). The stream ends when the bucket gets
 *  another home. */
function getEvents(api: Api, call: HttpRequest, key: RowKey, query: Query): Response {
  checkParameters(query, ["key64"]);
  const headers = { ...baseHeaders(api, call), "content-type": "text/event-stream", "cache-control": "no-store" };
  return new Response(api.db.documents.eventsAt(api, contextOf(call), key), { headers });
}
