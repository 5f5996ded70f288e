import * as Y from "yjs";
import type { Sha256 } from "../../core/kernel/hashing.ts";
import type { PastEdit } from "./engine.ts";
import { editOf, nameAuthor } from "./yjs-author.ts";

// Selective undo for Yjs, by replaying the document's history.

/** Replays a document's edits and undoes some of them, as their author's own editor would: what they inserted goes, and what they
 *  deleted comes back unless others deleted it as well. */
export function undo(edits: readonly PastEdit[], sha256: Sha256): Uint8Array | null {
  // Deleted content must still be there, so that it can come back.
  const doc = new Y.Doc({ gc: false });
  const undone = { name: "undone" };
  const manager = new Y.UndoManager(doc, { trackedOrigins: new Set([undone]), captureTimeout: 0 });
  for (const run of runsOf(edits))
    doc.transact(
      () => {
        for (const { update } of run) Y.applyUpdate(doc, update);
      },
      run[0]?.isUndone ? undone : null,
    );
  const [first, ...others] = manager.undoStack;
  if (!first) return null;
  // Undone as one step, because text that these edits inserted and deleted again must not come back.
  first.insertions = Y.mergeDeleteSets([first.insertions, ...others.map(({ insertions }) => insertions)]);
  first.deletions = Y.mergeDeleteSets([first.deletions, ...others.map(({ deletions }) => deletions)]);
  manager.undoStack = [first];
  const flags = Uint8Array.from(edits, ({ isUndone }) => Number(isUndone));
  nameAuthor(doc, sha256, [...edits.map(({ update }) => update), flags]);
  const edit = editOf(doc, () => void manager.undo());
  doc.destroy();
  return edit;
}

/** Groups successive edits that are all undone or all kept. */
function runsOf(edits: readonly PastEdit[]): PastEdit[][] {
  const runs: PastEdit[][] = [];
  for (const edit of edits) {
    const last = runs.at(-1);
    if (last && last[0]?.isUndone === edit.isUndone) last.push(edit);
    else runs.push([edit]);
  }
  return runs;
}
