import type {
  Digest,
  Dot,
  Entry,
  Group,
  Hlc,
  IsRestored,
  Layout,
  OpenRow,
  Part,
  PartitionState,
  Row,
} from "../../../crdt/index.ts";
import {
  applyEntry,
  bringsBack,
  canChangeInPart,
  closeRow,
  copyPartition,
  digestDelta,
  editsDocument,
  encodeEntry,
  encodeRow,
  hasKind,
  isEmptyRow,
  isPresent,
  lastSeq,
  openRow,
  partsOf,
  placesOf,
  rowBytesMax,
  rowDigest,
  rowInventory,
  stateOfLeaf,
} from "../../../crdt/index.ts";
import type { Policies } from "../../core/conflicts/policy.ts";
import { present } from "../../kernel/assert.ts";
import type { Sha256 } from "../../kernel/hashing.ts";
import type { Limits } from "../../runtime/config/types.ts";
import type { MemoryClaim } from "../../runtime/env/memory-account.ts";
import type { Commit, LogRecord, RowKey } from "../../storage/store.ts";
import { mergeRows } from "../escrow/merge-index.ts";
import type { ExpiryFilter } from "../expiry/expiry-filter.ts";
import type { FoldSchedule } from "../gc/fold-schedule.ts";
import { tombstoneRows } from "../gc/tombstone-index.ts";
import { forgetReceipt, noteTaken, Receipts, receiptOf } from "../idempotency/deduplication.ts";
import type { Removal } from "../idempotency/duplicate-deletes.ts";
import type { Receipt } from "../idempotency/receipts.ts";
import { rowWeight } from "../rows/cell-weight.ts";
import { partRow } from "../rows/document-parts.ts";
import { LargeRow } from "../rows/large-row.ts";
import type { Partition } from "../rows/partitions.ts";
import type { KeyLocation } from "../rows/row-ids.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import { ConflictTracker } from "./conflict-tracker.ts";
import type { PeerRequests } from "./peer-requests.ts";
import type { Watches } from "./watches.ts";

// The write set of a transaction, isolated from readers until it is durable (invariant I1 in docs/internals/design.md).
// One transaction commits one batch of writes.

/** A row's hashes, which are added to those of its leaf in the Merkle tree. Both are the same object if the row has no
 *  stubs (docs/internals/data.md, Rows). */
export interface RowDigests {
  readonly digest: Digest;
  readonly inventory: Digest;
}

/** A row that a batch works on. */
export interface WorkingRow {
  /** Its rowId. */
  readonly id: string;
  readonly place: KeyLocation;
  readonly before: Row;
  readonly beforeBytes: number;
  /** An upper bound on its size, with all that this batch has added so far. */
  bytesMax: number;
  row: Row;
  digests: RowDigests;
  /** Its size as it is committed, or a little more; 0 if the row is empty. */
  committedBytes: number;
}

export interface TransactionContext {
  readonly partitions: readonly Partition[];
  readonly sha256: Sha256;
  readonly salt: Uint8Array;
  readonly layout: Layout;
  readonly limits: Limits;
  readonly maxDriftMs: number;
  readonly owners: Pick<
    ReplicaSet,
    | "self"
    | "regions"
    | "mustTake"
    | "isFollower"
    | "requiredFields"
    | "rules"
    | "others"
    | "mayBeMore"
    | "past"
    | "deletionOf"
  >;
  readonly expiryFilter: ExpiryFilter;
  readonly folds: Pick<FoldSchedule, "grew" | "hasEnded">;
  readonly policies: Pick<Policies, "of">;
}

/** An edit of a document: the part that holds its bytes. */
export interface Edit {
  readonly place: KeyLocation;
  readonly part: Part;
  /** This node has written it for another replica, and not for an editor. */
  isCarried?: true;
  /** Repair has copied the part from a peer. It may belong to a deleted document. */
  readonly isRepaired?: true;
}

/** The state on which a batch builds. */
export interface TransactionStart {
  readonly lastPos: number;
  readonly hlc: Hlc;
  /** The batch in flight on top of which this one is planned, if any. This batch may be committed only after
   *  `under`. */
  readonly under: Transaction | null;
  /** Learns of each change. A trial has none. */
  readonly watches?: Watches;
  /** The requests of committed batches. A trial finds them through `under`. */
  readonly committedRequests?: PeerRequests;
}

/** The changes of one transaction while it is planned: rows, vectors and log entries, on copies. Nothing is visible
 *  until the pipeline has committed and published the batch. */
export class Transaction {
  readonly states = new Map<number, PartitionState>();
  readonly rows = new Map<string, WorkingRow>();
  readonly log: LogRecord[] = [];
  readonly edits: Edit[] = [];
  readonly #forgotten: (RowKey & { readonly slot: number })[] = [];
  readonly receipts: Receipts;
  /** By rowId, the last request in this batch that another node accepted. */
  readonly peerRequests = new Map<string, Dot>();
  /** Rows that have a counter again after a delete had removed it. Only the receipts still know its requests. */
  readonly returned = new Set<string>();
  /** Rows in which a duplicate request may have outlived a delete or an expiry, with this node's removals of them. */
  readonly outlived = new Map<string, Removal[]>();
  readonly conflicts: ConflictTracker;
  readonly context: TransactionContext;
  readonly wallMs: number;
  #pos: number;
  /** How many buffer slots the entries take on nodes where they have to wait. */
  places = 0;
  #weight = 0;
  /** The size of its entries. */
  logBytes = 0;
  /** The memory of the rows that were read from the store for it. */
  readonly claims: MemoryClaim[] = [];
  /** By partition: the group of new entries, while writes that belong together are applied. */
  #groups: ReadonlyMap<number, Group> | null = null;
  hlc: Hlc;
  #under: Transaction | null;
  readonly #watches: Watches | undefined;
  readonly #committedRequests: PeerRequests | undefined;

  constructor(context: TransactionContext, wallMs: number, start: TransactionStart) {
    this.context = context;
    this.wallMs = wallMs;
    this.#pos = start.lastPos;
    this.hlc = start.hlc;
    this.#under = start.under;
    this.#watches = start.watches;
    this.#committedRequests = start.committedRequests;
    this.receipts = new Receipts(start.under?.receipts ?? null);
    const { sha256, owners, maxDriftMs } = context;
    this.conflicts = new ConflictTracker(sha256, (node) => owners.regions.get(node), wallMs, maxDriftMs);
  }

  /** The log position of its last entry. */
  get lastPos(): number {
    return this.#pos;
  }

  /** What its rows and those of the batch below weighed when they were read. */
  get weight(): number {
    return this.#weight + (this.#under ? this.#under.#weight : 0);
  }

  /** To be called when the batch is committed, or abandoned. */
  release(): void {
    for (const claim of this.claims) claim.release();
  }

  /** Drops all rows but the first `count`. They must be unchanged. */
  keepRows(count: number): void {
    for (const { id, before, beforeBytes } of [...this.rows.values()].slice(count)) {
      this.rows.delete(id);
      this.#weight -= rowWeight(before, beforeBytes);
    }
  }

  /** To be called when the batch below is published. Its result is visible then, so this batch can drop its
   *  reference. */
  standAlone(): void {
    this.receipts.standAlone();
    this.#under = null;
  }

  /** A batch on copies of these rows, to try something that may be refused. It is never committed. */
  trial(ids: readonly string[]): Transaction {
    const trial = new Transaction(this.context, this.wallMs, { lastPos: this.#pos, hlc: this.hlc, under: this });
    for (const id of ids) trial.rows.set(id, { ...this.rowOf(id) });
    return trial;
  }

  /** Runs `write`. What it applies here becomes entries of these groups. */
  together<T>(groups: ReadonlyMap<number, Group>, write: () => T): T {
    this.#groups = groups;
    const result = write();
    this.#groups = null;
    return result;
  }

  /** Takes a row as the batch below left it. Returns false if that batch doesn't have the row. */
  takeOver(id: string): boolean {
    const left = this.#under?.rows.get(id);
    if (!left) return false;
    const bytes = left.row === left.before ? left.beforeBytes : left.committedBytes;
    this.addRow(id, left.place, left.row, bytes, left.digests);
    return true;
  }

  /** Adds a row as it was read.
   *  @param bytes its stored size
   *  @param known what an earlier batch found for exactly this row */
  addRow(id: string, place: KeyLocation, row: Row, bytes: number, known?: RowDigests): WorkingRow {
    const digests = known ?? this.#digestsOf(place.keyHash, row);
    const working = { id, place, before: row, beforeBytes: bytes, bytesMax: bytes, row, digests, committedBytes: 0 };
    this.rows.set(id, working);
    this.#weight += rowWeight(row, bytes);
    return working;
  }

  #digestsOf(keyHash: Uint8Array, row: Row): RowDigests {
    const { sha256, salt } = this.context;
    const digest = rowDigest(sha256, salt, keyHash, row);
    return { digest, inventory: row.stubs.size === 0 ? digest : rowInventory(sha256, salt, keyHash, row) };
  }

  rowOf(id: string): WorkingRow {
    return present(this.rows.get(id), "a batch has read every row that it touches");
  }

  /** The last request that another node accepted for this row, as far as this node remembers. */
  lastPeerRequest(id: string): Dot | undefined {
    return this.peerRequests.get(id) ?? this.#under?.lastPeerRequest(id) ?? this.#committedRequests?.lastOf(id);
  }

  /** The partition's state to change in this batch. */
  state(partition: number): PartitionState {
    let state = this.states.get(partition);
    if (!state) {
      state = copyPartition(this.#stateBefore(partition));
      this.states.set(partition, state);
    }
    return state;
  }

  /** The partition's state as this batch leaves it so far. Callers must not change it. */
  stateNow(partition: number): PartitionState {
    return this.states.get(partition) ?? this.#stateBefore(partition);
  }

  #stateBefore(partition: number): PartitionState {
    return (
      this.#under?.stateNow(partition) ?? present(this.context.partitions[partition], "a partition of the layout").state
    );
  }

  /** @param ops what the client asked for, if this is a write of this node */
  apply(working: WorkingRow, entry: Entry, ops: ClientWrite["ops"] = []): void {
    const { partition, slot } = working.place;
    const group = this.#groups?.get(partition);
    const state = this.state(partition);
    const awaits = entry.removes.some((dot) => !state.vector.covers(dot) && dot.actor !== entry.actor);
    if (bringsBack(working.row, entry)) this.returned.add(working.id);
    const row = openRow(working.row, entry.removes);
    applyEntry(state, row, entry, working.place.leaf);
    const receipt = receiptOf(entry, working.row, ops);
    const isDuplicate = receipt !== null && this.noteReceipt(working.place, row, receipt);
    if (isDuplicate && (hasKind(row, "reset") || hasKind(row, "expiry")) && !this.outlived.has(working.id))
      this.outlived.set(working.id, []);
    // Keep even an edit that was removed before it arrived, because a later edit may extend it.
    if (editsDocument(entry)) for (const part of partsOf(entry)) this.edits.push({ place: working.place, part });
    const wasPresent = isPresent(working.row);
    const { digestChange, inventoryChange } = this.changeRow(working, row, entry);
    this.places += placesOf(entry);
    const body = encodeEntry(group ? { ...entry, group } : entry);
    this.logBytes += body.length;
    this.log.push({
      pos: ++this.#pos,
      partition,
      actor: entry.actor,
      first: entry.first,
      last: lastSeq(entry),
      body,
      atMs: this.wallMs,
      slot,
      digestDelta: digestChange,
      inventoryDelta: inventoryChange,
      recordDelta: Number(isPresent(working.row)) - Number(wasPresent),
      awaits,
    });
  }

  /** Records a request, so that it is applied once even if several nodes accepted it. Returns whether the row's
   *  duplicates may have changed. */
  noteReceipt(place: KeyLocation, row: OpenRow, receipt: Receipt, isRestored?: IsRestored): boolean {
    const before = row.copies && this.receipts.get(place, receipt.idempotencyKey);
    const known = this.receipts.note(place, receipt);
    // An old entry has arrived, so all duplicates but one are undone (old-formats/compensation.ts).
    if (before && before.duplicates.length > known.duplicates.length) {
      forgetReceipt(row, before);
      return true;
    }
    if (known.duplicates.length < 2) return false;
    return noteTaken(row, known, stateOfLeaf(this.stateNow(place.partition), place.leaf).vector, isRestored);
  }

  /** @param receipts the receipts of the record */
  noteAgain(working: WorkingRow, receipts: readonly Receipt[]): void {
    const { vector } = stateOfLeaf(this.stateNow(working.place.partition), working.place.leaf);
    const row = openRow(working.row);
    for (const receipt of receipts) noteTaken(row, receipt, vector);
    this.changeRow(working, row);
  }

  /** Replaces a row, and returns how that changes the sums of its leaf. */
  changeRow(
    working: WorkingRow,
    row: OpenRow,
    entry: Entry | null = null,
  ): { digestChange: Digest; inventoryChange: Digest } {
    this.conflicts.note(working, row, entry);
    const before = working.digests;
    const after = this.#digestsOf(working.place.keyHash, row);
    const digestChange = digestDelta(before.digest, after.digest);
    const same = before.inventory === before.digest && after.inventory === after.digest;
    const inventoryChange = same ? digestChange : digestDelta(before.inventory, after.inventory);
    const old = working.row;
    working.row = closeRow(row);
    working.digests = after;
    this.#watches?.noteChange(working, old, entry);
    return { digestChange, inventoryChange };
  }

  /** Removes an auxiliary row. */
  forget(row: RowKey & { readonly slot: number }): void {
    this.#forgotten.push(row);
  }

  changedRows(): WorkingRow[] {
    return [...this.rows.values()].filter((working) => working.row !== working.before);
  }

  /** The rows, log entries, vectors, journal and memory of deletions to commit in one transaction (I7). */
  commit(
    changed: readonly WorkingRow[],
    nextJournalSeq: () => number,
  ): Pick<Commit, "rows" | "freedBytes" | "log" | "vectors" | "journal" | "openings" | "deletions"> {
    const rows: Commit["rows"][number][] = [];
    const deletions: Commit["deletions"][number][] = [];
    let freedBytes = 0;
    for (const working of changed) {
      const { place, row, before } = working;
      const { bucket, key } = place;
      rows.push(this.#toStore(working));
      freedBytes += Math.max(0, working.beforeBytes - working.committedBytes);
      for (const due of this.context.expiryFilter.dueRows(place, before, row)) rows.push(due);
      for (const due of tombstoneRows(place, before, row, this.context.owners.self)) rows.push(due);
      for (const due of mergeRows(place, before, row, this.context.owners.self)) rows.push(due);
      if (!isPresent(row) && isPresent(before))
        deletions.push({ bucket, key, atMs: this.wallMs, body: this.#deletionOf(working) });
    }
    for (const row of this.#forgotten) rows.push({ ...row, body: null, conflict: false });
    for (const { place, part } of this.edits) rows.push(partRow(place, part));
    rows.push(...this.receipts.rows(this.wallMs));
    const { journal, openings } = this.conflicts.commit(nextJournalSeq);
    return { rows, freedBytes, log: this.log, vectors: this.#vectors(), deletions, journal, openings };
  }

  #toStore(working: WorkingRow): Commit["rows"][number] {
    const { id, place, before, row } = working;
    if (canChangeInPart(before) && canChangeInPart(row) && this.conflicts.isConflictFree(id)) {
      working.committedBytes = rowBytesMax(row);
      return new LargeRow(place, before, row);
    }
    const { bucket, key, slot } = place;
    const body = isEmptyRow(row) ? null : encodeRow(row);
    working.committedBytes = body?.length ?? 0;
    return { bucket, key, slot, body, conflict: this.conflicts.isOpen(id) };
  }

  #deletionOf(working: WorkingRow): Uint8Array {
    // Use the entry that emptied the row: an older write that was already removed may have arrived after it.
    const slotRecords = this.log.filter((record) => record.slot === working.place.slot);
    const record = slotRecords.findLast(({ recordDelta }) => recordDelta < 0) ?? slotRecords.at(-1);
    return record?.body ?? new Uint8Array(0);
  }

  #vectors(): Commit["vectors"] {
    const vectors: Commit["vectors"][number][] = [];
    for (const [partition, { vector }] of this.states) {
      const { vector: before } = this.#stateBefore(partition);
      for (const { actor, to } of vector.missingFrom(before)) vectors.push({ partition, actor, seq: to });
    }
    return vectors;
  }
}
