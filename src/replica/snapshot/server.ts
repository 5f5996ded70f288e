import { slotsOf, VersionVector } from "../../../crdt/index.ts";
import { InputError } from "../../core/kernel/assert.ts";
import { concatBytes, equalBytes } from "../../core/kernel/bytes.ts";
import type { Timer } from "../../runtime/env/env.ts";
import { MAX_FRAME_BYTES } from "../../runtime/transport/frames.ts";
import { DamagedError, type StoreCopy, type StoredRow } from "../../storage/store.ts";
import type { MerkleRepair, MerkleRepairOptions } from "../repair/merkle-repair.ts";
import type { CopiedRows, CopyOpen, CopyOpened, CopyRead } from "../sync/messages.ts";
import { Unavailable } from "../types/unavailable.ts";
import { IdempotentLeaves } from "./idempotent-leaves.ts";

// The serving side of snapshot transfer, for peers that the log can't bring up to date.

/** The size of a leaf's inventory. Inventories are sent one after the other. */
export const SUM_BYTES = 16;

export function sumAt(sums: Uint8Array, place: number): Uint8Array {
  return sums.subarray(place * SUM_BYTES, (place + 1) * SUM_BYTES);
}

/** No leaf has this inventory, so a leaf that is said to have it is always sent. */
export const UNKNOWN_SUM: Uint8Array = new Uint8Array(SUM_BYTES).fill(0xff);

const MAX_COPIES = 4;
const IDLE_MS = 60_000;
/** How much one answer holds if the asker doesn't say. */
const READ_BYTES = 2 ** 20;

interface OpenCopy {
  readonly copy: StoreCopy;
  timer: Timer;
  /** A row that is sent in pieces. It is kept here, so that it is read once. */
  large: { readonly offset: number; readonly row: StoredRow } | null;
}

/** Serves copies of partitions to peers, each at one vector (docs/internals/design.md, Rows). Leaves that both nodes have alike are left out,
 *  and rows that are too large for an answer are sent in pieces. Writes go on meanwhile. */
export class SnapshotServer {
  readonly #o: MerkleRepairOptions;
  readonly #repair: MerkleRepair;
  readonly #taken: IdempotentLeaves;
  readonly #copies = new Map<number, OpenCopy>();
  #opening = 0;
  #nextId = 1;
  /** How often a peer was sent to another owner, or away for a while. */
  refused = 0;

  constructor(options: MerkleRepairOptions, repair: MerkleRepair) {
    this.#o = options;
    this.#repair = repair;
    this.#taken = new IdempotentLeaves(options);
  }

  /** The number of copies that peers fetch now. */
  get served(): number {
    return this.#copies.size + this.#opening;
  }

  async open(asked: CopyOpen): Promise<CopyOpened> {
    if (this.served >= MAX_COPIES) {
      this.refused += 1;
      throw new Unavailable("busy", "this node serves as many copies as it may; ask another owner");
    }
    this.#opening += 1;
    try {
      if (asked.vector) await this.#taken.refresh();
      // The snapshot is of the last commit, and no other may come between it and the vector. The copying takes its time.
      const begun = await this.#o.pipeline.alone(() => this.#begin(asked));
      const copy = await begun.opening;
      const id = this.#nextId++;
      this.#copies.set(id, { copy, timer: this.#idleTimer(id), large: null });
      const { staged, vector, floor } = begun;
      const leaves = begun.leaves.slice(0, copy.ranges);
      const more = begun.leaves.length - leaves.length;
      const sums = concatBytes(leaves.map((leaf) => sumAt(begun.sums, leaf)));
      return { id, rows: copy.rows, vector: vector.encode(), floor: floor.encode(), leaves, sums, staged, more };
    } catch (error) {
      if (!(error instanceof DamagedError)) throw error;
      await this.#repair.scrub(asked.partition);
      throw damaged();
    } finally {
      this.#opening -= 1;
    }
  }

  async #begin(asked: CopyOpen): Promise<{
    readonly opening: Promise<StoreCopy>;
    readonly leaves: readonly number[];
    readonly staged: number[];
    readonly sums: Uint8Array;
    readonly vector: VersionVector;
    readonly floor: VersionVector;
  }> {
    const { pipeline, store, layout } = this.#o;
    const p = pipeline.partition(asked.partition);
    // Some leaves are at another vector than the others then.
    if (p.state.ahead) throw new Unavailable("busy", "this node adopts a copy of this partition itself; ask again");
    const sums = p.sums.allInventories();
    const hasNews = await this.#newsFor(asked);
    const { differing, staged } = compared(sums, asked.known, hasNews);
    const leaves = asked.leaves ?? differing;
    // A damaged leaf serves no copy: those behind the log would take its losses for deletions. Who knows sums checks what it
    // gets; for the others it is done here.
    if (!asked.known) await this.#repair.scrubNow(p, asked.leaves);
    if (asked.leaves ? asked.leaves.some((leaf) => p.damaged.has(leaf)) : p.damaged.size > 0) throw damaged();
    const maxBytes = asked.known && !asked.whole ? this.#o.sizes.partBytes : undefined;
    const opening = store.openCopy(
      leaves.map((leaf) => slotsOf(layout, p.id, leaf)),
      maxBytes,
    );
    opening.catch(() => {}); // told by who waits for it
    return { opening, leaves, staged, sums, vector: p.state.vector.copy(), floor: p.state.floor.copy() };
  }

  /** Returns a function that says of a leaf whether requests were taken there that the asker doesn't know. */
  async #newsFor({ partition, vector }: CopyOpen): Promise<(leaf: number) => boolean> {
    if (!vector) return () => false;
    const [taken, above] = [await this.#taken.refresh(), VersionVector.decode(vector)];
    const first = partition * 2 ** this.#o.layout.leafBits;
    return (leaf) => taken.hasAbove(first + leaf, above);
  }

  async read({ id, offset, maxBytes, skip = 0 }: CopyRead): Promise<CopiedRows> {
    const open = this.#copies.get(id);
    if (!open) throw new InputError("unknown-copy", "this copy is closed; open a new one");
    open.timer.cancel();
    open.timer = this.#idleTimer(id);
    if (maxBytes === undefined) return { rows: (await open.copy.read(offset, READ_BYTES)).map(wholeRow) };
    const bytes = Math.min(maxBytes, this.#o.sizes.answerBytes);
    const rows = open.large?.offset === offset ? [open.large.row] : await open.copy.read(offset, bytes);
    const [first] = rows;
    if (!first || (skip === 0 && first.body.length <= bytes)) return { rows: rows.map(travelling) };
    open.large = { offset, row: first };
    const piece = first.body.subarray(skip, skip + bytes);
    return { rows: [{ ...travelling(first), body: piece }], left: first.body.length - skip - piece.length };
  }

  async close(id: number): Promise<void> {
    const open = this.#copies.get(id);
    this.#copies.delete(id);
    open?.timer.cancel();
    await open?.copy.close();
  }

  #idleTimer(id: number): Timer {
    return this.#o.env.timers.after(IDLE_MS, () => void this.close(id));
  }

  async stop(): Promise<void> {
    for (const id of [...this.#copies.keys()]) await this.close(id);
  }
}

function damaged(): Unavailable {
  return new Unavailable("damaged", "this partition is damaged here; ask another owner");
}

/** Which leaves the asker lacks, and which ones it has only from earlier copies. */
function compared(
  sums: Uint8Array,
  known: Uint8Array | undefined,
  hasNews: (leaf: number) => boolean,
): { differing: number[]; staged: number[] } {
  if (known && known.length !== sums.length && known.length !== 2 * sums.length)
    throw new InputError("bad-frame", "the asker has another number of leaves");
  const [differing, staged]: [number[], number[]] = [[], []];
  for (let leaf = 0; leaf < sums.length / SUM_BYTES; leaf++) {
    const mine = sumAt(sums, leaf);
    if (known && equalBytes(mine, sumAt(known, leaf)) && !hasNews(leaf)) continue;
    const isStaged = known && equalBytes(mine, sumAt(known, sums.length / SUM_BYTES + leaf));
    (isStaged ? staged : differing).push(leaf);
  }
  return { differing, staged };
}

const travelling = ({ bucket, key, body }: StoredRow): CopiedRows["rows"][number] => ({ bucket, key, body });

/** For an asker whose version takes no pieces. */
function wholeRow(row: StoredRow): CopiedRows["rows"][number] {
  if (row.body.length > MAX_FRAME_BYTES - READ_BYTES)
    throw new InputError(
      "row-too-large",
      `record ${row.bucket}/${row.key} has ${row.body.length} bytes, and the asking node's version takes no pieces: upgrade it`,
    );
  return travelling(row);
}
