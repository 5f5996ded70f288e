import { ShortVectors, type VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../kernel/assert.ts";
import { fromBase64Url, toBase64Url } from "../../kernel/bytes.ts";
import type { Commit } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import { TARGET_POSITIONS_MAX } from "../sync/messages.ts";
import type { VectorExchange } from "../sync/vector-exchange.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { isStopped } from "../write/quarantine.ts";

// A snapshot covers one partition, but an atomic batch can write to several. So a node that has installed a snapshot
// may have half of a batch, and no log entry says so. It has the other half once each of its partitions has what the
// source had. So each snapshot comes with a *target*: the source's vectors of all partitions.
//
// For example, a batch wrote the seq 5 in partition 0 and the seq 8 in partition 1.
//
//                                   partition 0   partition 1   target
//   eu has the batch                5             8
//   us copies partition 0 from eu   5             7             (5, 8)
//   ap copies partition 0 from us   5             7             (5, 8), which us has passed on
//
// Both nodes wait for the seq 8, even if they restart, and even if they reach only each other.
//
// Invariant (I17): the target is committed with the first rows of a snapshot, and a node that has reached its target
// has each batch whole or not at all. peers/snapshot-barrier.ts refuses reads of several records until then.
//
// A target is a list of positions in the short form, so its size doesn't depend on the cluster's age. Positions that
// agree in the runs that they leave out are joined, so the list nearly always has one.

/** Stored names call a snapshot a "copy". */
const SETTING = "copy.target";
const UNKNOWN = "unknown";

/** Undefined if the source doesn't know its target. */
export type Target = readonly ShortVectors[] | undefined;

/** Throws InputError if the target is malformed. */
export function decodeTarget(encoded: readonly Uint8Array[] | undefined, partitions: number): Target {
  const target = encoded?.map((bytes) => ShortVectors.decode(bytes));
  if (target?.some(({ length }) => length !== partitions))
    throw new InputError("bad-copy", "a snapshot's target has one vector for each partition");
  return target;
}

/** The vectors of all partitions at one moment. */
interface Position {
  readonly short: ShortVectors;
  /** By partition. Null until this node has the runs that the short form leaves out. */
  readonly vectors: (VersionVector | null)[];
  /** The number of partitions, from the first, that have reached this position. */
  reached: number;
}

export interface SnapshotTargetOptions {
  readonly partitions: readonly Partition[];
  readonly vectors: Pick<VectorExchange, "encodeShort" | "expand">;
  readonly pipeline: Pick<Pipeline, "rememberLatest">;
  readonly settings: ReadonlyMap<string, string>;
}

/** The position that makes the snapshots whole that this replica has installed. */
export class SnapshotTarget {
  /** How many targets this run has added, and whether the commit of another one is in flight. */
  added = 0;
  isAdding = false;
  readonly #options: SnapshotTargetOptions;
  /** What is not reached yet. Null if the target is unknown: only `clear` ends that. */
  #positions: readonly Position[] | null = [];

  constructor(options: SnapshotTargetOptions) {
    this.#options = options;
    const stored = options.settings.get(SETTING) ?? "";
    // Up to 0.2.0, an interrupted installation was stored without a target.
    const isUnknown = stored === UNKNOWN || (stored === "" && options.partitions.some(({ state }) => state.ahead));
    const positions = stored === "" ? [] : stored.split(",");
    this.#add(isUnknown ? undefined : decodeTarget(positions.map(fromBase64Url), options.partitions.length));
  }

  /** The target for a snapshot of this replica as it is now; undefined if it is unknown. */
  forSnapshot(): Uint8Array[] | undefined {
    const { vectors, partitions } = this.#options;
    if (this.#positions === null) return undefined;
    const own = vectors.encodeShort(partitions.map(({ state }) => state.vector));
    return [own, ...this.#positions.map(({ short }) => short.encode())];
  }

  /** Adds the target of a snapshot, unless `commit` rejects.
   *  @param commit commits the snapshot's first rows, together with these settings */
  async addWith(target: Target, commit: (settings: Commit["settings"]) => Promise<void>): Promise<void> {
    const before = this.#positions;
    this.#add(target);
    this.isAdding = true;
    try {
      await commit(this.#toSave());
      this.added += 1;
    } catch (error) {
      this.#positions = before;
      throw error;
    } finally {
      this.isAdding = false;
    }
  }

  #add(target: Target): void {
    const positions = this.#positions && target?.reduce((all, short) => this.#joined(all, short), this.#positions);
    this.#positions = positions && positions.length < TARGET_POSITIONS_MAX ? positions : null;
  }

  #joined(positions: readonly Position[], added: ShortVectors): readonly Position[] {
    for (const [at, { short, vectors }] of positions.entries()) {
      const joined = short.join(added);
      if (joined) return positions.with(at, this.#positionOf(joined, vectors));
    }
    return [...positions, this.#positionOf(added, [])];
  }

  /** Expands the vectors at once, while the source's earlier runs are still as they were in the snapshot. */
  #positionOf(short: ShortVectors, bases: Position["vectors"]): Position {
    const { partitions, vectors } = this.#options;
    return { short, vectors: partitions.map(({ id }) => vectors.expand(short, id, id, bases[id])), reached: 0 };
  }

  /** Once this returns true, the target is also removed from the disk. */
  isReached(): boolean {
    if (this.#positions === null) return false;
    if (this.#positions.length === 0) return true;
    this.#positions = this.#positions.filter((position) => !this.#hasReached(position));
    if (this.#positions.length > 0) return false;
    this.clear();
    return true;
  }

  #hasReached(position: Position): boolean {
    const { partitions, vectors } = this.#options;
    for (let p = partitions[position.reached]; p; p = partitions[++position.reached]) {
      position.vectors[p.id] ??= vectors.expand(position.short, p.id, p.id);
      const needed = position.vectors[p.id];
      if (!(needed && p.state.vector.reaches(needed)) && !isStopped(p)) return false;
    }
    return true;
  }

  /** To be called when this replica has all that is left of the target anywhere. */
  clear(): void {
    this.#positions = [];
    // If this fails, the next start checks the target again.
    void this.#options.pipeline.rememberLatest(() => this.#toSave()).catch(() => false);
  }

  #toSave(): Commit["settings"] {
    const value = this.#positions?.map(({ short }) => toBase64Url(short.encode())).join(",") ?? UNKNOWN;
    return [{ name: SETTING, value }];
  }
}
