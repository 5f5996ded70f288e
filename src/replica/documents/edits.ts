import { InputError } from "../../core/kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import type { WriteRequest, WriteResult } from "../api.ts";
import type { DocumentState } from "./document-state.ts";
import type { Engine } from "./engine.ts";

// Batches of document edits, so that fast typing doesn't cost a log entry for each key.

/** The author of an edit. With `mark` the edit counts once, and gets a log entry of its own. */
export type Editor = Pick<
  EditRequest,
  "author" | "reason" | "requestId" | "mark" | "hasOwnValues" | "life" | "isRevival"
>;

export interface EditRequest extends WriteRequest {
  /** The node keeps whole what it had accepted before, so no rule or schema checks this write. */
  readonly isRevival?: true;
}

/** The author of restored text: it is used when a document was deleted while somebody edited it, because other people wrote the
 *  rest of the text. */
export const REVIVER: Editor = {
  author: "starling",
  reason: "kept whole: an edit came that its deletion had not seen",
  isRevival: true,
};

/** Edits that become one log entry: one author made them while the entry before was being written. */
export interface EditBatch<Viewer> {
  /** The memory to which the edits were applied. */
  readonly memory: DocumentState;
  readonly editor: Editor;
  readonly updates: Uint8Array[];
  readonly from: Set<Viewer | null>;
  readonly written: Promise<WriteResult | null>;
}

export function mayShareEntry(a: Editor, b: Editor): boolean {
  return a.author === b.author && a.reason === b.reason && a.life === b.life && !a.mark && !b.mark;
}

/** The row lost its document while an edit was on its way. */
export class GoneError extends InputError {
  constructor() {
    super("document-gone", "this document was deleted while the edit was on its way");
  }
}

export function requestOf(
  at: { readonly key: RowKey; readonly engine: Engine },
  update: Uint8Array,
  by: Editor,
): EditRequest {
  const ops = [{ path: [], slot: { op: "edit" as const, engine: at.engine.name, update } }];
  return { ...at.key, ...by, seen: "blind", ops };
}
