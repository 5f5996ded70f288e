import { ENGINES, isDocument } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import { sizesOf } from "../../kernel/memory-sizes.ts";
import { ProblemError } from "../../kernel/problem-error.ts";
import type { ReadResult } from "../../replica/api.ts";
import type { EngineName, OpenDocument } from "../../replica/documents/engine.ts";
import { inspectDocument } from "../../replica/documents/inspect.ts";
import type { RowKey } from "../../storage/store.ts";
import type { DatabaseDeps } from "../deps.ts";
import { MAX_JSON_DEPTH, toJson, type View } from "../values/json.ts";
import type { RecordView } from "../values/record-view.ts";
import { toBase64 } from "../values/values.ts";

// A row records only who edited a document, not its content. These functions load the content for responses.

export interface LoadedRecord {
  readonly read: ReadResult;
  /** The record's view. Null if the record was deleted meanwhile. */
  readonly recordView: RecordView | null;
}

/** Loads the documents of a record whose view doesn't have them yet. */
export type LoadDocuments = (
  key: RowKey,
  seen: { readonly read: ReadResult; readonly recordView: RecordView },
) => Promise<LoadedRecord>;

export function makeDocumentLoader(deps: DatabaseDeps): LoadDocuments {
  // The cache's key is the record's tag, which names its key and its live edits.
  const cache = new LruMap<string, string>(sizesOf(deps.env).documentCacheBytes);
  return async (key, { read, recordView: view }) => {
    const documents = new Map<EngineName, string>();
    let seen: ReadResult = read;
    for (const engine of ENGINES.filter((name) => isDocument(read.row, name))) {
      const name = `${view.tag} ${engine}`;
      const json = cache.get(name);
      const inspected =
        json === undefined ? await inspectCurrentDocument(deps, key, { read: seen, engine }, documentJson) : null;
      if (json !== undefined) documents.set(engine, json);
      if (!inspected) continue;
      seen = inspected.read;
      documents.set(engine, inspected.found);
      cache.set(name, inspected.found, 2 * inspected.found.length);
    }
    if (documents.size === 0) return { read: await deps.replica.read(key), recordView: null };
    return { read: seen, recordView: view.withDocuments(documents) };
  };
}

/** Inspects the document of a row that was read. If the document is open, the open instance is used, because rebuilding a document
 *  takes longer with each edit. The document is never older than the row, so the row's tag names nothing newer than the response,
 *  and the session vector covers the document. Null if the document was deleted meanwhile. */
export async function inspectCurrentDocument<T>(
  { replica, documents }: Pick<DatabaseDeps, "replica" | "documents">,
  key: RowKey,
  { read, engine }: { readonly read: ReadResult; readonly engine: EngineName },
  inspect: (doc: OpenDocument) => Promise<T>,
): Promise<{ readonly read: ReadResult; readonly found: T } | null> {
  const room = documents.peek(key, engine);
  if (room) {
    const found = await room.inspect(inspect);
    const { row, sessionVector } = await replica.read(key);
    if (isDocument(row, engine)) return { read: { ...read, sessionVector }, found };
  }
  return documents.memory.reading(
    () => replica.documents.read(key),
    ({ parts }) => parts,
    async ({ row, parts, sessionVector }) => {
      if (!isDocument(row, engine)) return null;
      return { read: { ...read, sessionVector }, found: await inspectDocument(documents, engine, parts, inspect) };
    },
  );
}

/** The document as JSON. Rejects with 406 `too-deep`. */
export async function documentJson(doc: OpenDocument): Promise<string> {
  try {
    return toJson(viewOf(await doc.json(), 0));
  } catch (error) {
    if (!(error instanceof InputError && error.slug === "too-deep")) throw error;
    throw new ProblemError("too-deep", error.message, { status: 406 });
  }
}

/** Leaves some levels for the record and the listing around the document. */
export const DEPTH_MAX: number = MAX_JSON_DEPTH - 8;

/** Turns a document's value into JSON: bytes and big integers look as everywhere in this API, and other values that JSON lacks
 *  become null. */
function viewOf(value: unknown, depth: number): View {
  if (typeof value === "string" || typeof value === "boolean" || typeof value === "bigint") return value;
  if (typeof value === "number") return Number.isFinite(value) ? value : null;
  if (typeof value !== "object" || value === null) return null;
  if (value instanceof Uint8Array) return { $b64: toBase64(value) };
  if (depth > DEPTH_MAX)
    throw new InputError("too-deep", `as JSON, a document nests ${DEPTH_MAX} deep at most: request its binary form`);
  if (Array.isArray(value)) return value.map((inside) => viewOf(inside, depth + 1));
  return new Map(Object.entries(value).map(([name, inside]) => [name, viewOf(inside, depth + 1)]));
}
