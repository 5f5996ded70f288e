import { ENGINES } from "../../../crdt/index.ts";
import { documentIn } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import { EMPTY_BYTES } from "../../kernel/bytes.ts";
import { Unavailable, type WriteResult } from "../../replica/api.ts";
import type { Editor } from "../../replica/documents/edits.ts";
import { inspectDocument } from "../../replica/documents/inspect.ts";
import type { DocumentRead } from "../../replica/read/documents.ts";
import { sleep } from "../../runtime/async/sleep.ts";
import type { RowKey } from "../../storage/store.ts";
import { asWritten } from "../documents/write.ts";
import { checkBucket, checkKey } from "../keys.ts";
import type { LocalShard } from "../local-shard.ts";
import { documentJson } from "../shard/document-loader.ts";
import { isObject, type JsonObject, member, RawJson, toJson } from "../values/json.ts";
import type { Expiry } from "../values/record-line.ts";
import type { RecordView } from "../values/record-view.ts";
import { fromBase64, toBase64 } from "../values/values.ts";

// The lines of import and export that hold documents:
//   {"bucket","key","type":"document","engine","state","value"?,"ttl"?,"expires"?}
// `state` is the whole document in its library's format, as base64. `value` is only for people who read the file: an import
// ignores it. An import merges the document with the existing one, as an edit does.

/** One line, without the line break; null if the document was deleted meanwhile. */
export function documentLine(
  local: LocalShard,
  { bucket, key }: RowKey,
  view: RecordView,
  expiry: Expiry,
): Promise<string | null> {
  return local.documents.memory.reading(
    () => local.replica.documents.read({ bucket, key }),
    ({ parts }) => parts,
    (read) => lineOf(local, { bucket, key }, read, view, expiry),
  );
}

async function lineOf(
  local: LocalShard,
  { bucket, key }: RowKey,
  { row, parts }: DocumentRead,
  { conflict }: RecordView,
  expiry: Expiry,
): Promise<string | null> {
  const shown = documentIn(row);
  if (!shown) return null;
  const { engine } = shown;
  return inspectDocument(local.documents, engine, parts, async (doc) => {
    const state = toBase64((await doc.encode()) ?? EMPTY_BYTES);
    const value = await documentJson(doc).catch((error: unknown) => {
      if (error instanceof InputError && error.slug === "too-deep") return null; // the line then has no `value`
      throw error;
    });
    return toJson({
      bucket,
      key,
      type: "document",
      engine,
      state,
      value: value === null ? undefined : new RawJson(value),
      conflict: conflict ?? undefined,
      ...expiry,
    });
  });
}

export function isDocumentLine(line: unknown): line is JsonObject {
  return isObject(line) && member(line, "type") === "document";
}

const MEMBERS = new Set(["bucket", "key", "type", "engine", "state", "value", "conflict", "ttl", "expires"]);
/** If the node can't write now, the import retries after 0.1 s, 0.2 s … 6.4 s, as for other records. */
const RETRIES = 7;
const RETRY_MS = 100;

/** Reads a line that holds a document. Throws InputError. */
export function documentFrom(
  local: LocalShard,
  line: JsonObject,
): { readonly at: RowKey; readonly engine: (typeof ENGINES)[number]; readonly update: Uint8Array } {
  for (const name of Object.keys(line))
    if (!MEMBERS.has(name))
      throw new InputError("bad-record", `a document has no member ${JSON.stringify(name.slice(0, 80))}`);
  const engine = ENGINES.find((name) => name === member(line, "engine"));
  const [bucket, key, state] = ["bucket", "key", "state"].map((name) => member(line, name));
  if (!engine || typeof bucket !== "string" || typeof key !== "string" || typeof state !== "string")
    throw new InputError(
      "bad-record",
      `a document is {"bucket", "key", "type": "document", "engine": ${ENGINES.join(" or ")}, "state": base64 of all of it}`,
    );
  const at = { bucket: checkBucket(bucket), key: checkKey(key, local.config.limits.keyBytes) };
  return { at, engine, update: fromBase64(state) };
}

/** Resolves when the document is durable at this node. Rejects with InputError, or with Unavailable if the node can't write for a
 *  long time. */
export async function importDocument(local: LocalShard, line: JsonObject, editor: Editor): Promise<WriteResult> {
  const { at, engine, update } = documentFrom(local, line);
  for (let attempt = 0; ; attempt++)
    try {
      const result = await local.documents.use(at, engine, (room) =>
        room.change(async () => update, editor, update.length),
      );
      return result ?? (await asWritten(local, at));
    } catch (error) {
      if (!(error instanceof Unavailable) || error.slug === "moved" || attempt === RETRIES) throw error;
      await sleep(local.env.timers, RETRY_MS * 2 ** attempt);
    }
}
