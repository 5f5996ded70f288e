import type { Dot, Part, VersionVector } from "../../../crdt/index.ts";
import { documentValue, dotKey } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { RowKey } from "../../storage/store.ts";
import type { WriteResult } from "../api.ts";
import type { Documents } from "./documents.ts";
import type { Editor } from "./edits.ts";
import type { EngineName, OpenDocument, Rewriting } from "./engine.ts";
import type { Engines } from "./engines.ts";
import { type Selection, toUndo } from "./history.ts";
import { inspectDocument } from "./inspect.ts";

// Server-side edits: those that a node makes for a request, such as a new text or an undo. Editors send their own
// edits.

export interface TextChange extends Rewriting {
  readonly text: string;
  /** The parts of the document that the writer had read. If absent, the text replaces the present one. */
  readonly seen?: readonly Part[] | undefined;
}

/** Writes a text into a document. Null if the document has that text already. */
export async function putText(
  documents: Documents,
  key: RowKey,
  engine: EngineName,
  { text, seen, ...options }: TextChange,
  editor: Editor,
): Promise<WriteResult | null> {
  const rewrite = (doc: OpenDocument): Promise<Uint8Array | null> => doc.rewrite(text, options);
  const update = seen && (await inspectDocument(documents, engine, seen, rewrite));
  return documents.use(key, engine, (room) =>
    room.change(async (doc) => (seen ? (update ?? null) : rewrite(doc)), editor, text.length),
  );
}

/** The parts that a reader's context covers: its live edits and those they build on. Throws `no-base` if they are no
 *  longer stored. */
export function partsSeen(
  parts: readonly Part[],
  seen: { readonly dots: readonly Dot[] } | { readonly vector: VersionVector },
): readonly Part[] {
  const dots = "dots" in seen ? seen.dots : parts.map(({ dot }) => dot).filter((dot) => seen.vector.covers(dot));
  const { parts: value, missing } = documentValue(dots, new Map(parts.map((part) => [dotKey(part.dot), part])));
  if (missing.length > 0)
    throw new InputError(
      "no-base",
      "the version of this document that Starling-Context names is no longer stored: read it again",
    );
  return value;
}

export interface Undoing {
  /** The edits that are undone. */
  readonly parts: readonly Part[];
  /** The edit that undoes them; null if nothing of them is left. */
  readonly update: Uint8Array | null;
}

/** Finds the edit that would undo the selected edits. It changes nothing. */
export async function findUndo(
  engines: Engines,
  name: EngineName,
  parts: readonly Part[],
  selection: Selection,
  sha256: Sha256,
): Promise<Undoing> {
  const undone = toUndo(parts, selection);
  if (undone.size === 0) return { parts: [], update: null };
  const engine = await engines.engineOf(name);
  const edits = parts.map((part) => ({ update: part.update, isUndone: undone.has(part) }));
  return { parts: [...undone], update: await engine.undo(edits, sha256) };
}
