import type { Part } from "../../../../crdt/index.ts";
import { compareDots, compareHlc, dotKey, parseDotKey } from "../../../../crdt/index.ts";
import { InputError, present } from "../../../core/kernel/assert.ts";
import { nodeOfActor } from "../../../core/kernel/ids.ts";
import { parseMomentMs } from "../../../core/kernel/parse-time.ts";
import { ProblemError } from "../../../core/kernel/problem-error.ts";
import { documentJson } from "../../../db/documents/document-loader.ts";
import { checkReason } from "../../../db/keys.ts";
import { RawJson, toJson, type View } from "../../../db/values/json.ts";
import { check } from "../../../db/values/validate.ts";
import { JSON_TYPE } from "../../../db/values/values.ts";
import {
  isMixed,
  newestFirst,
  type Session,
  sessionsOf,
  undoneIn,
  undoReason,
} from "../../../replica/documents/history.ts";
import { lookAt } from "../../../replica/documents/inspect.ts";
import { findUndo } from "../../../replica/documents/server-edits.ts";
import type { BufferedResponse } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import { type Api, baseHeaders, rfc3339 } from "../handler/api.ts";
import { undoSchema } from "../handler/schemas.ts";
import { WRITE_PARAMETERS } from "../records/writes.ts";
import { checkType, readJson } from "../request/body.ts";
import { checkParameters, flagOf, type HttpRequest, integerOf, type Query } from "../request/request.ts";
import { editorOf, termsOf, written } from "./documents.ts";
import { momentOf, type StoredDocument, storedDocument } from "./stored-document.ts";

export const HISTORY_PARAMETERS = ["author", "region", "from", "to", "each", "limit", "cursor", "key64"];

async function storedOrThrow(api: Api, key: RowKey): Promise<StoredDocument> {
  const stored = await storedDocument(api, key);
  if (stored) return stored;
  throw new ProblemError("unknown", `there is no document ${key.bucket}/${key.key} at this node`);
}

function historyFromMs({ env, config, replica }: Api, { bucket }: RowKey): number {
  return env.clock.wallMs() - replica.owners.rules.historyMsOf(bucket, config.replication.historyMs);
}

function regionOf(api: Api, { dot }: Part): string | null {
  return api.replica.owners.regions.get(nodeOfActor(dot.actor)) ?? null;
}

/** `GET …/history`: who edited the document and when, the newest edit first. Edits by one author at one node form one item until
 *  a pause; `?each` lists them one by one. */
export async function getHistory(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, HISTORY_PARAMETERS);
  const limit = integerOf(query, "limit", { min: 1, max: 1_000, otherwise: 100 });
  const isEach = flagOf(query, "each");
  const isWanted = wantedBy(api, key, query);
  const scope = `history\0${key.bucket}\0${key.key}`;
  const cursor = query.get("cursor");
  const after = cursor === undefined ? null : api.tokens.openCursor(scope, cursor);
  const { parts, engine, deletion } = await storedOrThrow(api, key);
  const undone = undoneIn(parts);
  const left = newestFirst(parts).filter((part) => isWanted(part) && (after === null || isAfter(part, after)));
  const sessions = isEach
    ? left.map((part): Session => ({ parts: [part], isUndone: undone.has(part) }))
    : sessionsOf(left, undone);
  const shown = sessions.slice(0, limit);
  const last = sessions.length > shown.length ? shown.at(-1)?.parts.at(-1) : undefined;
  const view: View = {
    bucket: key.bucket,
    key: key.key,
    engine,
    deleted: deletion ? { by: deletion.author, at: rfc3339(deletion.atMs), reason: deletion.reason } : undefined,
    edits: shown.map((session) => sessionView(api, key, session)),
    cursor: last && api.tokens.cursor(scope, placeOf(last)),
  };
  return { status: 200, headers: { ...baseHeaders(api, call), "content-type": JSON_TYPE }, body: toJson(view) };
}

function wantedBy(api: Api, key: RowKey, query: Query): (part: Part) => boolean {
  const author = query.get("author");
  const region = query.get("region");
  const since = historyFromMs(api, key);
  const fromMs = momentOf(query, "from") ?? Number.NEGATIVE_INFINITY;
  const toMs = momentOf(query, "to") ?? Number.POSITIVE_INFINITY;
  return (part) =>
    ((author === undefined && region === undefined) || !isMixed(part, since)) &&
    (author === undefined || part.stamp.author === author) &&
    (region === undefined || regionOf(api, part) === region) &&
    part.stamp.hlc.ms >= fromMs &&
    part.sinceMs <= toMs;
}

function placeOf({ dot, stamp }: Part): string[] {
  return [String(stamp.hlc.ms), String(stamp.hlc.counter), dotKey(dot)];
}

function isAfter({ dot, stamp }: Part, [ms, counter, last]: readonly string[]): boolean {
  const order = compareHlc(stamp.hlc, { ms: Number(ms), counter: Number(counter) });
  return order < 0 || (order === 0 && compareDots(dot, parseDotKey(last ?? "")) < 0);
}

function sessionView(api: Api, key: RowKey, { parts, isUndone }: Session): View {
  const newest = present(parts[0], "a session has an edit");
  const isKnown = !parts.some((part) => isMixed(part, historyFromMs(api, key)));
  const sum = (of: (part: Part) => number): number => parts.reduce((total, part) => total + of(part), 0);
  return {
    // Null if the edits may come from several authors, and are too old to tell.
    author: isKnown ? newest.stamp.author : null,
    node: isKnown ? nodeOfActor(newest.dot.actor) : null,
    region: isKnown ? regionOf(api, newest) : null,
    from: rfc3339(Math.min(...parts.map(({ sinceMs }) => sinceMs))),
    to: rfc3339(newest.stamp.hlc.ms),
    edits: sum(({ edits }) => edits),
    bytes: sum(({ update }) => update.length),
    reason: isKnown ? newest.stamp.reason : undefined,
    undone: isUndone ? true : undefined,
  };
}

/** `POST …/undo`: takes back the edits of one author in a span of time. */
export async function postUndo(api: Api, call: HttpRequest, key: RowKey, query: Query): Promise<BufferedResponse> {
  checkParameters(query, [...WRITE_PARAMETERS, "dryRun"]);
  const isDryRun = flagOf(query, "dryRun");
  checkType(call, [JSON_TYPE]);
  const body = check(undoSchema, await readJson(call, api.config.limits.bodyBytes), "bad-undo");
  const terms = await termsOf(api, call, key, query);
  const fromMs = Math.max(parseMomentMs(body.from, "zone", "from", "bad-undo"), historyFromMs(api, key));
  const toMs = body.to === undefined ? api.env.clock.wallMs() : parseMomentMs(body.to, "zone", "to", "bad-undo");
  if (toMs < historyFromMs(api, key))
    throw new InputError(
      "too-long-ago",
      `who wrote what is known from ${rfc3339(historyFromMs(api, key))} on (replication.history, or the bucket's history): older edits can't be undone`,
    );
  const span = [rfc3339(fromMs), rfc3339(toMs)] as const;
  const reason = checkReason(undoReason(body.author, ...span, body.reason ?? terms.reason));
  const { engine, parts, deletion } = await storedOrThrow(api, key);
  if (deletion)
    throw new ProblemError("deleted", `${key.bucket}/${key.key} was deleted: there is nothing to undo in it`);
  const undo = await findUndo(api.documents, engine, parts, { author: body.author, fromMs, toMs }, api.env.sha256);
  const shown = await lookAt(api.documents, engine, parts, async (doc) => {
    if (undo.update) await doc.apply(undo.update);
    return documentJson(doc);
  });
  const view: View = {
    bucket: key.bucket,
    key: key.key,
    dryRun: isDryRun ? true : undefined,
    author: body.author,
    from: span[0],
    to: span[1],
    edits: undo.parts.reduce((sum, { edits }) => sum + edits, 0),
    shown: new RawJson(shown),
  };
  const json = { "content-type": JSON_TYPE };
  if (isDryRun || !undo.update)
    return { status: 200, headers: { ...baseHeaders(api, call), ...json }, body: toJson(view) };
  const make = async (): Promise<Uint8Array | null> => undo.update;
  const result = await api.documents.use(key, engine, (room) => room.change(make, editorOf({ ...terms, reason })));
  const answer = await written(api, call, key, result, terms);
  if (answer.status !== 204) return answer;
  return { status: 200, headers: { ...answer.headers, ...json }, body: toJson(view) };
}
