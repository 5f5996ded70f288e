import type { Dot, VersionVector } from "../../../crdt/index.ts";
import { type ActorId, type NodeId, nodeOfActor, startOfActor } from "../../core/kernel/ids.ts";
import type { Commit } from "../../storage/store.ts";
import type { Partition } from "../rows/partitions.ts";
import { NOBODY, type ShareOwnership } from "../types/share-owners.ts";

// Fencing of the escrow shares of this node's earlier runs, so that a disk that was rolled back can't spend them twice.

/** Another owner. `shownAtStart` is what it had when its link first came up in this run; null before that. */
export interface OwnerAtStart {
  readonly node: NodeId;
  readonly shownAtStart: readonly VersionVector[] | null;
}

const SETTING = "countsSince";

/** The start of each later run must lie above this time. */
export function countsSince(settings: ReadonlyMap<string, string>): number {
  return Number(settings.get(SETTING) ?? 0);
}

/** Says in which runs' shares of counters with bounds this node may count (crdt/escrow-counter.ts). This disk knows the writes that used up the
 *  shares of earlier runs, unless it went back to an older state or was emptied. Then others may know of writes that it has forgotten,
 *  or nobody does. So these shares wait until each other owner has shown that it knows no more of the earlier runs than this disk. If
 *  one owner does know more, all earlier runs are over for good. No copy can give back what their shares held: a node sells all of its
 *  share without asking anyone, so it may have sold all of it after others last heard of it. */
export class OwnActors {
  readonly #node: NodeId;
  readonly #partitions: readonly Partition[];
  /** The runs of this process. */
  readonly #made = new Set<ActorId>();
  /** Runs that started before this time are over for good. */
  #since: number;
  #savedSince: number;
  #isLevel = false;
  /** Returns null while the other owners aren't known yet. */
  others: () => readonly OwnerAtStart[] | null = () => null;
  /** Could an owner that this node doesn't know of have more of its earlier runs? */
  mayBeMore: () => boolean = () => false;
  /** Do the watermarks of all owners say that they have the same entries of all runs that are over? They also come round a broken link. */
  isPastAgreed: () => boolean = () => false;

  constructor(node: NodeId, partitions: readonly Partition[], settings: ReadonlyMap<string, string>) {
    this.#node = node;
    this.#partitions = partitions;
    this.#since = countsSince(settings);
    this.#savedSince = this.#since;
  }

  made(run: ActorId): void {
    this.#made.add(run);
  }

  mayCountFor(run: ActorId): boolean {
    if (this.#made.has(run)) return true;
    return this.isOwn(run) && startOfActor(run) >= this.#since && this.isLevel();
  }

  /** What `mayCountFor` says, for other nodes. Null until it is known whether the earlier runs are over. */
  selling(): ShareOwnership | null {
    return this.isLevel() ? { sinceMs: this.#since, runs: [...this.#made] } : null;
  }

  isOwn(run: ActorId): boolean {
    return run !== NOBODY && nodeOfActor(run) === this.#node;
  }

  /** Has each other owner shown what it knows of this node's earlier runs, and is all of that here? */
  isLevel(): boolean {
    if (!this.#isLevel && this.mayBeMore()) return false;
    const others = this.#isLevel ? null : this.others();
    if (others)
      this.#isLevel = others.every(({ shownAtStart }) => shownAtStart?.every(this.#hasOwnOf)) || this.isPastAgreed();
    return this.#isLevel;
  }

  /** True once `isLevel` has said so. */
  get wasLevel(): boolean {
    return this.#isLevel;
  }

  /** Does each other owner have this dot, and does this node have all that they had then? From then on no node takes the dot's request
   *  any more, and everything else that was taken for that request is here. */
  hasAllHeard(partition: number, dot: Dot): boolean {
    const { levelled, stable } = this.#partitions[partition] ?? {};
    return this.others()?.every(({ node }) => stable?.vector.covers(dot) || levelled?.get(node)?.covers(dot)) ?? false;
  }

  readonly #hasOwnOf = (shown: VersionVector, partition: number): boolean => {
    const here = this.#partitions[partition]?.state.vector;
    return shown.entries().every(([run, seq]) => !this.isOwn(run) || (here?.seq(run) ?? 0) >= seq);
  };

  /** To be called before these dots are committed. A dot of an earlier run comes from others only if this disk had forgotten it. */
  note(dots: Commit["vectors"]): void {
    for (const { actor } of dots) if (!this.#made.has(actor) && this.isOwn(actor)) this.#end(actor);
  }

  /** To be called when others know more of a run of this process than the process itself. */
  forgot(run: ActorId): void {
    this.#made.delete(run);
    this.#end(run);
  }

  #end(run: ActorId): void {
    this.#since = Math.max(this.#since, startOfActor(run) + 1);
  }

  /** The settings that the next commit has to save. */
  toSave(): Commit["settings"] {
    return this.#since === this.#savedSince ? [] : [{ name: SETTING, value: String(this.#since) }];
  }

  saved(settings: Commit["settings"]): void {
    for (const { name, value } of settings) if (name === SETTING) this.#savedSince = Number(value);
  }
}
