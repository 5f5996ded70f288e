import type { Cell, DotKey, Entry, Life, Row, Stamp, TakenStock } from "../../../crdt/index.ts";
import {
  compareDots,
  contestIn,
  decodeRow,
  displacedIn,
  dotKey,
  encodeRow,
  parseDotKey,
  splitCell,
} from "../../../crdt/index.ts";
import { type Conflict, conflictId, conflictsOf } from "../../core/conflicts/conflict.ts";
import { isDelete } from "../../core/conflicts/deleted-records.ts";
import { fromBase64Url, fromUtf8, toBase64Url, utf8 } from "../../kernel/bytes.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import { type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { JournalRecord } from "../../storage/store.ts";

// The records of the conflict journal, an audit trail of how each conflict was opened, changed and resolved.

/** What happened to a conflict, as the journal keeps it (docs/internals/data.md, Conflicts). JSON. */
export interface JournalBody {
  /** `taken`: the delete of a counter with bounds has won over concurrent changes. That conflict is never open, and has
   *  only `before`. */
  readonly event: "opened" | "changed" | "settled" | "taken";
  /** The conflict's id before and after; null if there was, or is, none. */
  readonly before: string | null;
  readonly id: string | null;
  /** Set if a delete has met an edit here (crdt/remainder.ts): an id that is the same on all nodes, whichever edits they
   *  have. `cells` then has the whole record. */
  readonly deleteId?: string;
  /** Has values only in old records, from before there were `cells`. */
  readonly lost: readonly JournalValue[];
  /** The removed values, encoded as one row; base64url. */
  readonly cells?: string;
  /** When each removed value would have expired (wall ms; null: never), in the order of `cells`. Absent if none would
   *  have, or if the expiry wasn't recorded. */
  readonly ends?: readonly (number | null)[];
  /** How many more values were removed that are not kept. */
  readonly dropped?: number;
  /** The dots of the values that the same write added. */
  readonly added?: readonly string[];
  readonly by?: { readonly author: string; readonly reason?: string; readonly hlcMs: number };
  /** Only for the event `taken`, where `by` is the delete. */
  readonly taken?: JournalTaken;
}

/** What a delete has taken so far (crdt/escrow/taken-stock.ts). The amounts are decimal integers. */
interface JournalTaken {
  readonly path: readonly string[];
  readonly amount: string;
  readonly seen: string;
  readonly changes: readonly { readonly node: NodeId; readonly by?: NonNullable<JournalBody["by"]> }[];
}

interface JournalValue {
  readonly dot: string;
  readonly path: readonly string[];
  readonly kind: string;
  readonly contentType?: string;
  /** base64url, truncated to OLD_VALUE_BYTES. */
  readonly $b64?: string;
  readonly author: string;
  readonly hlcMs: number;
}

const OLD_VALUE_BYTES = 16_384;
/** The most bytes of removed values that one journal record keeps. This is enough for any row within its size limit. */
const LOST_BYTES_MAX = 6 * 2 ** 20;

/** The conflicts of a row, and their id. */
export interface ConflictState {
  readonly conflicts: readonly Conflict[];
  readonly id: string | null;
}

const NO_CONFLICT: ConflictState = { conflicts: [], id: null };

export function conflictState(sha256: Sha256, keyHash: Uint8Array, row: Row): ConflictState {
  const conflicts = conflictsOf(row);
  return conflicts.length === 0 ? NO_CONFLICT : { conflicts, id: conflictId(sha256, keyHash, conflicts) };
}

export interface RowChange {
  /** When the values of `before` expire; null if none does. */
  readonly life?: Life | null;
  /** What the stored row knew of duplicated requests before. */
  readonly duplicates?: Row["copies"];
  readonly deleteId?: string | undefined;
  readonly before: Row;
  readonly row: Row;
  readonly was: ConflictState;
  readonly is: ConflictState;
  /** The entry that changed the row; null if a snapshot or a repair did. */
  readonly entry: Pick<Entry, "stamp"> | null;
}

/** The journal's record of a change. Null if the change opened, changed or resolved no conflict. */
export function journalRecord(change: RowChange): Uint8Array | null {
  const { before, row, was, is, entry, life, duplicates, deleteId } = change;
  if (was.id === is.id) return null;
  const gone = [...before.cells.values()].filter(
    (cell) => !isDelete(cell) && (deleteId || !row.cells.has(dotKey(cell.dot))),
  );
  const added = [...row.cells.values()].filter(({ dot }) => !before.cells.has(dotKey(dot)));
  const stamp = entry?.stamp ?? added[0]?.stamp;
  const { cells, dropped } = encodeWithinLimit(gone.map((cell) => splitCell(cell, before, duplicates)));
  const ends = life && cells !== null ? endsOfAll(cells, life) : [];
  const body: JournalBody = {
    event: is.id === null ? "settled" : was.id === null ? "opened" : "changed",
    before: was.id,
    id: is.id,
    ...(deleteId && { deleteId }),
    lost: [],
    ...(cells !== null && { cells }),
    ...(ends.some((endMs) => endMs !== null) && { ends }),
    ...(dropped > 0 && { dropped }),
    ...(added.length > 0 && { added: added.map(({ dot }) => dotKey(dot)) }),
    ...(stamp && { by: writerOf(stamp) }),
  };
  return utf8(JSON.stringify(body));
}

/** The journal's record of what a delete has taken. All records of one delete and counter have the same id. */
export function takenRecord(sha256: Sha256, keyHash: Uint8Array, taken: TakenStock): Uint8Array {
  const { tombstone, path, amount, seen } = taken;
  const changes = taken.changes.map(({ share, isByClient }) => ({
    node: nodeOfActor(share.dot.actor),
    ...(isByClient && { by: writerOf(share.stamp) }),
  }));
  const body: JournalBody = {
    event: "taken",
    before: conflictId(sha256, keyHash, [{ cells: [tombstone] }]),
    id: null,
    lost: [],
    by: writerOf(tombstone.stamp),
    taken: { path, amount: String(amount), seen: String(seen), changes },
  };
  return utf8(JSON.stringify(body));
}

/** The journal's record of the values that an award hides since this change (crdt/awards.ts). Null if there are none. */
export function displacedRecord(sha256: Sha256, keyHash: Uint8Array, before: Row, after: Row): Uint8Array | null {
  const { award } = contestIn(after);
  if (!award) return null;
  const known = new Set(displacedIn(before).map(({ dot }) => dotKey(dot)));
  const gone = displacedIn(after).filter(({ dot }) => !known.has(dotKey(dot)));
  const { cells, dropped } = encodeWithinLimit(gone);
  if (gone.length === 0) return null;
  const body: JournalBody = {
    event: "settled",
    before: conflictId(sha256, keyHash, [{ cells: [award, ...gone] }]),
    id: null,
    lost: [],
    ...(cells !== null && { cells }),
    ...(dropped > 0 && { dropped }),
    by: { ...writerOf(award.stamp), reason: "the key is unique, and another record has it" },
  };
  return utf8(JSON.stringify(body));
}

function endsOfAll(cells: string, { untilMs }: Life): (number | null)[] {
  const ends = [...decodeRow(fromBase64Url(cells)).cells.values()].map(({ dot }) => untilMs(dot));
  return ends.map((endMs) => (Number.isFinite(endMs) ? endMs : null));
}

function writerOf({ author, hlc, reason }: Stamp): NonNullable<JournalBody["by"]> {
  return { author, hlcMs: hlc.ms, ...(reason !== undefined && { reason }) };
}

function encodeWithinLimit(gone: readonly Cell[]): { readonly cells: string | null; readonly dropped: number } {
  if (gone.length === 0) return { cells: null, dropped: 0 };
  const encoded = encodeRow(rowOf(gone));
  // Halve the values until they fit. Only a row that other nodes' writes grew beyond its limit needs this.
  if (encoded.length <= LOST_BYTES_MAX) return { cells: toBase64Url(encoded), dropped: 0 };
  const half = gone.length >> 1;
  const { cells, dropped } = encodeWithinLimit(gone.slice(0, half));
  return { cells, dropped: dropped + gone.length - half };
}

function rowOf(cells: readonly Cell[]): Row {
  const sorted = [...cells].sort((a, b) => compareDots(a.dot, b.dot));
  return { cells: new Map(sorted.map((cell): [DotKey, Cell] => [dotKey(cell.dot), cell])), stubs: new Map() };
}

/** A record of the journal, decoded. */
export interface JournalEntry extends Omit<JournalBody, "lost" | "cells" | "ends" | "dropped" | "added"> {
  readonly seq: number;
  readonly atMs: number;
  /** The removed values. Those of documents come without their bytes (crdt/document-part.ts). */
  readonly lost: readonly Cell[];
  /** When each value would have expired (wall ms). Has only the values with an expiry. */
  readonly endMs: ReadonlyMap<DotKey, number>;
  /** How many removed values are truncated, or not kept at all. */
  readonly dropped: number;
  readonly added: readonly string[];
}

export function readJournalRecord({ seq, atMs, body }: Pick<JournalRecord, "seq" | "atMs" | "body">): JournalEntry {
  const { lost, cells, ends = [], dropped = 0, added = [], ...rest } = JSON.parse(fromUtf8(body)) as JournalBody;
  const kept = cells === undefined ? [] : [...decodeRow(fromBase64Url(cells)).cells.values()];
  const endMs = new Map(
    kept.flatMap(({ dot }, i): [DotKey, number][] => (typeof ends[i] === "number" ? [[dotKey(dot), ends[i]]] : [])),
  );
  const old = lost.flatMap(oldValue);
  // The first version kept only the name for types other than registers, and truncated long values.
  const isComplete = ({ content }: Cell): boolean =>
    content.kind === "register" && content.bytes.length < OLD_VALUE_BYTES;
  const incomplete = lost.length - old.filter(isComplete).length;
  return { ...rest, seq, atMs, lost: [...kept, ...old], endMs, dropped: dropped + incomplete, added };
}

function oldValue({ dot, path, contentType, $b64, author, hlcMs }: JournalValue): Cell[] {
  if (contentType === undefined || $b64 === undefined) return [];
  const content = { kind: "register", contentType, bytes: fromBase64Url($b64) } as const;
  return [{ dot: parseDotKey(dot), path, content, stamp: { hlc: { ms: hlcMs, counter: 0 }, author, suspect: false } }];
}
