import { decodeRow, dotKey, type Part, type Row } from "../../../../crdt/index.ts";
import { LruMap } from "../../../kernel/lru-map.ts";
import { type Packed, packed, unpacked } from "./rpc-messages.ts";

// Incremental migration of collaborative documents.

/** The most dots that are remembered, over all documents. A forgotten document is read in full at its next change. */
const DOTS_MAX = 500_000;

/** Tracks which edits of documents the new home has, so that a round migrates only the new ones. Reading a document in
 *  full takes time in proportion to its history, so rounds would never get short while users type. */
export class MigratedEdits {
  readonly #dots = new LruMap<string, Set<string>>(DOTS_MAX);

  /** To be called for records that were read in full. */
  note(records: readonly Packed[]): void {
    for (const [key, body, parts] of records) {
      if (body === null) continue;
      if (parts.length === 0 || !isPlainDocument(decodeRow(body))) this.#dots.delete(key);
      else this.#dots.set(key, new Set(parts.map(([dot]) => dot)), parts.length);
    }
  }

  /** To be called after a write that may have failed. */
  forget(): void {
    this.#dots.clear();
  }

  /** Sorts the log entries of a round into edits that can be appended, and the keys of records that must be read in full.
   *  @param others keys that must be read in full anyway */
  sort(changes: readonly Packed[], others: readonly string[]): { appended: Packed[]; whole: string[] } {
    const whole = new Set([...others, ...changes.flatMap(([key, , parts]) => (parts.length === 0 ? [key] : []))]);
    const byKey = new Map<string, Part[]>();
    for (const change of changes) {
      if (whole.has(change[0])) continue;
      const edits = byKey.get(change[0]) ?? [];
      byKey.set(change[0], edits);
      edits.push(...unpacked(change).parts);
    }
    const appended: Packed[] = [];
    for (const [key, edits] of byKey) {
      const known = this.#dots.get(key);
      const parts = known && inOrder(edits, known);
      if (!known || !parts) whole.add(key);
      else {
        this.#dots.set(key, known, known.size);
        appended.push(packed({ key, body: null, parts, receipts: [] }));
      }
    }
    return { appended, whole: [...whole] };
  }
}

/** With a stub, an edit that hasn't arrived yet may already be deleted. With a TTL, an edit may recreate the expired record. */
function isPlainDocument({ cells, stubs, copies }: Row): boolean {
  return stubs.size === 0 && !copies && [...cells.values()].every(({ content }) => content.kind === "document");
}

/** The unknown edits, each after those that it extends. Adds them to `known`. Null if an edit extends an unknown one. */
function inOrder(edits: readonly Part[], known: Set<string>): Part[] | null {
  const ordered: Part[] = [];
  let left = edits.filter(({ dot }) => !known.has(dotKey(dot))).sort((a, b) => a.sinceMs - b.sinceMs);
  while (left.length > 0) {
    const waiting: Part[] = [];
    for (const part of left)
      if (part.extends.every((dot) => known.has(dotKey(dot)))) {
        known.add(dotKey(part.dot));
        ordered.push(part);
      } else waiting.push(part);
    if (waiting.length === left.length) return null;
    left = waiting;
  }
  return ordered;
}
