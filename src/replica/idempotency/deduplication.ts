import type {
  Add,
  Alike,
  Dot,
  Entry,
  IdempotencyKey,
  IsRestored,
  OpenRow,
  Row,
  Sums,
  Taken,
  VersionVector,
} from "../../../crdt/index.ts";
import {
  compareDots,
  forgetDuplicates,
  lastSeq,
  noteChanges,
  noteCounts,
  noteDuplicates,
  sharedBy,
} from "../../../crdt/index.ts";
import { InputError, present } from "../../kernel/assert.ts";
import { equalBytes, toHex } from "../../kernel/bytes.ts";
import type { RowKey, StoredRow } from "../../storage/store.ts";
import { addedSince, owedIn } from "../old-formats/old-entries.ts";
import { type KeyLocation, rowId } from "../rows/row-ids.ts";
import type { ClientWrite, IdempotentWrite } from "../types/records.ts";
import {
  groupsOf,
  REMOVED_MAX,
  type Receipt,
  type ReceiptCount,
  type ReceiptDuplicate,
  type ReceiptShareChange,
  withOwnValues,
} from "./receipt-fields.ts";
import { receiptRow } from "./receipts.ts";

// Deduplication by idempotency key: a request with an `Idempotency-Key` is applied once, wherever it is retried. Its
// entry carries the key, and each node that applies the entry stores a receipt next to the record, so that it doesn't
// accept the request again. Nodes that can't reach each other may all accept the request. Their writes are then
// duplicates of one value (crdt/duplicates/duplicates.ts).

/** Identifies a request at a record. The same idempotency key at another record is a different request. */
function requestAt(record: RowKey, { id }: IdempotencyKey): string {
  return `${rowId(record)}\0${toHex(id)}`;
}

const NONE: Sums = { plus: 0n, minus: 0n };
const NOTHING: readonly never[] = [];

/** The metadata that an entry carries for nodes that accept the same request.
 *  @param before the row on which the entry's node builds */
export function alikeOf(before: Row, adds: Entry["adds"], ops: ClientWrite["ops"], hasSameValues: boolean): Alike {
  const counted: Sums[] = [];
  for (const { path, content } of adds) if (content.kind === "counter") counted.push(addedAt(path, ops));
  const shared = sharedBy(before, adds);
  return shared.length > 0 ? { hasSameValues, counted, shared } : { hasSameValues, counted };
}

const isShare = ({ content }: Add): boolean => content.kind === "share";

function addedAt(path: readonly string[], ops: ClientWrite["ops"]): Sums {
  const at = JSON.stringify(path);
  let { plus, minus } = NONE;
  for (const op of ops) {
    if (!("slot" in op) || op.slot.op !== "increment" || JSON.stringify(op.path) !== at) continue;
    if (op.slot.by > 0n) plus += op.slot.by;
    else minus -= op.slot.by;
  }
  return { plus, minus };
}

/** @param before the row that the entry is applied to
 *  @param ops known only on the node that accepted the request */
export function receiptOf(entry: Entry, before: Row, ops: ClientWrite["ops"]): Receipt | null {
  const { request: idempotencyKey, alike, actor, first, stamp } = entry;
  if (!idempotencyKey) return null;
  const removed = entry.removes.length > REMOVED_MAX ? [] : entry.removes;
  const isOwed = !alike && entry.adds.some(isShare);
  const duplicate: ReceiptDuplicate = {
    actor,
    first,
    last: lastSeq(entry),
    atMs: stamp.hlc.ms,
    removed,
    adds: entry.adds.length > 0,
    values: isOwed ? "owed" : alike?.hasSameValues === false && !alike.digest ? "own" : "alike",
    ...(alike?.digest && { digest: alike.digest }),
    counted: isOwed ? owedIn(ops) : countedBy(entry, before),
    changed: changedBy(entry),
  };
  return { idempotencyKey, duplicates: [duplicate] };
}

function countedBy({ alike, actor, first, adds }: Entry, before: Row): readonly ReceiptCount[] {
  if (!adds.some(({ content }) => content.kind === "counter")) return NOTHING;
  const declared = alike?.counted.values();
  return adds.flatMap(({ path, content }, i): ReceiptCount[] => {
    if (content.kind !== "counter") return [];
    const { base, plus, minus } = content;
    const added = declared ? declared.next().value : addedSince(before, actor, { path, content });
    return added ? [{ path, base: base || first + i, plus, minus, added }] : [];
  });
}

function changedBy({ alike, actor, first, adds }: Entry): readonly ReceiptShareChange[] {
  if (!alike?.shared) return NOTHING;
  const declared = alike.shared.values();
  return adds.flatMap(({ path, content }, i): ReceiptShareChange[] => {
    if (content.kind !== "share") return [];
    const { name, version } = content;
    const added = declared.next().value;
    return added ? [{ path, share: name ?? { actor, seq: first + i }, version, ...added }] : [];
  });
}

/** Throws `other-body` if the idempotency key was used for a different request. */
export function checkSame(receipt: Receipt, idempotencyKey: IdempotencyKey): void {
  if (!equalBytes(receipt.idempotencyKey.body, idempotencyKey.body)) throw otherBody();
}

export function otherBody(): InputError {
  return new InputError(
    "other-body",
    "this Idempotency-Key was used for another request: use a new key for each request, and the same key for its retries",
  );
}

/** Joins two receipts of one request: the result has what either of them knows. If one entry can't be matched, none
 *  is, because a receipt doesn't say whether that entry belongs to a different request with the same key. */
export function joinReceipts(a: Receipt, b: Receipt): Receipt {
  const byDot = new Map(
    [...a.duplicates, ...b.duplicates].map((duplicate) => [`${duplicate.actor}:${duplicate.first}`, duplicate]),
  );
  const all = [...byDot.values()].sort((left, right) => compareDots(dotOf(left), dotOf(right)));
  const isUnmatched = areOtherRequests(a.idempotencyKey, b.idempotencyKey) || all.some(hasOwnValues);
  return { idempotencyKey: a.idempotencyKey, duplicates: isUnmatched ? all.map(withOwnValues) : all };
}

/** True if a client has used one key for two requests. If they were treated as duplicates, each value that is missing
 *  from the other request would count as removed. A node that is missing the bucket's encryption key has only zeros as
 *  the body. */
function areOtherRequests({ body: a }: IdempotencyKey, { body: b }: IdempotencyKey): boolean {
  return !equalBytes(a, b) && a.some(Boolean) && b.some(Boolean);
}

const hasOwnValues = ({ values }: ReceiptDuplicate): boolean => values === "own";

function dotOf({ actor, first }: Taken): Dot {
  return { actor, seq: first };
}

/** Notes in a row the values that several nodes wrote for one request, considering only duplicates whose entries have
 *  arrived. Returns whether the row's duplicates may have changed. */
export function noteTaken(row: OpenRow, receipt: Receipt, vector: VersionVector, isRestored?: IsRestored): boolean {
  const all = receipt.duplicates;
  const here = all.filter(({ actor, last }) => vector.covers({ actor, seq: last }));
  // Two duplicates may have been matched before an entry arrived that can't be matched. Nodes must converge in any order
  // of arrival.
  if (all.some(hasOwnValues)) {
    if (all.length <= 2 || !row.copies) return false;
    forgetReceipt(row, receipt);
    return true;
  }
  if (here.some(({ values }) => values === "owed")) return false;
  const groups = groupsOf(here).filter((group) => group.length > 1);
  for (const group of groups) noteGroup(row, group, isRestored);
  return groups.length > 0;
}

/** Makes each entry of the receipt count by itself in the row. */
export function forgetReceipt(row: OpenRow, { duplicates }: Receipt): void {
  const stretches = duplicates.flatMap(({ actor, counted }) => counted.map((sums) => ({ ...sums, actor })));
  const changes = duplicates.flatMap(({ changed }) => changed);
  forgetDuplicates(row, duplicates, stretches, changes);
}

/** @param here entries of one request that have written the same values */
function noteGroup(row: OpenRow, here: readonly ReceiptDuplicate[], isRestored?: IsRestored): void {
  noteDuplicates(row, here, isRestored);
  for (const { path, added } of here[0]?.counted ?? []) {
    const at = JSON.stringify(path);
    const stretches = here.flatMap(({ actor, counted }) =>
      counted
        .filter((count) => JSON.stringify(count.path) === at)
        .map(({ base, plus, minus }) => ({ actor, base, plus, minus })),
    );
    if (stretches.length > 1) noteCounts(row, { path, ...added, stretches });
  }
  for (const at of new Set(here.flatMap(({ changed }) => changed.map(({ path }) => JSON.stringify(path))))) {
    const ofEach = here.map(({ changed }) =>
      changed.filter(({ path }) => JSON.stringify(path) === at).map(({ path: _, ...change }) => change),
    );
    const change = ofEach.filter((changes) => changes.length > 0);
    if (change.length > 1) noteChanges(row, change);
  }
}

/** A request that was applied twice, so that one duplicate must be undone. */
export interface Doubled {
  readonly place: KeyLocation;
  /** The duplicate to undo. */
  readonly duplicate: ReceiptDuplicate;
  readonly idempotencyKey: IdempotencyKey;
  /** The last dot of the surviving duplicate. A node needs that duplicate to apply the correction, so as many disks
   *  have the request as before. */
  readonly after: Dot;
}

/** The receipts that a transaction reads and writes, on top of those that the transaction before it is writing. */
export class Receipts {
  readonly #known = new Map<string, Receipt | null>();
  readonly #changed = new Map<string, { readonly place: KeyLocation; readonly receipt: Receipt }>();
  readonly #doubled: Doubled[] = [];
  #under: Receipts | null;

  constructor(under: Receipts | null) {
    this.#under = under;
  }

  /** To be called when the receipts of the transaction below are on disk. */
  standAlone(): void {
    if (this.#under) for (const [request, { receipt }] of this.#under.#changed) this.#known.set(request, receipt);
    this.#under = null;
  }

  /** Notes a receipt that the store has. */
  learn(record: RowKey, receipt: Receipt): void {
    this.#known.set(requestAt(record, receipt.idempotencyKey), receipt);
  }

  get(record: RowKey, idempotencyKey: IdempotencyKey): Receipt | null {
    return this.#get(requestAt(record, idempotencyKey));
  }

  /** The record's receipt for the request's idempotency key. It may belong to a different request with the same key. */
  ofRequest(request: IdempotentWrite): Receipt | null {
    const key = request.idempotencyKey;
    if (!key) return null;
    const firstId = request.firstKeyId;
    return this.get(request, key) ?? (firstId ? this.get(request, { ...key, id: firstId }) : null);
  }

  #get(id: string): Receipt | null {
    const below = this.#under === null ? null : this.#under.#get(id);
    return this.#changed.get(id)?.receipt ?? below ?? this.#known.get(id) ?? null;
  }

  /** Records that a request was applied here. Returns the receipt with all its known duplicates. */
  note(place: KeyLocation, receipt: Receipt): Receipt {
    const id = requestAt(place, receipt.idempotencyKey);
    const known = this.#get(id);
    if (!known) return this.#write(id, place, receipt);
    const joined = joinReceipts(known, receipt);
    if (joined.duplicates.length === known.duplicates.length) return known;
    const isOwed = joined.duplicates.some(({ values }) => values === "owed");
    if (!isOwed) return this.#write(id, place, joined);
    return this.keepFirst(place, { ...joined, idempotencyKey: receipt.idempotencyKey });
  }

  /** Stores the receipt with only its first duplicate, and notes the others as to be undone. */
  keepFirst(place: KeyLocation, { idempotencyKey, duplicates: [first, ...others] }: Receipt): Receipt {
    const surviving: ReceiptDuplicate = { ...present(first, "a request counts by some entry"), values: "owed" };
    const after = { actor: surviving.actor, seq: surviving.last };
    for (const duplicate of others) this.#doubled.push({ place, duplicate, idempotencyKey, after });
    return this.#write(requestAt(place, idempotencyKey), place, { idempotencyKey, duplicates: [surviving] });
  }

  #write(id: string, place: KeyLocation, receipt: Receipt): Receipt {
    this.#changed.set(id, { place, receipt });
    return receipt;
  }

  /** All receipts of a record, one for each request.
   *  @param record its rowId
   *  @param stored the receipts that are on disk. A request that nodes accepted on both sides of midnight may have one
   *  under each day. */
  ofRecord(record: string, stored: readonly Receipt[]): Receipt[] {
    const all = new Map<string, Receipt>();
    for (const receipt of stored) {
      const id = toHex(receipt.idempotencyKey.id);
      const known = all.get(id);
      all.set(id, known ? joinReceipts(known, receipt) : receipt);
    }
    for (const { place, receipt } of [...(this.#under?.written() ?? []), ...this.written()])
      if (rowId(place) === record) all.set(toHex(receipt.idempotencyKey.id), receipt);
    return [...all.values()];
  }

  written(): Iterable<{ readonly place: KeyLocation; readonly receipt: Receipt }> {
    return this.#changed.values();
  }

  takeDoubled(): Doubled[] {
    return this.#doubled.splice(0);
  }

  rows(nowMs: number): StoredRow[] {
    return [...this.#changed.values()].map(({ place, receipt }) => receiptRow(place, receipt, nowMs));
  }
}
