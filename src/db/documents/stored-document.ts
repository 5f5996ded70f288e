import type { Part } from "../../../crdt/index.ts";
import { documentValue } from "../../../crdt/index.ts";
import { documentIn } from "../../core/conflicts/projection.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Deletion, ReadResult } from "../../replica/api.ts";
import type { EngineName } from "../../replica/documents/engine.ts";
import type { RowKey } from "../../storage/store.ts";
import type { LocalShard } from "../local-shard.ts";
import { shownDeletion } from "../records/shown-deletion.ts";

// Loads the stored edits of a document. They outlast a deletion for a while, so that its history and past versions can still be read.

/** A document with its edits. It may have been deleted, if its edits are still stored. */
export interface StoredDocument {
  readonly read: ReadResult;
  readonly engine: EngineName;
  /** The edits, in causal order. */
  readonly parts: readonly Part[];
  readonly deletion: Deletion | null;
}

/** Calls `work` with a document or what is left of it, or with null if there is nothing. Its edits are counted in the node's memory
 *  meanwhile. Rejects with `wrong-type` if the key holds something else. */
export function withStoredDocument<T>(
  local: LocalShard,
  key: RowKey,
  work: (stored: StoredDocument | null) => Promise<T>,
): Promise<T> {
  return local.documents.memory.reading(
    () => storedDocument(local, key),
    (stored) => stored?.parts ?? [],
    work,
  );
}

async function storedDocument(local: LocalShard, key: RowKey): Promise<StoredDocument | null> {
  const { parts, ...read } = await local.replica.documents.read(key);
  const engine = engineAt(read);
  if (engine) return { read, engine, parts: parts.filter((part) => part.engine === engine), deletion: null };
  const deletion = await shownDeletion(local, key, read.partition);
  const left = await local.replica.documents.all(key);
  for (const [name, { dot }] of left)
    if (local.replica.historyFloors.hidesWrite(key.bucket, read.partition, dot)) left.delete(name);
  const last = [...left.values()].at(-1);
  if (!deletion || !last) return null;
  const dots = [...left.values()].filter((part) => part.engine === last.engine).map(({ dot }) => dot);
  return { read, engine: last.engine, parts: documentValue(dots, left).parts, deletion };
}

/** The document's engine; null for an absent key. Throws `wrong-type` if none of the key's values is a document. */
export function engineAt({ row }: Pick<ReadResult, "row">): EngineName | null {
  const document = documentIn(row);
  if (!document && row.cells.size > 0)
    throw new InputError("wrong-type", "this key holds no document: read and write it at /v1/kv");
  return document?.engine ?? null;
}
