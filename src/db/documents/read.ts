import { isDocument } from "../../../crdt/index.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { PartitionSeen, ReadResult } from "../../replica/api.ts";
import type { EngineName, OpenDocument } from "../../replica/documents/engine.ts";
import { asOf } from "../../replica/documents/history.ts";
import { inspectDocument } from "../../replica/documents/inspect.ts";
import type { RowKey } from "../../storage/store.ts";
import { meetSession, type SessionState, sessionAfterRead } from "../consistency/session.ts";
import { stalenessText } from "../consistency/staleness.ts";
import type { Context } from "../context.ts";
import type { LocalShard } from "../local-shard.ts";
import { absenceOf, placeOf, type Read, readOf } from "../records/read.ts";
import { documentJson, inspectCurrentDocument } from "../shard/document-loader.ts";
import { etag, matchesView, parseTags, type ViewName } from "../tokens/etag.ts";
import type { RecordView } from "../values/record-view.ts";
import { engineAt, type StoredDocument, withStoredDocument } from "./stored-document.ts";

// Reads the current or a past version of a document. Its row only names edits, so the document's library assembles the content.

/** The forms in which a document can be sent. */
export type Form = Extract<ViewName, "json" | "text" | "update">;

export interface Selection {
  readonly form: Form;
  /** The field whose text is wanted. */
  readonly field?: string | undefined;
  /** A state vector: the update contains only the edits that it doesn't cover. */
  readonly since?: Uint8Array | undefined;
}

export interface DocumentQuery extends RowKey {
  /** Reads the document as it was at this time, even if it was deleted since. */
  readonly atMs?: number | undefined;
  /** If two regions created the document with different libraries, the first match in this list is read, else the latest document. */
  readonly engines?: readonly EngineName[];
  readonly ifNoneMatch?: string | undefined;
  /** A callback, because the forms that a client accepts depend on the library, which is known only after the row is read. */
  select(engine: EngineName): Selection;
}

export interface DocumentRead extends SessionState {
  readonly engine: EngineName;
  readonly form: Form;
  /** Both are null for a document of the past. */
  readonly view: RecordView | null;
  readonly etag: string | null;
  /** True if `ifNoneMatch` names the document. There is no body then. */
  readonly isUnchanged: boolean;
  /** Also null if there are no edits beyond `since`. */
  readonly body: string | Uint8Array | null;
  readonly staleness: string;
}

/** The key holds no document. */
export interface Absent {
  readonly absent: Read;
}

export async function absentAt(
  local: LocalShard,
  key: RowKey,
  read: ReadResult,
  sessionSeen: readonly PartitionSeen[],
): Promise<Absent> {
  return { absent: readOf(local, key, { read, recordView: null }, sessionSeen, await absenceOf(local, key)) };
}

/** The replica must be readable (consistency/readiness.ts). */
export async function readDocument(
  local: LocalShard,
  context: Context,
  query: DocumentQuery,
): Promise<DocumentRead | Absent> {
  const key = { bucket: query.bucket, key: query.key };
  context.caller.mustRecord("read", key.bucket, key.key);
  const sessionSeen = await meetSession(local, context, placeOf(local, key));
  const { atMs } = query;
  if (atMs !== undefined)
    return withStoredDocument(local, key, (stored) => readPast(local, key, stored, atMs, query.select, sessionSeen));
  const read = await local.replica.read(key);
  const view = local.recordViewOf(key, read);
  const engine = query.engines?.find((name) => isDocument(read.row, name)) ?? engineAt(read);
  if (view === null || engine === null) return absentAt(local, key, read, sessionSeen);
  const selection = query.select(engine);
  const { form } = selection;
  const common = { engine, form, view, etag: etag(view.tag, form), isUnchanged: false };
  if (query.ifNoneMatch !== undefined && matchesView(parseTags(query.ifNoneMatch), view.tag, form))
    return { ...common, ...stateAfter(local, sessionSeen, read), isUnchanged: true, body: null };
  if (form === "json") {
    const loaded = await local.loadDocuments(key, { read, recordView: view });
    if (!loaded.recordView) return absentAt(local, key, loaded.read, sessionSeen);
    const body = loaded.recordView.documents?.get(engine) ?? "";
    return { ...common, ...stateAfter(local, sessionSeen, loaded.read), view: loaded.recordView, body };
  }
  const current = await inspectCurrentDocument(local, key, { read, engine }, (doc) => bodyOf(doc, selection));
  if (!current) return absentAt(local, key, await local.replica.read(key), sessionSeen);
  return { ...common, ...stateAfter(local, sessionSeen, current.read), body: current.found };
}

async function readPast(
  local: LocalShard,
  key: RowKey,
  stored: StoredDocument | null,
  atMs: number,
  select: DocumentQuery["select"],
  sessionSeen: readonly PartitionSeen[],
): Promise<DocumentRead> {
  const parts = !stored || (stored.deletion && stored.deletion.atMs <= atMs) ? [] : asOf(stored.parts, atMs);
  if (!stored || parts.length === 0)
    throw new ProblemError("unknown", `this node knows of no document ${key.bucket}/${key.key} at that time`);
  const { engine, read } = stored;
  const selection = select(engine);
  const body = await inspectDocument(local.documents, engine, parts, (doc) => bodyOf(doc, selection));
  const { form } = selection;
  return { engine, form, view: null, etag: null, isUnchanged: false, body, ...stateAfter(local, sessionSeen, read) };
}

function stateAfter(
  local: LocalShard,
  sessionSeen: readonly PartitionSeen[],
  read: ReadResult,
): SessionState & Pick<DocumentRead, "staleness"> {
  const session = sessionAfterRead(local, sessionSeen, read);
  return { session, dependsOnSession: sessionSeen.length > 0, staleness: stalenessText(local) };
}

async function bodyOf(doc: OpenDocument, { form, field, since }: Selection): Promise<DocumentRead["body"]> {
  switch (form) {
    case "json":
      return documentJson(doc);
    case "text":
      return doc.text(field);
    case "update":
      return doc.encode(since);
  }
}
