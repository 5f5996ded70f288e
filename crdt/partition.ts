import { assert } from "../src/kernel/assert.ts";
import { compareText } from "../src/kernel/bytes.ts";
import { copyMap } from "../src/kernel/copy-map.ts";
import type { ActorId } from "../src/kernel/ids.ts";
import { compareContent } from "./content.ts";
import { hasBase } from "./document.ts";
import type { Dot, DotKey } from "./dot.ts";
import { dotKey } from "./dot.ts";
import { joinDuplicates, updateDuplicates } from "./duplicates/duplicates.ts";
import type { Entry } from "./entry.ts";
import { addedCells, lastSeq } from "./entry.ts";
import type { Cell, OpenRow, Row } from "./row.ts";
import { VersionVector } from "./vectors/version-vector.ts";

// The merge rules for one partition, by dots and a version vector and without tombstones (docs/internals/data.md,
// Data). The caller reads the rows and writes them back in the same transaction. test/crdt tests the rules on random
// schedules. A snapshot is a peer's rows of the partition at one vector, which is called V here.

/** The state of a partition besides its rows. */
export interface PartitionState {
  readonly vector: VersionVector;
  /** The vector up to which the log was truncated. */
  readonly floor: VersionVector;
  /** Dots that entries of the local log removed and that the local vector doesn't cover yet. They protect against a
   *  lost stub, and the log is not truncated at the entries that removed them. */
  readonly awaited: Map<DotKey, Dot>;
  /** Entries that wait for earlier ones. They are in memory only, are never acknowledged, and take at most MAX_EARLY
   *  places. */
  readonly early: Entry[];
  /** Set while a snapshot is adopted leaf by leaf: the vector that each finished leaf covers, before the partition's
   *  vector does. The rules see the rows of such a leaf through `stateOfLeaf`. */
  ahead?: ReadonlyMap<number, VersionVector>;
}

/** The capacity of the buffer for early entries, in places. A higher limit absorbs a longer reordering. A lower limit
 *  saves memory, but more entries must be requested again. */
export const MAX_EARLY = 1024;
/** An entry that removes more dots than this is requested again instead of buffered, because a few bytes can name
 *  65,536 dots, which need memory. A member of a group must be buffered, so it takes several places. */
export const MAX_EARLY_REMOVES = 256;

export function emptyPartition(): PartitionState {
  return { vector: new VersionVector(), floor: new VersionVector(), awaited: new Map(), early: [] };
}

export function copyPartition(p: PartitionState): PartitionState {
  const copy: PartitionState = {
    vector: p.vector.copy(),
    floor: p.floor.copy(),
    awaited: copyMap(p.awaited),
    early: [...p.early],
  };
  if (p.ahead) copy.ahead = p.ahead;
  return copy;
}

/** The partition as the rows of one leaf see it. An adopted leaf covers more than the other leaves, and the local log
 *  is missing the entries in between. The caller must not change the result. */
export function stateOfLeaf(p: PartitionState, leaf: number): PartitionState {
  const ahead = p.ahead?.get(leaf);
  if (!ahead) return p;
  const vector = p.vector.copy();
  const floor = p.floor.copy();
  floor.join(ahead.beyond(p.vector));
  vector.join(ahead);
  return { ...p, vector, floor };
}

export function includes(vector: VersionVector, entry: Entry): boolean {
  return vector.seq(entry.actor) >= lastSeq(entry);
}

// ---- entries

/** Decides what to do with an entry that arrived. An "early" entry is buffered (`holdEarly`), and the missing entries
 *  before it are requested. Entries of a group also wait for each other (causal-delivery.ts). */
export function admitEntry(p: PartitionState, entry: Entry): "known" | "next" | "early" {
  if (includes(p.vector, entry)) return "known";
  return isNext(p, entry) ? "next" : "early";
}

function isNext({ vector }: PartitionState, entry: Entry): boolean {
  return !entry.group && entry.first === vector.seq(entry.actor) + 1 && hasBase(vector, entry);
}

/** Buffers an early entry. Returns false if the buffer is full: the entry is then dropped, and will be requested
 *  again. */
export function holdEarly(p: PartitionState, entry: Entry): boolean {
  if (p.early.some((held) => held.first === entry.first && held.actor === entry.actor)) return true;
  if (!entry.group && placesOf(entry) > 1) return false;
  while (placesTaken(p) + placesOf(entry) > MAX_EARLY) if (!entry.group || !evictLater(p, entry)) return false;
  p.early.push(entry);
  return true;
}

/** How many places for early entries this entry takes. */
export function placesOf({ removes }: Pick<Entry, "removes">): number {
  return Math.max(1, Math.ceil(removes.length / MAX_EARLY_REMOVES));
}

function placesTaken({ early }: PartitionState): number {
  return early.reduce((sum, entry) => sum + placesOf(entry), 0);
}

/** Evicts a later entry for a member of a group. Members of a group can only wait in the buffer, and buffered entries
 *  may depend on them. The order of eviction is the same in all partitions. Otherwise two groups could each keep half
 *  of the other out forever. */
function evictLater(p: PartitionState, entry: Entry): boolean {
  const isTurn = ({ actor, group }: Entry): boolean => group !== undefined && group.first <= p.vector.seq(actor) + 1;
  const isLater = (a: Entry, b: Entry): boolean =>
    (Number(isTurn(b)) - Number(isTurn(a)) || compareText(a.actor, b.actor) || a.first - b.first) > 0;
  const last = p.early.reduce((a, b) => (isLater(a, b) ? a : b));
  if (!isLater(last, entry)) return false;
  dropBuffered(p, (held) => held === last);
  return true;
}

/** The first seq of an actor that is neither applied nor buffered here, and so must be requested. */
export function firstMissing(p: PartitionState, actor: ActorId): number {
  let next = p.vector.seq(actor) + 1;
  const held = p.early.filter((entry) => entry.actor === actor).sort((a, b) => a.first - b.first);
  for (const entry of held) if (entry.first <= next) next = Math.max(next, lastSeq(entry) + 1);
  return next;
}

/** Takes a buffered entry whose gap is filled out of the buffer. Null if there is none. */
export function takeReady(p: PartitionState): Entry | null {
  dropBuffered(p, (entry) => includes(p.vector, entry));
  const next = p.early.find((entry) => isNext(p, entry));
  if (next) dropBuffered(p, (entry) => entry === next);
  return next ?? null;
}

function dropBuffered(p: PartitionState, isGone: (entry: Entry) => boolean): void {
  const kept = p.early.filter((entry) => !isGone(entry));
  p.early.splice(0, p.early.length, ...kept);
}

/** Applies the next entry of an actor. `row` is the row at the entry's key. `leaf` matters only while a snapshot is
 *  adopted (`ahead`). */
export function applyEntry(p: PartitionState, row: OpenRow, entry: Entry, leaf = 0): void {
  const last = lastSeq(entry);
  assert(p.vector.seq(entry.actor) < entry.first, "an entry is applied once");
  const ahead = p.ahead?.get(leaf);
  p.vector.rise(entry.actor, last);
  // If the adopted leaf already includes the entry, applying it again would restore dots that later entries removed.
  if (!ahead || !includes(ahead, entry)) applyToRow(p, row, entry, ahead ? stateOfLeaf(p, leaf) : p);
  if (p.awaited.size > 0)
    for (let seq = entry.first; seq <= last; seq++) p.awaited.delete(dotKey({ actor: entry.actor, seq }));
}

function applyToRow(p: PartitionState, row: OpenRow, entry: Entry, known: PartitionState): void {
  for (const dot of entry.removes) {
    if (row.cells.size > 0) row.cells.delete(dotKey(dot));
    // The entry that adds this dot hasn't arrived yet. When it arrives, it must not make the dot live again.
    if (!known.vector.covers(dot)) {
      row.stubs.set(dotKey(dot), dot);
      p.awaited.set(dotKey(dot), dot);
    }
  }
  for (const cell of addedCells(entry)) {
    const key = dotKey(cell.dot);
    if (!isAwaited(p, row, key)) takeCell(row, key, cell);
  }
  if (row.copies) updateDuplicates(row);
  foldStubs(known, row);
}

function isAwaited(p: PartitionState, row: Row, key: DotKey): boolean {
  return row.stubs.has(key) || p.awaited.has(key);
}

/** If one dot ever arrives with two values, the greater value wins (I2; the caller raises the alarm). */
function takeCell(row: OpenRow, key: DotKey, cell: Cell): void {
  const existing = row.cells.get(key);
  if (!existing || compareContent(existing.content, cell.content) < 0) row.cells.set(key, cell);
}

/** Removes each stub whose dot the vector covers. */
export function foldStubs(p: PartitionState, row: OpenRow): void {
  for (const [key, dot] of row.stubs) if (p.vector.covers(dot)) row.stubs.delete(key);
}

// ---- log truncation

/** May this entry be truncated from the log? Only if another owner has acknowledged it (if there are other owners), and
 *  if all dots that it removed have arrived (I6). The caller checks that the partition's rows are undamaged. */
export function mayCut(p: PartitionState, entry: Entry, othersAcks: readonly VersionVector[]): boolean {
  const acknowledged = othersAcks.length === 0 || othersAcks.some((ack) => includes(ack, entry));
  return acknowledged && entry.removes.every((dot) => p.vector.covers(dot));
}

// ---- rows from peers

/** A row that a peer read at its vector V, in one transaction. */
export interface TravellingRow {
  readonly row: Row;
  readonly vector: VersionVector;
}

/** True if the dot is removed by an entry of the local log that V doesn't cover. */
export type RemovedAbove = (dot: Dot) => boolean;

/** The cells to take from a peer's row. A cell that the local vector covers but the local row doesn't have was either
 *  removed or lost. It was lost if V reaches the local log's floor and no local entry above V removes it. Cells above
 *  the local vector are new, and only a snapshot brings them. */
export function judgeRow(p: PartitionState, local: Row, remote: TravellingRow, removedAbove: RemovedAbove): Cell[] {
  const reachesFloor = remote.vector.reaches(p.floor);
  return [...remote.row.cells.values()].filter((cell) => {
    const key = dotKey(cell.dot);
    if (local.cells.has(key)) return false;
    if (p.vector.covers(cell.dot)) return reachesFloor && !removedAbove(cell.dot);
    return !isAwaited(p, local, key);
  });
}

/** Restores lost cells and changes nothing else: repair removes nothing, raises no vector, and brings no new dot. */
export function repairRow(p: PartitionState, row: OpenRow, remote: TravellingRow, removedAbove: RemovedAbove): number {
  const lost = judgeRow(p, row, remote, removedAbove).filter((cell) => p.vector.covers(cell.dot));
  for (const cell of lost) row.cells.set(dotKey(cell.dot), cell);
  if (lost.length > 0) takeDuplicates(p, row, remote, lost, (dot) => p.vector.covers(dot));
  return lost.length;
}

/** The row at V in a leaf that the peer did not send, because the leaf was equal here when the snapshot was requested,
 *  at the local vector `requestedAt`. Cells that arrived here later are left out: V may cover them, and the peer may
 *  have removed them since. */
export function unsentRow(row: Row, requestedAt: VersionVector): Row {
  return {
    cells: new Map([...row.cells].filter(([, { dot }]) => requestedAt.covers(dot))),
    stubs: row.stubs,
    copies: row.copies,
  };
}

/** Adopts one row of a snapshot at V, or of a leaf that heals. Cells that V covers and the snapshot doesn't have are
 *  removed, and so are cells that its stubs name. Other cells are judged as in a repair, but new dots are taken, too.
 *  The snapshot's stubs are added. */
export function adoptRow(p: PartitionState, row: OpenRow, remote: TravellingRow, removedAbove: RemovedAbove): void {
  const take = judgeRow(p, row, remote, removedAbove);
  for (const [key, cell] of row.cells)
    if (remote.row.stubs.has(key) || (remote.vector.covers(cell.dot) && !remote.row.cells.has(key)))
      row.cells.delete(key);
  for (const cell of take) row.cells.set(dotKey(cell.dot), cell);
  takeDuplicates(p, row, remote, take, (dot) => p.vector.covers(dot) || remote.vector.covers(dot));
  for (const [key, dot] of remote.row.stubs) row.stubs.set(key, dot);
}

/** Merges the peer's record of duplicates. Dots that haven't arrived here yet count as neither live nor removed.
 *  @param taken the cells just taken from the peer's row. Those that the local vector covers had been lost */
function takeDuplicates(
  p: PartitionState,
  row: OpenRow,
  remote: TravellingRow,
  taken: readonly Cell[],
  isHere: (dot: Dot) => boolean,
): void {
  if (!row.copies && !remote.row.copies) return;
  const restored = new Set(taken.flatMap(({ dot }) => (p.vector.covers(dot) ? dotKey(dot) : [])));
  joinDuplicates(row, remote.row, isHere, (dot) => restored.has(dotKey(dot)));
  if (row.copies) updateDuplicates(row);
}

// ---- catch-up and healing

/** Is the snapshot still needed? If the local vector reaches its floor by now, it is discarded, and the log brings the
 *  rest. */
export function wantsSnapshot(p: PartitionState, floorOfSnapshot: VersionVector): boolean {
  return !p.vector.reaches(floorOfSnapshot);
}

/** Finishes a snapshot, after all its rows (and all local rows that it doesn't have) were adopted in all leaves. The
 *  floor rises only where V was ahead of the local vector; elsewhere the local log still reaches back. The caller folds
 *  each row's stubs afterwards. */
export function adoptVector(p: PartitionState, vector: VersionVector): void {
  p.floor.join(vector.beyond(p.vector));
  p.vector.join(vector);
  for (const [key, dot] of p.awaited) if (p.vector.covers(dot)) p.awaited.delete(key);
  // Drop the buffered entries that the snapshot includes now, because no later entry may arrive to trigger that.
  dropBuffered(p, (held) => includes(p.vector, held));
  delete p.ahead;
}

/** Notes that every row of these leaves was adopted at V, as `stateOfLeaf` sees it, while other leaves are still to
 *  come. The last leaves end with `adoptVector`. The caller then folds each row's stubs by the new `stateOfLeaf`. */
export function adoptLeaves(p: PartitionState, leaves: readonly number[], vector: VersionVector): void {
  const done = leaves.map((leaf): [number, VersionVector] => [leaf, vector]);
  p.ahead = new Map([...(p.ahead ?? []), ...done]);
}

/** May a leaf that was damaged at the local vector `damagedAt` heal by adopting each row of an intact leaf at V? V must
 *  reach `damagedAt` and the local floor, and the local vector must reach V, because a damaged row has lost its stubs
 *  and removals. */
export function mayHeal(p: PartitionState, damagedAt: VersionVector, vector: VersionVector): boolean {
  return vector.reaches(damagedAt) && vector.reaches(p.floor) && p.vector.reaches(vector);
}

/** Does adopting a snapshot at V heal a leaf that was damaged at `damagedAt`? Must be called before the vector
 *  rises. */
export function snapshotHeals(p: PartitionState, damagedAt: VersionVector, vector: VersionVector): boolean {
  return vector.reaches(damagedAt) && vector.reaches(p.floor);
}
