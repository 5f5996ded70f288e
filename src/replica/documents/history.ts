import type { Part } from "../../../crdt/index.ts";
import { compareDots, compareHlc, documentValue, dotKey } from "../../../crdt/index.ts";

// The history of a document: point-in-time reads, editing sessions, and the selection of edits to undo. Over time,
// edits are merged into fewer parts (compaction-plan.ts): first the edits of one author, and after the history's
// retention period those of all authors.

/** True if a part may hold edits of several authors, though it names only the last one. */
export function isMixed({ stamp, edits }: Part, historyFromMs: number): boolean {
  return edits > 1 && stamp.hlc.ms < historyFromMs;
}

/** Selects some of a document's edits. */
export interface Selection {
  readonly author?: string | undefined;
  readonly fromMs: number;
  readonly toMs: number;
}

/** Edits that were folded into one part can only be selected together: the selection must cover all of them. */
function isSelected({ stamp, sinceMs }: Part, { author, fromMs, toMs }: Selection): boolean {
  return (author === undefined || author === stamp.author) && sinceMs >= fromMs && stamp.hlc.ms <= toMs;
}

/** The parts of a document as it was then: all edits up to that time, and those on which they build. */
export function asOf(parts: readonly Part[], atMs: number): readonly Part[] {
  const written = parts.filter(({ stamp }) => stamp.hlc.ms <= atMs).map(({ dot }) => dot);
  return documentValue(written, new Map(parts.map((part) => [dotKey(part.dot), part]))).parts;
}

// ---- undo

const ISO = String.raw`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z`;
const UNDO = new RegExp(`^undo of (.*) from (${ISO}) to (${ISO})(?:: |$)`, "s");

/** The reason of an undo. An undo is an edit like any other; its reason records what it undid, for users and for later
 *  undos. */
export function undoReason(author: string, from: string, to: string, reason: string | undefined): string {
  return `undo of ${author} from ${from} to ${to}${reason === undefined ? "" : `: ${reason}`}`;
}

/** Edits that are undone at present. An undo doesn't count if it was undone itself, or if `now` selects it. */
export function undoneIn(parts: readonly Part[], now?: Selection): ReadonlySet<Part> {
  const undone = new Set<Part>();
  const undos: Selection[] = [];
  for (const part of newestFirst(parts)) {
    if (undos.some((selection) => isSelected(part, selection))) {
      undone.add(part);
      continue;
    }
    if (now && isSelected(part, now)) continue;
    const [, author, from, to] = UNDO.exec(part.stamp.reason ?? "") ?? [];
    if (author !== undefined && from && to) undos.push({ author, fromMs: Date.parse(from), toMs: Date.parse(to) });
  }
  return undone;
}

/** The selected edits without those that are undone already: if an edit were undone twice, the text that it deleted
 *  would come back twice. */
export function toUndo(parts: readonly Part[], selection: Selection): ReadonlySet<Part> {
  const undone = undoneIn(parts, selection);
  return new Set(parts.filter((part) => isSelected(part, selection) && !undone.has(part)));
}

// ---- editing sessions

/** Edits by one author at one node, without a long pause between them. */
export interface Session {
  /** The newest part comes first. */
  readonly parts: readonly Part[];
  readonly isUndone: boolean;
}

/** A pause that ends a session. */
const PAUSE_MS = 5 * 60_000;

export function newestFirst(parts: readonly Part[]): Part[] {
  return [...parts].sort((a, b) => compareHlc(b.stamp.hlc, a.stamp.hlc) || compareDots(b.dot, a.dot));
}

/** @param parts the document's parts, the newest first */
export function sessionsOf(parts: readonly Part[], undone: ReadonlySet<Part>): Session[] {
  const sessions: { parts: Part[]; isUndone: boolean }[] = [];
  for (const part of parts) {
    const last = sessions.at(-1);
    const next = last?.parts.at(-1);
    if (last && next && isSameSession(part, next) && last.isUndone === undone.has(part)) last.parts.push(part);
    else sessions.push({ parts: [part], isUndone: undone.has(part) });
  }
  return sessions;
}

function isSameSession({ dot, stamp }: Part, next: Part): boolean {
  return (
    dot.actor === next.dot.actor &&
    stamp.author === next.stamp.author &&
    stamp.reason === next.stamp.reason &&
    next.sinceMs - stamp.hlc.ms < PAUSE_MS
  );
}
