import { nodeOfActor } from "../src/kernel/ids.ts";
import type { Content, DocumentContent } from "./content.ts";
import type { CrdtType } from "./contract.ts";
import type { Dot } from "./dot.ts";
import { dotKey } from "./dot.ts";
import type { Entry } from "./entry.ts";
import { hasKind, type Row } from "./row.ts";
import type { VersionVector } from "./vectors/version-vector.ts";

// The CRDT type for collaborative documents. It tracks only which edits depend on which, and leaves their merge to a
// library.

export interface EditOp {
  readonly op: "edit";
  readonly engine: DocumentContent["engine"];
  readonly update: Uint8Array;
}

/** A document that a library merges (Yjs, Automerge). An edit adds one dot and removes the dots of the edits that it
 *  extends. The value of a dot is its update and the values of all dots that it extends. So a deletion removes exactly
 *  what its author had seen, and an edit that the author had not seen keeps the document whole. This type shows dots:
 *  the library merges their values into the document. */
export const document: CrdtType<EditOp, readonly string[]> = {
  name: "document",
  plan: ({ engine, update }, slot) => ({
    adds: [{ kind: "document", engine, update }],
    removes: slot.seen.filter(({ content }) => isOf(content, engine)),
  }),
  show: (cells) => cells.map(({ dot }) => dotKey(dot)).sort(),
};

/** Documents of two libraries don't merge. If both were created concurrently, both are kept as siblings. */
function isOf(content: Content, engine: DocumentContent["engine"]): boolean {
  return content.kind === "document" && content.engine === engine;
}

/** @param engine the document's library; any library if absent */
export function isDocument(row: Row, engine?: DocumentContent["engine"]): boolean {
  if (engine === undefined || !hasKind(row, "document")) return hasKind(row, "document");
  for (const { content } of row.cells.values()) if (isOf(content, engine)) return true;
  return false;
}

export function editsDocument({ adds }: Pick<Entry, "adds">): boolean {
  return adds.some(({ content }) => content.kind === "document");
}

/** True if all dependencies of this entry are applied. */
export function hasBase(vector: VersionVector, entry: Entry): boolean {
  return missingBase(vector, entry) === undefined;
}

/** A dependency of this entry that isn't applied. Libraries apply an edit only on top of its base, which is all dots
 *  that its entry removes. A counter's `past` value must wait, too. Otherwise it would reveal increments before their
 *  entries have arrived, and only part of a group (atomic-group.ts). Those increments are from runs of the writer's
 *  node. Any other dot that the entry removes may come from a client that read it at another node. The writer had not
 *  seen such a dot, so the entry doesn't wait for it. */
export function missingBase(vector: Pick<VersionVector, "covers">, entry: Entry): Dot | undefined {
  if (entry.after && !vector.covers(entry.after)) return entry.after;
  if (editsDocument(entry)) return entry.removes.find((dot) => !vector.covers(dot));
  if (!entry.adds.some(({ content }) => content.kind === "past")) return undefined;
  const node = nodeOfActor(entry.actor);
  return entry.removes.find((dot) => !vector.covers(dot) && nodeOfActor(dot.actor) === node);
}
