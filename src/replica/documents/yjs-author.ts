import * as Y from "yjs";
import { concatBytes } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";

// Deterministic client ids for the Yjs edits that a node makes, so that the same edit from two nodes is one edit.

/** Gives a document a deterministic client id that it doesn't contain yet (see the end of engine.ts).
 *  @param from all inputs of the edit */
export function nameAuthor(doc: Y.Doc, sha256: Sha256, from: readonly Uint8Array[]): void {
  let hash = sha256(concatBytes(from.map((bytes) => sha256(bytes))));
  const author = (): number => new DataView(hash.buffer, hash.byteOffset).getUint32(0);
  while (Y.getState(doc.store, author()) > 0) hash = sha256(hash);
  doc.clientID = author();
}

/** Returns the edit that `write` makes; null if it makes none. */
export function editOf(doc: Y.Doc, write: () => void): Uint8Array | null {
  let made: Uint8Array | null = null;
  doc.once("update", (update: Uint8Array) => {
    made = update;
  });
  doc.transact(write);
  return made;
}
