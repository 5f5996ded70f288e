// One partition on one disk: log, rows, sums and damage around the rules of crdt/partition.ts, each method one
// transaction (I7). What a store does in SQLite, in a few Maps. Keys are `k0`, `k1`, …; a leaf is a key's parity.

import type { Dot, Entry, OpenRow, PartitionState, Row, TravellingRow } from "../../crdt/index.ts";
import {
  addDigest,
  admitEntry,
  adoptLeaves,
  adoptRow,
  adoptVector,
  applyEntry,
  copyPartition,
  digestDelta,
  dotKey,
  EMPTY_ROW,
  emptyPartition,
  foldStubs,
  holdEarly,
  includes,
  isEmptyRow,
  lastSeq,
  mayCut,
  mayHeal,
  openRow,
  readSum,
  repairRow,
  rowDigest,
  rowInventory,
  SEQ_LIMIT,
  snapshotHeals,
  stateOfLeaf,
  takeReady,
  unsentRow,
  VersionVector,
  wantsSnapshot,
} from "../../crdt/index.ts";
import { mayDrop } from "../../crdt/model-rules.test-kit.ts";
import { fnv1a } from "../../src/kernel/hashing.ts";
import type { ActorId } from "../../src/kernel/ids.ts";

export const LEAVES: readonly number[] = [0, 1];
export const leafOfKey = (key: string): number => Number(key.slice(1)) % LEAVES.length;

/** What the asker says of its sound leaves: their inventories, and up to where they know. */
export interface Known {
  /** Its process then. */
  readonly by: ActorId;
  readonly leaves: ReadonlyMap<number, { readonly inventory: string; readonly vector: VersionVector }>;
}

export interface Copy {
  readonly vector: VersionVector;
  readonly floor: VersionVector;
  /** Of the leaves that the asker didn't have alike. */
  readonly rows: ReadonlyMap<string, Row>;
  /** The others, with up to where the asker knew them. */
  readonly unsent: ReadonlyMap<number, VersionVector>;
  readonly for?: ActorId;
}

/** Four lanes of FNV: as good as SHA-256 where nobody attacks, and much cheaper. */
export function quickHash(bytes: Uint8Array): Uint8Array {
  const out = new Uint8Array(32);
  const view = new DataView(out.buffer);
  for (let lane = 0; lane < 4; lane++) {
    let hash = fnv1a(bytes, Math.imul(lane + 1, 0x9e3779b1));
    hash = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d);
    view.setUint32(4 * lane, hash ^ (hash >>> 12));
  }
  return out;
}

const SALT = new Uint8Array(0);
const keyHash = (key: string): Uint8Array => Uint8Array.of(Number(key.slice(1)));
type DigestOf = typeof rowDigest;

function sumOf(rows: Iterable<readonly [string, Row]>, leaf: number, of: DigestOf): string {
  const sum = new Uint32Array(4);
  for (const [key, row] of rows) if (leafOfKey(key) === leaf) addDigest(sum, 0, of(quickHash, SALT, keyHash(key), row));
  return readSum(sum, 0).join();
}

export class PartitionHost {
  state: PartitionState = emptyPartition();
  log: Entry[] = [];
  rows: Map<string, Row> = new Map();
  /** leaf → sum of what peers see; kept by difference. */
  digests: Uint32Array = new Uint32Array(4 * LEAVES.length);
  /** leaf → sum of all it holds, stubs too: for its own check. */
  inventories: Uint32Array = new Uint32Array(4 * LEAVES.length);
  /** leaf → my vector when the damage was last found. */
  damaged: Map<number, VersionVector> = new Map();
  /** owner → the vector that it last acknowledged. */
  acks: Map<number, VersionVector> = new Map();
  /** A copy on disk, and its leaves that are still to be adopted. */
  adopting: { readonly copy: Copy; readonly left: readonly number[] } | null = null;
  /** The verdicts on the actors that were closed here. */
  closed: Map<ActorId, Verdict> = new Map();
  /** Changes with everything: views of it know when they are old. */
  version = 0;

  /** What is on disk: without what waits in memory. */
  clone(): PartitionHost {
    const copy = new PartitionHost();
    copy.state = { ...copyPartition(this.state), early: [] };
    copy.log = [...this.log];
    copy.rows = new Map(this.rows);
    copy.digests = this.digests.slice();
    copy.inventories = this.inventories.slice();
    copy.damaged = new Map([...this.damaged].map(([leaf, at]) => [leaf, at.copy()]));
    copy.acks = new Map(this.acks);
    copy.adopting = this.adopting;
    copy.closed = new Map(this.closed);
    return copy;
  }

  /** The partition as the rows of a leaf see it. */
  at(leaf: number): PartitionState {
    return stateOfLeaf(this.state, leaf);
  }

  row(key: string): Row {
    return this.rows.get(key) ?? EMPTY_ROW;
  }

  digest(leaf: number): string {
    return readSum(this.digests, 4 * leaf).join();
  }

  inventory(leaf: number): string {
    return readSum(this.inventories, 4 * leaf).join();
  }

  /** The one door to a row: keeps the leaf's sums by difference, folds stubs, drops an empty row. */
  #change(key: string, change: (row: OpenRow) => void): void {
    this.version += 1;
    const before = this.row(key);
    const row = openRow(before);
    change(row);
    foldStubs(this.at(leafOfKey(key)), row);
    const at = 4 * leafOfKey(key);
    for (const [sums, of] of [
      [this.digests, rowDigest],
      [this.inventories, rowInventory],
    ] as const) {
      const [was, is] = [of(quickHash, SALT, keyHash(key), before), of(quickHash, SALT, keyHash(key), row)];
      addDigest(sums, at, digestDelta(was, is));
    }
    if (isEmptyRow(row)) this.rows.delete(key);
    else this.rows.set(key, row);
  }

  #foldAll(): void {
    for (const [key, row] of this.rows) if (row.stubs.size > 0) this.#change(key, () => {});
  }

  // ---- the log

  receive(entry: Entry): void {
    this.version += 1;
    const admitted = admitEntry(this.state, entry);
    if (admitted === "next") this.#apply(entry);
    if (admitted === "early") holdEarly(this.state, entry);
    this.drain();
  }

  #apply(entry: Entry): void {
    this.#change(entry.key, (row) => applyEntry(this.state, row, entry, leafOfKey(entry.key)));
    this.log.push(entry);
  }

  /** Applies what no longer waits. A closed actor's vector may have risen to its end: that folds stubs of any row. */
  drain(): void {
    const take = (): Entry | null => this.#takeOfClosed() ?? takeReady(this.state);
    for (let next = take(); next; next = take()) this.#apply(next);
    if (this.closed.size > 0) this.#foldAll();
  }

  /** What a peer at `vector` lacks, in order, as far as my log reaches. */
  entriesAbove(vector: VersionVector): Entry[] {
    const { floor } = this.state;
    return this.log.filter((e) => !includes(vector, e) && vector.seq(e.actor) >= floor.seq(e.actor));
  }

  #acksOf(ids: readonly number[]): VersionVector[] {
    return ids.map((id) => this.acks.get(id) ?? new VersionVector());
  }

  mayCut(entry: Entry, self: number, owners: readonly number[]): boolean {
    return mayCut(this.state, entry, this.#acksOf(owners.filter((id) => id !== self)));
  }

  mayDrop(owners: readonly number[]): boolean {
    return mayDrop(this.state, this.#acksOf(owners));
  }

  /** From its old end: at most `count` entries; what is held back holds back its actor's later ones. Beside sound rows
   *  only: whoever is behind the floor will need them. */
  cutLog(self: number, owners: readonly number[], count: number): void {
    if (!this.isSound()) return;
    this.version += 1;
    const held = new Set<ActorId>();
    let left = count;
    this.log = this.log.filter((entry) => {
      if (left === 0 || held.has(entry.actor) || !this.mayCut(entry, self, owners)) return held.add(entry.actor);
      left -= 1;
      const { floor } = this.state;
      if (!includes(floor, entry)) floor.rise(entry.actor, lastSeq(entry));
      return false;
    });
  }

  /** As a backup without its log is restored: rows at a vector that the log no longer reaches back from. */
  forgetLog(): void {
    this.version += 1;
    this.log = [];
    this.state = { ...this.state, floor: this.state.vector.copy(), awaited: new Map() };
  }

  // ---- rows that travel

  #removedAbove(vector: VersionVector): (dot: Dot) => boolean {
    const gone = new Set(this.log.filter((e) => !includes(vector, e)).flatMap((e) => e.removes.map(dotKey)));
    return (dot) => gone.has(dotKey(dot));
  }

  repair(key: string, theirs: TravellingRow): void {
    if (this.damaged.has(leafOfKey(key))) return; // healed as a whole only
    this.#change(key, (row) => repairRow(this.at(leafOfKey(key)), row, theirs, this.#removedAbove(theirs.vector)));
  }

  known(by: ActorId): Known {
    const sound = LEAVES.filter((leaf) => !this.damaged.has(leaf));
    const knownOf = (leaf: number) => ({ inventory: this.inventory(leaf), vector: this.at(leaf).vector.copy() });
    return { by, leaves: new Map(sound.map((leaf) => [leaf, knownOf(leaf)])) };
  }

  /** Null where there is damage, and while another's copy is adopted here: there is no one vector. */
  copy(known?: Known): Copy | null {
    if (!this.isSound() || this.adopting) return null;
    const unsent = new Map<number, VersionVector>();
    for (const [leaf, { inventory, vector }] of known?.leaves ?? [])
      if (inventory === this.inventory(leaf)) unsent.set(leaf, vector);
    const rows = new Map([...this.rows].filter(([key]) => !unsent.has(leafOfKey(key))));
    const { vector, floor } = this.state;
    return { vector: vector.copy(), floor: floor.copy(), rows, unsent, ...(known && { for: known.by }) };
  }

  /** Begins with what was not sent: what comes from now on must not be taken for what had come before. */
  adopt(copy: Copy): void {
    const isStale = [...copy.unsent.keys()].some((leaf) => this.damaged.has(leaf));
    if (this.adopting || isStale || !wantsSnapshot(this.state, copy.floor)) return;
    this.adopting = { copy, left: LEAVES };
    this.adoptSome([...copy.unsent.keys()]);
  }

  /** As the executable model does. */
  adoptWhole(copy: Copy): void {
    this.adopt(copy);
    this.adoptSome(LEAVES);
  }

  /** In one transaction. The last of them raises the vector. */
  adoptSome(leaves: readonly number[]): void {
    if (!this.adopting) return;
    this.version += 1;
    const { copy, left } = this.adopting;
    const { vector } = copy;
    const heals = leaves.filter((leaf) => {
      const at = this.damaged.get(leaf);
      return at && snapshotHeals(this.at(leaf), at, vector);
    });
    const removedAbove = this.#removedAbove(vector);
    const keys = [...new Set([...this.rows.keys(), ...copy.rows.keys()])].filter((k) => leaves.includes(leafOfKey(k)));
    for (const key of keys) {
      const askedAt = copy.unsent.get(leafOfKey(key));
      const row = askedAt ? unsentRow(this.row(key), askedAt) : (copy.rows.get(key) ?? EMPTY_ROW);
      this.#change(key, (mine) => adoptRow(this.at(leafOfKey(key)), mine, { row, vector }, removedAbove));
    }
    const after = left.filter((leaf) => !leaves.includes(leaf));
    if (after.length > 0) adoptLeaves(this.state, leaves, vector);
    else adoptVector(this.state, vector);
    for (const key of keys) this.#change(key, () => {});
    for (const leaf of heals) this.#healed(leaf);
    this.adopting = after.length > 0 ? { copy, left: after } : null;
    this.drain();
  }

  #adoptRows(leaf: number, rows: ReadonlyMap<string, Row>, vector: VersionVector): void {
    const removedAbove = this.#removedAbove(vector);
    for (const key of new Set([...this.rows.keys(), ...rows.keys()]))
      if (leafOfKey(key) === leaf)
        this.#change(key, (row) =>
          adoptRow(this.at(leaf), row, { row: rows.get(key) ?? EMPTY_ROW, vector }, removedAbove),
        );
  }

  // ---- damage

  isSound(): boolean {
    return LEAVES.every((leaf) => this.soundLeaf(leaf));
  }

  soundLeaf(leaf: number): boolean {
    return !this.damaged.has(leaf) && sumOf(this.rows, leaf, rowInventory) === this.inventory(leaf);
  }

  /** A row vanishes without a trace: the sums don't know. */
  loseRow(key: string): void {
    this.version += 1;
    this.rows.delete(key);
  }

  quarantine(leaf: number): void {
    this.version += 1;
    this.damaged.set(leaf, this.at(leaf).vector.copy()); // anew if it is damaged anew
  }

  scrub(): void {
    for (const leaf of LEAVES) if (!this.damaged.has(leaf) && !this.soundLeaf(leaf)) this.quarantine(leaf);
  }

  /** A catch-up of one leaf: what `vector` covers and the sound leaf lacks goes. */
  healLeaf(leaf: number, rows: ReadonlyMap<string, Row>, vector: VersionVector): void {
    const at = this.damaged.get(leaf);
    if (!at || !mayHeal(this.at(leaf), at, vector)) return;
    this.#adoptRows(leaf, rows, vector);
    this.#healed(leaf);
  }

  #healed(leaf: number): void {
    this.version += 1;
    this.damaged.delete(leaf);
    for (const [sums, of] of [
      [this.digests, rowDigest],
      [this.inventories, rowInventory],
    ] as const) {
      sums.fill(0, 4 * leaf, 4 * leaf + 4);
      for (const [key, row] of this.rows)
        if (leafOfKey(key) === leaf) addDigest(sums, 4 * leaf, of(quickHash, SALT, keyHash(key), row));
    }
  }

  // ---- closing an actor
  //
  // Nodes don't close actors. The schedules and the executable model do, after a fault has destroyed entries: all
  // members pool what they hold of the actor, and skip the gaps that none can fill. So every stub goes in the end, and
  // the oracle can treat a stub that stays as a bug.

  holdings(actor: ActorId): Holdings {
    const have = this.state.vector.seq(actor);
    const waiting = [...this.state.early, ...(this.closed.get(actor)?.later ?? [])];
    return { have, waiting: waiting.filter((entry) => entry.actor === actor && lastSeq(entry) > have) };
  }

  close(actor: ActorId, verdict: Verdict): void {
    this.version += 1;
    this.closed.set(actor, verdict);
    this.drain();
  }

  /** The next entry that a verdict lets through. After an actor's last one, the vector covers all its seqs. */
  #takeOfClosed(): Entry | null {
    const { vector } = this.state;
    for (const [actor, { upTo, later }] of this.closed) {
      const have = vector.seq(actor);
      if (have < upTo || have === SEQ_LIMIT) continue;
      const next = later.find((entry) => !includes(vector, entry));
      if (next) return next;
      vector.rise(actor, SEQ_LIMIT);
    }
    return null;
  }
}

export interface Holdings {
  readonly have: number;
  readonly waiting: readonly Entry[];
}

export interface Verdict {
  readonly upTo: number;
  readonly later: readonly Entry[];
}

/** The verdict on an actor from what all members hold, the same for every member: held entries are applied in order, and the gaps are skipped. */
export function poolVerdict(all: readonly Holdings[]): Verdict {
  const upTo = Math.max(0, ...all.map(({ have }) => have));
  const later: Entry[] = [];
  for (const entry of all.flatMap(({ waiting }) => waiting)) {
    const overlaps = later.some((held) => held.first <= lastSeq(entry) && entry.first <= lastSeq(held));
    if (lastSeq(entry) > upTo && !overlaps) later.push(entry);
  }
  return { upTo, later: later.sort((a, b) => a.first - b.first) };
}
