import * as Y from "yjs";
import type { DotKey } from "../../../crdt/index.ts";
import { dotKey, editsDocument } from "../../../crdt/index.ts";
import { REVIVER } from "../../../src/replica/documents/edits.ts";
import type { Written } from "./disk-state.ts";
import type { FinalNode } from "./final.ts";
import type { History, KeyId, Violations, WriteAttempt } from "./history.ts";
import { keyId } from "./history.ts";
import type { Ledger } from "./ledger.ts";
import { liveCells } from "./naive.ts";

/** What an editor sent; null for any other write. */
export function updateOf({ ops }: Pick<WriteAttempt, "ops">): Uint8Array | null {
  const [op] = ops;
  return op && "slot" in op && op.slot.op === "edit" ? op.slot.update : null;
}

/** Written by the node itself: it keeps a document whole that was deleted under somebody's hands. */
export function keepsDocument({ entry }: Written): boolean {
  return editsDocument(entry) && entry.stamp.author === REVIVER.author && entry.stamp.reason === REVIVER.reason;
}

export function documentsOf(history: History): Set<KeyId> {
  return new Set(history.writes.filter(updateOf).map(({ key }) => keyId(key)));
}

/** Every node must show, and have stored, the text of all edits that lead to live ones, with all that their editors had sent: so
 *  letters go only by edits that saw them, and by deletions that saw the edits. */
export function checkDocuments(
  nodes: readonly FinalNode[],
  history: History,
  ledger: Ledger,
  violations: Violations,
): void {
  const attempts = new Map(history.writes.map((attempt) => [attempt.tag, attempt]));
  const sentBy = (write: Written): readonly Uint8Array[] => {
    const attempt = attempts.get(write.entry.stamp.reason ?? "");
    const sent = attempt && updateOf(attempt);
    return sent ? [...bytesOf(write), sent] : bytesOf(write);
  };
  for (const id of documentsOf(history)) {
    const vector = nodes[0]?.explained.get(id)?.vector ?? {};
    const kept = (ledger.byKey.get(id) ?? []).filter(({ entry }) => (vector[entry.actor] ?? 0) >= entry.first);
    const value = leadingToLive(kept);
    const expected = value.length === 0 ? null : textOf(value.flatMap(sentBy));
    for (const { name, explained, stored } of nodes) {
      const shown = explained.get(id)?.shown as { readonly text?: string } | null | undefined;
      const parts = stored?.get(id) ?? [];
      const texts = { shows: shown ? (shown.text ?? "") : null, "has stored": parts.length > 0 ? textOf(parts) : null };
      for (const [how, text] of Object.entries(texts))
        if (text !== expected)
          violations.add(
            "documents",
            `${name} ${how} ${JSON.stringify(text)} of ${id}, not ${JSON.stringify(expected)}`,
          );
    }
    checkAcknowledged(id, history, ledger, violations);
  }
}

/** An edit that was acknowledged and made no entry must be in others': it was sent before. */
function checkAcknowledged(id: KeyId, history: History, ledger: Ledger, violations: Violations): void {
  const writes = ledger.byKey.get(id) ?? [];
  const lost = writes.find((write) => write.lost);
  const isUnwritten = (attempt: WriteAttempt): boolean =>
    attempt.outcome === "acknowledged" && keyId(attempt.key) === id && !ledger.byTag.has(attempt.tag);
  const unwritten = history.writes.filter(isUnwritten);
  if (unwritten.length === 0) return;
  const all = Y.snapshot(docOf(writes.flatMap(bytesOf)));
  for (const attempt of unwritten) {
    const sent = updateOf(attempt);
    if (sent && !Y.snapshotContainsUpdate(all, sent) && !violations.excuses.forLost("document-edit-missing", lost))
      violations.add("acknowledged is durable", `${attempt.tag}: what it typed in ${id} is in no log`);
  }
}

function bytesOf({ entry }: Written): Uint8Array[] {
  return entry.adds.flatMap(({ content }) => (content.kind === "document" ? [content.update] : []));
}

/** The edits that live ones lead to, each after those that it extends. */
function leadingToLive(kept: readonly Written[]): Written[] {
  const byDot = new Map<DotKey, Written>();
  for (const write of kept) for (const dot of write.cells.keys()) byDot.set(dot, write);
  const reached = new Set<Written>();
  const left = [...liveCells(kept).keys()];
  for (let dot = left.pop(); dot !== undefined; dot = left.pop()) {
    const write = byDot.get(dot);
    if (!write || reached.has(write)) continue;
    reached.add(write);
    for (const below of write.entry.removes) left.push(dotKey(below));
  }
  return kept.filter((write) => reached.has(write));
}

/** The text that these writes of a key make; null if they make no document. */
export function textAfter(writes: readonly Written[]): string | null {
  const updates = leadingToLive(writes).flatMap(bytesOf);
  return updates.length === 0 ? null : textOf(updates);
}

function docOf(updates: readonly Uint8Array[]): Y.Doc {
  const doc = new Y.Doc();
  doc.transact(() => {
    for (const update of updates) Y.applyUpdate(doc, update);
  });
  return doc;
}

function textOf(updates: readonly Uint8Array[]): string {
  const doc = docOf(updates);
  const waits = doc.store.pendingStructs !== null || doc.store.pendingDs !== null;
  return `${doc.getText("text").toString()}${waits ? " (and edits whose base is missing)" : ""}`;
}
