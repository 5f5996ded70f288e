import type { Cell, DotKey, Entry, Layout, VersionVector } from "../../../crdt/index.ts";
import { ActorIndex, addedCells, decodeEntry, dotKey, EMPTY_ROW, lastSeq, leafOf } from "../../../crdt/index.ts";
import { equalBytes } from "../../../src/kernel/bytes.ts";
import { nodeOfActor } from "../../../src/kernel/ids.ts";
import { LAYOUT } from "../../../src/replica/replica.ts";
import { readSnapshotCheckpoint } from "../../../src/replica/rows/snapshot-checkpoint.ts";
import { EMPTY_IMAGE } from "../../../src/storage/memory/image.ts";
import type { StoreImage } from "../../../src/storage/memory/store.ts";
import type { Commit, LogRecord, VectorEntry } from "../../../src/storage/store.ts";
import type { DiskObserver, DurableCommit } from "../observed.ts";
import { checkAcks } from "./acks.ts";
import { AppliedSets, bitOf } from "./applied.ts";
import { checkCut } from "./cuts.ts";
import type { DiskState, RowState, Written } from "./disk-state.ts";
import { isCovered, lacksBase, seqAt, seqOf, setSeq, vectorsOf } from "./disk-state.ts";
import { Disks } from "./disks.ts";
import type { KeyId, Violations } from "./history.ts";
import { ANY_HOLDER, keyId, recordId } from "./history.ts";
import { journalGap } from "./journal.ts";
import { without } from "./naive.ts";
import { countOrphans } from "./orphans.ts";
import { checkRow, DecodedRows } from "./rows.ts";
import { UnreportedCommits } from "./unreported.ts";

/** All that ever became durable on any disk of one replica: every entry once, with what its node knew when it was made; and per disk
 *  which entries it has applied. Follows the invariants I1, I2, I5–I8 commit by commit: after each, rows must be exactly
 *  what the entries applied there make of them. */
export class Ledger implements DiskObserver {
  readonly written = new Map<string, Written>();
  readonly byTag = new Map<string, Written[]>();
  readonly byKey = new Map<KeyId, Written[]>();
  readonly #violations: Violations;
  readonly #nowMs: () => number;
  readonly #layout: Layout;
  readonly #rows = new DecodedRows();
  readonly #sets = new AppliedSets((id) => this.byKey.get(id) ?? []);
  readonly disks: Disks = new Disks(this.written);
  /** What a disk was put back to, until it is opened. */
  readonly #restored = new Set<string>();
  readonly #unreported = new UnreportedCommits(this.written);
  onCommitting: (node: string) => void = () => {};
  /** Says under which name `byTag` files a new entry. */
  tagOf: (entry: Entry) => string = ({ stamp }) => stamp.reason ?? "";

  constructor(violations: Violations, nowMs: () => number, layout: Layout = LAYOUT) {
    this.#violations = violations;
    this.#layout = layout;
    this.#nowMs = nowMs;
  }

  disk(node: string): DiskState {
    return this.disks.of(node);
  }

  hasDisk(node: string): boolean {
    return this.disks.has(node);
  }

  isEverywhere(write: Written, atMs: number): boolean {
    return this.disks.isEverywhere(write, atMs);
  }

  // ---- what disks tell

  committing(node: string, durable?: DurableCommit): void {
    this.#unreported.set(node, durable);
    this.disk(node).isCommitting = true;
    this.onCommitting(node);
  }

  committed(node: string, commit: Commit): void {
    this.disk(node).isCommitting = false;
    for (const [author, one] of this.#unreported.upTo(node, commit)) this.#apply(author, one);
  }

  #apply(node: string, commit: Commit): void {
    const disk = this.disk(node);
    const changed = new Set<KeyId>();
    const writes: Written[] = [];
    const risen = new Map<string, VectorEntry>();
    for (const record of commit.log) {
      const write = this.#applyRecord(node, disk, record);
      const id = keyId(write.key);
      writes.push(write);
      // A write of the same transaction may have seen what no reader ever will.
      if (commit.log.length > 1) this.#noteState(disk, id, null);
      changed.add(id);
      risen.set(`${record.partition} ${record.actor}`, { ...record, seq: record.last });
    }
    const copied = this.#raise(node, disk, commit, risen);
    for (const partition of this.#noteCopies(disk, commit.settings)) copied.add(partition);
    for (const { partition, actor, seq } of commit.floors) setSeq(disk.floors, partition, actor, seq);
    for (const [id, row] of disk.stored.write(commit.rows, this.#rows)) {
      changed.add(id);
      const after = row ?? EMPTY_ROW;
      const gap = journalGap(disk, id, after, { ...commit, writes });
      if (gap.length > 0)
        this.#violations.add("journal is complete", `${id} at ${node}: ${gap} lost a conflict unrecorded`);
      if (row === null) disk.rows.delete(id);
      else disk.rows.set(id, after);
    }
    for (const id of this.#noteDamage(node, disk, commit.damaged)) changed.add(id);
    for (const { partition } of commit.sums) disk.doubted.delete(partition);
    if (copied.size > 0)
      for (const [id, [write]] of this.byKey) if (write && copied.has(write.partition)) changed.add(id);
    for (const id of changed) this.#checkRow(node, disk, id);
    checkCut(node, disk, commit, { hasOthers: this.disks.hasOthers(node), violations: this.#violations });
    checkAcks(node, commit, this, this.#violations);
    for (const { seq } of commit.journal) disk.journalSeqs.add(seq);
  }

  /** A process starts with an image: the last one, perhaps with a commit that nobody was told of; or an old one that
   *  `restored` announced. */
  opened(node: string, image: StoreImage): void {
    this.disks.arrive(node);
    this.#synchronize(node, image, this.#restored.delete(node));
  }

  /** A disk is about to be put back. What it alone had is lost from now on, and excused; nothing else is. */
  restored(node: string, before: StoreImage, after: StoreImage): void {
    // It may have been put back before, and never been opened since.
    this.#synchronize(node, before, this.#restored.has(node));
    this.disks.arrive(node);
    const disk = this.disk(node);
    disk.setbacks += 1;
    disk.setbackMs = this.#nowMs();
    disk.firstSetbackMs = Math.min(disk.firstSetbackMs, disk.setbackMs);
    const had = [...this.written.values()].filter((write) => isCovered(disk.vectors, write));
    this.disks.losing(() => {
      disk.vectors = vectorsOf(after, "vector");
    });
    for (const write of had) if (!isCovered(disk.vectors, write)) disk.takenAway.add(write);
    for (const write of disk.takenAway)
      if (isCovered(disk.vectors, write) && disk.takenAway.delete(write)) disk.regainedMs.set(write, disk.setbackMs);
    for (const write of [...disk.applied].filter((one) => !isCovered(disk.vectors, one))) {
      this.#noteUndone(disk, write);
      this.#noteLostCopy(node, write);
    }
    this.#restored.add(node);
  }

  /** A member has gone for good. What it alone had is lost. */
  left(node: string): void {
    this.disks.losing(() => this.disks.leave(node));
    for (const write of this.disk(node).applied) this.#noteLostCopy(node, write);
  }

  #noteLostCopy(node: string, { lostAt }: Written): void {
    if (!lostAt.has(node)) lostAt.set(node, this.#nowMs());
  }

  /** The folder of a shard is about to be removed. */
  emptied(node: string, before: StoreImage): void {
    this.restored(node, before, EMPTY_IMAGE);
    this.left(node);
  }

  #synchronize(node: string, from: StoreImage, isOld: boolean): void {
    const disk = this.disk(node);
    disk.isCommitting = false;
    this.#unreported.set(node, undefined);
    const vectors = vectorsOf(from, "vector");
    for (const record of from.log) if (record.pos > disk.lastPos && !isOld) this.#applyRecord(node, disk, record);
    if (!isOld)
      for (const [partition, seqs] of disk.vectors)
        for (const [actor, seq] of seqs)
          if (seqOf(vectors, partition, actor) < seq)
            this.#violations.add("durable", `${node} forgot entries of ${actor} in partition ${partition}: ${seq}`);
    disk.vectors = vectors;
    disk.floors = vectorsOf(from, "floor");
    disk.applied.clear();
    disk.appliedBits.clear();
    for (const write of this.written.values()) if (isCovered(vectors, write)) this.#noteApplied(node, disk, write);
    disk.ahead.clear();
    disk.checkpoints.clear();
    this.#noteCopies(
      disk,
      [...from.settings].map(([name, value]) => ({ name, value })),
    );
    disk.lastPos = from.lastPos;
    disk.log.clear();
    for (const record of from.log) disk.log.add(this.#note(node, disk, record));
    disk.journalSeqs = new Set(from.journal.map(({ seq }) => seq));
    disk.rows.clear();
    disk.damaged.clear();
    disk.doubted.clear();
    disk.marked.clear();
    for (const partition of from.lostSums) disk.doubted.add(partition);
    for (const row of from.rows.values()) if (!row.isSound) disk.damaged.add(recordId(row));
    disk.stored.clear();
    for (const [id, row] of disk.stored.write(from.rows.values(), this.#rows)) disk.rows.set(id, row ?? EMPTY_ROW);
    for (const { partition, leaf } of from.damaged.values()) {
      disk.marked.add(`${partition} ${leaf}`);
      for (const id of this.#keysIn(partition, leaf)) disk.damaged.add(id);
    }
    for (const id of this.byKey.keys()) this.#checkRow(node, disk, id);
  }

  // ---- entries

  #applyRecord(node: string, disk: DiskState, record: LogRecord): Written {
    const { partition, actor, first, last, pos } = record;
    const write = this.#note(node, disk, record);
    const have = seqOf(disk.vectors, partition, actor);
    if (first !== have + 1)
      this.#violations.add("contiguous", `${node} applied ${write.name}, though its vector said ${have}`);
    if (lacksBase(disk, write))
      this.#violations.add("edits have their base", `${node} applied ${write.name} before what it extends`);
    setSeq(disk.vectors, partition, actor, last);
    this.#noteArrived(node, disk, write);
    disk.log.add(write);
    if (node !== write.node) write.isInPeerLog = true;
    disk.lastPos = pos;
    return write;
  }

  #noteHeld(disk: DiskState, write: Written, id = keyId(write.key)): void {
    disk.applied.add(write);
    disk.appliedBits.set(id, (disk.appliedBits.get(id) ?? 0n) | bitOf(write));
  }

  #noteApplied(node: string, disk: DiskState, write: Written): void {
    this.#noteHeld(disk, write);
    disk.missing.delete(write);
    if (!write.everAt.has(node)) write.everAt.set(node, this.#nowMs());
  }

  #noteArrived(node: string, disk: DiskState, write: Written): void {
    if (disk.takenAway.delete(write)) disk.regainedMs.set(write, this.#nowMs());
    this.#noteApplied(node, disk, write);
  }

  #noteUndone(disk: DiskState, write: Written, id = keyId(write.key)): void {
    disk.applied.delete(write);
    disk.appliedBits.set(id, (disk.appliedBits.get(id) ?? 0n) & ~bitOf(write));
  }

  /** The entry of a log record: the known one, or a new one. */
  #note(node: string, disk: DiskState, record: LogRecord): Written {
    const name = `${record.partition}/${record.actor}:${record.first}`;
    const known = this.written.get(name);
    if (known) {
      if (!equalBytes(known.body, record.body))
        this.#violations.add("one dot, one value", `${name} at ${node} is another entry than before`);
      return known;
    }
    const entry = decodeEntry(record.body);
    const author = nodeOfActor(record.actor);
    if (author !== node)
      this.#violations.add("durable before visible", `${node} has ${name}, which was never durable at ${author}`);
    if (lastSeq(entry) !== record.last || entry.first !== record.first)
      this.#violations.add("one dot, one value", `the log of ${node} files ${name} under other dots`);
    const { bucket, key } = entry;
    const id = keyId(entry);
    const siblings = this.byKey.get(id) ?? [];
    const write: Written = {
      name,
      index: siblings.length,
      partition: record.partition,
      leaf: leafOf(record.slot, this.#layout),
      key: { bucket, key },
      entry,
      body: record.body,
      cells: new Map(addedCells(entry).map((cell) => [dotKey(cell.dot), cell])),
      removes: new Set(entry.removes.map(dotKey)),
      node: author,
      atMs: this.#nowMs(),
      here: this.#appliedAt(disk, id),
      afterBits: (disk.appliedBits.get(id) ?? 0n) | bitOf({ index: siblings.length }),
      everAt: new Map(),
      isInPeerLog: false,
      lost: false,
      lostAt: new Map(),
    };
    this.written.set(name, write);
    siblings.push(write);
    this.byKey.set(id, siblings);
    this.disks.lack(write);
    const tag = this.tagOf(entry);
    this.byTag.set(tag, [...(this.byTag.get(tag) ?? []), write]);
    return write;
  }

  // ---- vectors

  /** Returns the partitions that a copy was adopted in: vectors may rise past the log only with their floors. */
  #raise(node: string, disk: DiskState, commit: Commit, risen: ReadonlyMap<string, VectorEntry>): Set<number> {
    const copied = new Set<number>();
    const told = (): Set<string> => new Set(commit.vectors.map(({ partition, actor }) => `${partition} ${actor}`));
    for (const name of risen.size === 0 ? [] : without(risen.keys(), told()))
      this.#violations.add("one transaction", `${node} logged an entry of ${name} and did not raise its vector`);
    const floors = new Map(commit.floors.map(({ partition, actor, seq }) => [`${partition} ${actor}`, seq]));
    for (const { partition, actor, seq } of commit.vectors) {
      const have = seqOf(disk.vectors, partition, actor);
      if (seq < have)
        this.#violations.add("monotone", `${node} lowered partition ${partition} of ${actor} from ${have} to ${seq}`);
      if (seq <= have) continue;
      if (floors.get(`${partition} ${actor}`) !== seq)
        this.#violations.add(
          "contiguous",
          `${node} raised partition ${partition} of ${actor} from ${have} to ${seq} without the entries`,
        );
      setSeq(disk.vectors, partition, actor, seq);
      copied.add(partition);
    }
    if (copied.size === 0) return copied;
    for (const write of this.written.values())
      if (copied.has(write.partition) && isCovered(disk.vectors, write)) this.#noteArrived(node, disk, write);
    return copied;
  }

  /** While a copy is adopted leaf by leaf, those that are done hold what it covers. Returns the partitions. */
  #noteCopies(disk: DiskState, settings: Commit["settings"]): number[] {
    const marks = disk.checkpoints;
    for (const { name, value } of settings) if (name.startsWith("copy/")) marks.set(name, value);
    const told = settings.flatMap(({ name }) => (/^copy\/\d+$/.test(name) ? [Number(name.slice(5))] : []));
    for (const partition of told)
      disk.ahead.set(partition, readSnapshotCheckpoint(marks, partition, new ActorIndex()).ahead ?? new Map());
    for (const write of this.written.values())
      if (told.includes(write.partition) && seqAt(disk, write, write.entry.actor) >= lastSeq(write.entry))
        this.#noteHeld(disk, write);
    return told;
  }

  // ---- rows

  /** A leaf may be called damaged only where a row is, or where the sums that would say so are lost. Returns the keys that are healed: they must be exact again. */
  #noteDamage(node: string, disk: DiskState, damaged: Commit["damaged"]): KeyId[] {
    const healed: KeyId[] = [];
    for (const { partition, leaf, vector } of damaged) {
      const ids = this.#keysIn(partition, leaf);
      const name = `${partition} ${leaf}`;
      const known = disk.doubted.has(partition) || disk.marked.has(name) || ids.some((id) => disk.damaged.has(id));
      if (vector === null) disk.marked.delete(name);
      else disk.marked.add(name);
      if (vector === null) healed.push(...ids.filter((id) => disk.damaged.delete(id)));
      else for (const id of ids) disk.damaged.add(id);
      if (vector !== null && !known)
        this.#violations.add("damage is real", `${node} says that leaf ${leaf} of partition ${partition} is damaged`);
    }
    return healed;
  }

  /** The keys of a key's leaf, itself included: what damages one of them damages all. */
  keysBeside(id: KeyId): KeyId[] {
    const write = this.byKey.get(id)?.[0];
    return write ? this.#keysIn(write.partition, write.leaf) : [id];
  }

  #keysIn(partition: number, leaf: number): KeyId[] {
    return [...this.byKey]
      .filter(([, [write]]) => write?.partition === partition && write.leaf === leaf)
      .map(([id]) => id);
  }

  #checkRow(node: string, disk: DiskState, id: KeyId): void {
    if (disk.damaged.has(id)) {
      this.#noteState(disk, id, null);
      return;
    }
    const row = disk.rows.get(id) ?? EMPTY_ROW;
    const applied = this.#noteState(disk, id, row.cells);
    const expected = this.liveOf(applied);
    checkRow({ node, id, row, applied, all: this.byKey.get(id) ?? [], expected }, disk, this.#violations);
  }

  /** Remembers what is live now: as the row says, or as it must be. */
  #noteState(disk: DiskState, id: KeyId, held: RowState["live"] | null): ReadonlySet<Written> {
    const applied = this.#appliedAt(disk, id);
    const state = { fromMs: this.#nowMs(), live: held ?? this.liveOf(applied), applied };
    const states = disk.states.get(id);
    if (states) states.push(state);
    else disk.states.set(id, [state]);
    return applied;
  }

  /** The writes of a key that a disk has applied. */
  #appliedAt(disk: DiskState, id: KeyId): ReadonlySet<Written> {
    return this.#sets.of(id, disk.appliedBits.get(id) ?? 0n);
  }

  /** A write, and what its node had applied before it. */
  liveAfter({ key, afterBits }: Written): ReadonlyMap<DotKey, Cell> {
    return this.liveOf(this.#sets.of(keyId(key), afterBits));
  }

  liveOf(applied: ReadonlySet<Written>): ReadonlyMap<DotKey, Cell> {
    return this.#sets.liveOf(applied);
  }

  // ---- asked by checkers

  /** What was on a disk at some moment between two times. */
  statesOf(node: string, id: KeyId, fromMs: number, toMs: number): RowState[] {
    if (node === ANY_HOLDER) return this.disks.ever.flatMap((one) => this.statesOf(one, id, fromMs, toMs));
    const states = (this.disks.ever.includes(node) && this.disk(node).states.get(id)) || [];
    const before = states.findLast((state) => state.fromMs <= fromMs) ?? NOTHING;
    return [before, ...states.filter((state) => state.fromMs > fromMs && state.fromMs <= toMs)];
  }

  /** The writes of a key that a vector of its partition covers. */
  covered(id: KeyId, vector: VersionVector): Written[] {
    return (this.byKey.get(id) ?? []).filter(({ entry }) => vector.seq(entry.actor) >= lastSeq(entry));
  }

  orphans(): number {
    return countOrphans(this.written.values());
  }
}

const NOTHING: RowState = { fromMs: 0, live: new Map(), applied: new Set() };
