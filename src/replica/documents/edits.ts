import { InputError } from "../../kernel/assert.ts";
import type { RowKey } from "../../storage/store.ts";
import type { ClientWrite, WriteResult } from "../api.ts";
import type { DocumentState } from "./document-state.ts";
import type { Engine } from "./engine.ts";

// Batches of document edits, so that fast typing doesn't cost a log entry for each keystroke.

/** The author of an edit. With an idempotency key the edit is applied only once, and gets a log entry of its own. */
export type Editor = Pick<
  EditRequest,
  "author" | "reason" | "requestId" | "idempotencyKey" | "hasOwnValues" | "life" | "isRevival"
>;

export interface EditRequest extends ClientWrite {
  /** The write only restores content that the node had accepted before, so no rule or schema checks it. */
  readonly isRevival?: true;
}

/** The author of a document that is restored because it was deleted while a user edited it. That user is not named,
 *  because others wrote the rest of the text. */
export const REVIVER: Editor = {
  author: "starling",
  reason: "kept whole: an edit came that its deletion had not seen",
  isRevival: true,
};

/** Edits that become one log entry: one author made them while the previous entry was being written. */
export interface EditBatch<Viewer> {
  /** The in-memory document to which the edits were applied. */
  readonly memory: DocumentState;
  readonly editor: Editor;
  readonly updates: Uint8Array[];
  readonly from: Set<Viewer | null>;
  readonly written: Promise<WriteResult | null>;
}

export function mayShareEntry(a: Editor, b: Editor): boolean {
  return a.author === b.author && a.reason === b.reason && a.life === b.life && !a.idempotencyKey && !b.idempotencyKey;
}

/** The document was deleted while an edit was in flight. */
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
