import type { Cell, DotKey, Entry, Row, VersionVector } from "../../../crdt/index.ts";
import { ActorIndex, editsDocument, lastSeq, unpackActors, unpackVectors } from "../../../crdt/index.ts";
import type { ActorId } from "../../../src/kernel/ids.ts";
import type { StoreImage } from "../../../src/storage/memory/store.ts";
import type { RowKey } from "../../../src/storage/store.ts";
import type { KeyId } from "./history.ts";
import { StoredRows } from "./stored-rows.ts";

/** A write that was durable somewhere. */
export interface Written {
  readonly name: string;
  /** Among the writes of its key. */
  readonly index: number;
  readonly partition: number;
  /** Of its key within the partition. */
  readonly leaf: number;
  readonly key: RowKey;
  readonly entry: Entry;
  readonly body: Uint8Array;
  /** What it adds and removes. */
  readonly cells: ReadonlyMap<DotKey, Cell>;
  readonly removes: ReadonlySet<DotKey>;
  /** The node that made it, and when it was seen durable there. */
  readonly node: string;
  readonly atMs: number;
  /** Writes of the same key that its node had applied before it. */
  readonly here: ReadonlySet<Written>;
  /** The same, and this one, by their indexes. */
  readonly afterBits: bigint;
  /** Nodes that ever had it durable, and since when. */
  readonly everAt: Map<string, number>;
  /** A node other than its author has applied it as a log entry, and not as a part of a snapshot. */
  isInPeerLog: boolean;
  /** No disk has it since a disk went back: it, and what it removed, may be gone or not. */
  lost: boolean;
  /** The nodes that lost their copy of it, each with the time of the first loss. */
  readonly lostAt: Map<string, number>;
}

/** A key's row on a disk, from some moment on. */
export interface RowState {
  readonly fromMs: number;
  readonly live: ReadonlyMap<DotKey, Cell>;
  /** The writes of this key that were applied by then. */
  readonly applied: ReadonlySet<Written>;
}

/** partition → actor → seq */
export type Vectors = Map<number, Map<string, number>>;

/** A disk as the naive truth sees it. */
export interface DiskState {
  vectors: Vectors;
  floors: Vectors;
  /** By partition, while a copy is adopted there: leaves that are done, and what they cover. */
  readonly ahead: Map<number, ReadonlyMap<number, VersionVector>>;
  /** The settings that hold the checkpoints of snapshots. */
  readonly checkpoints: Map<string, string>;
  readonly applied: Set<Written>;
  /** The same per key, a bit per write by its index: names a set of writes without listing it. */
  readonly appliedBits: Map<KeyId, bigint>;
  /** Writes that it never had. */
  readonly missing: Set<Written>;
  readonly rows: Map<KeyId, Row>;
  readonly stored: StoredRows;
  /** Keys in damaged leaves, known to the node or not: until they are healed, only what it answers is judged. */
  readonly damaged: Set<KeyId>;
  /** Leaves that it calls damaged ("partition leaf"): it may do so again. */
  readonly marked: Set<string>;
  /** Partitions whose saved sums it lost: their leaves may be called damaged until they are saved again. */
  readonly doubted: Set<number>;
  /** Log position → what stands there. */
  readonly log: Set<Written>;
  lastPos: number;
  journalSeqs: Set<number>;
  /** peer and partition → the vector that it was last said to have. */
  readonly acks: Map<string, Uint8Array>;
  isCommitting: boolean;
  /** How often it was put back or emptied, and when last and first. */
  setbacks: number;
  setbackMs: number;
  firstSetbackMs: number;
  /** Writes that it had before a setback, and doesn't have now. */
  readonly takenAway: Set<Written>;
  /** When such a write came back: from a peer, or with another copy of the disk. */
  readonly regainedMs: Map<Written, number>;
  readonly states: Map<KeyId, RowState[]>;
}

export function newDisk(): DiskState {
  return {
    vectors: new Map(),
    floors: new Map(),
    ahead: new Map(),
    checkpoints: new Map(),
    applied: new Set(),
    appliedBits: new Map(),
    missing: new Set(),
    rows: new Map(),
    stored: new StoredRows(),
    damaged: new Set(),
    marked: new Set(),
    doubted: new Set(),
    log: new Set(),
    lastPos: 0,
    journalSeqs: new Set(),
    acks: new Map(),
    isCommitting: false,
    setbacks: 0,
    setbackMs: Number.NEGATIVE_INFINITY,
    firstSetbackMs: Number.POSITIVE_INFINITY,
    takenAway: new Set(),
    regainedMs: new Map(),
    states: new Map(),
  };
}

export function seqOf(vectors: Vectors, partition: number, actor: string): number {
  return vectors.get(partition)?.get(actor) ?? 0;
}

/** Of an actor: up to where the rows of this write's leaf know it. */
export function seqAt(
  { vectors, ahead }: Pick<DiskState, "vectors" | "ahead">,
  { partition, leaf }: Pick<Written, "partition" | "leaf">,
  actor: ActorId,
): number {
  return Math.max(seqOf(vectors, partition, actor), ahead.get(partition)?.get(leaf)?.seq(actor) ?? 0);
}

export function setSeq(vectors: Vectors, partition: number, actor: string, seq: number): void {
  const seqs = vectors.get(partition);
  if (seqs) seqs.set(actor, seq);
  else vectors.set(partition, new Map([[actor, seq]]));
}

export function vectorsOf({ packed, vectors, floors }: StoreImage, which: "vector" | "floor"): Vectors {
  const all: Vectors = new Map();
  const actors = packed?.actors ? unpackActors(packed.actors) : new ActorIndex();
  for (const { partition, body } of packed?.partitions ?? [])
    all.set(partition, new Map(unpackVectors(actors, body)[which === "vector" ? 0 : 1]?.entries()));
  for (const { partition, actor, seq } of (which === "vector" ? vectors : floors).values())
    setSeq(all, partition, actor, seq);
  return all;
}

export function isCovered(vectors: Vectors, { partition, entry }: Written): boolean {
  return seqOf(vectors, partition, entry.actor) >= lastSeq(entry);
}

/** Does it edit a document, and extend what this disk has not applied? */
export function lacksBase(disk: Pick<DiskState, "vectors" | "ahead">, write: Written): boolean {
  const { entry } = write;
  return editsDocument(entry) && entry.removes.some((dot) => seqAt(disk, write, dot.actor) < dot.seq);
}
