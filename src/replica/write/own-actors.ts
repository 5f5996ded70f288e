import type { VersionVector } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { type ActorId, type NodeId, nodeOfActor, startOfActor } from "../../kernel/ids.ts";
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

/** Says which runs' shares of bounded counters this node may spend (crdt/escrow/escrow-counter.ts). This disk has the writes
 *  that spent the shares of earlier runs, unless it was rolled back or wiped. In that case, other nodes may have writes
 *  that it has lost, or no node does. So these shares are frozen until each other owner has shown that it has no more
 *  of the earlier runs than this disk. If one owner does have more, all earlier runs are fenced permanently. No replica
 *  can restore what their shares held: a node spends its share without coordination, so it may have spent all of it
 *  after its last contact with the others. */
export class OwnActors {
  readonly #node: NodeId;
  readonly #partitions: readonly Partition[];
  /** The runs of this process. */
  readonly #currentRuns = new Set<ActorId>();
  /** Runs that started before this time are fenced permanently. */
  #since: number;
  #savedSince: number;
  #isCaughtUp = false;
  /** Returns null while the other owners aren't known yet. */
  others: () => readonly OwnerAtStart[] | null = () => null;
  /** Could an owner that this node doesn't know of have more of its earlier runs? */
  mayBeMore: () => boolean = () => false;
  /** Do the watermarks of all owners show the same entries for all ended runs? Watermarks also arrive by detours around
   *  a broken link. */
  isPastAgreed: () => boolean = () => false;

  constructor(node: NodeId, partitions: readonly Partition[], settings: ReadonlyMap<string, string>) {
    this.#node = node;
    this.#partitions = partitions;
    this.#since = countsSince(settings);
    this.#savedSince = this.#since;
  }

  made(run: ActorId): void {
    this.#currentRuns.add(run);
  }

  mayCountFor(run: ActorId): boolean {
    if (this.#currentRuns.has(run)) return true;
    return this.isOwn(run) && startOfActor(run) >= this.#since && this.isCaughtUp();
  }

  /** True for an earlier run of this node whose shares it may never spend, because this disk had lost writes. */
  isFenced(run: ActorId): boolean {
    return this.isOwn(run) && !this.#currentRuns.has(run) && startOfActor(run) < this.#since;
  }

  /** Grows whenever more runs are fenced; 0 if none is. */
  get fencedBeforeMs(): number {
    return this.#since;
  }

  /** The rule of `mayCountFor`, as data for other nodes. Null until it is known whether the earlier runs are fenced. */
  selling(): ShareOwnership | null {
    return this.isCaughtUp() ? { sinceMs: this.#since, runs: [...this.#currentRuns] } : null;
  }

  isOwn(run: ActorId): boolean {
    return run !== NOBODY && nodeOfActor(run) === this.#node;
  }

  /** Has each other owner reported what it has of this node's earlier runs, and is all of that here? */
  isCaughtUp(): boolean {
    if (!this.#isCaughtUp && this.mayBeMore()) return false;
    const others = this.#isCaughtUp ? null : this.others();
    // Comparing the vectors takes long, and each write calls this for each frozen share while an owner is away.
    const haveAnswered = others?.every(({ shownAtStart }) => shownAtStart !== null);
    if (others)
      this.#isCaughtUp =
        (haveAnswered && others.every(({ shownAtStart }) => shownAtStart?.every(this.#hasOwnOf))) ||
        this.isPastAgreed();
    return this.#isCaughtUp;
  }

  /** True once `isCaughtUp` has returned true. */
  get wasCaughtUp(): boolean {
    return this.#isCaughtUp;
  }

  readonly #hasOwnOf = (shown: VersionVector, partition: number): boolean => {
    const { state, actors } = present(this.#partitions[partition], "peers have the same partitions");
    const indexed = shown.indexedBy(actors);
    const isHere = (run: number): boolean => state.vector.seqAt(actors, run) >= indexed.seqAt(actors, run);
    return (
      state.vector.reaches(shown) ||
      actors.runsOf(this.#node).every((run) => isHere(run) || !this.isOwn(actors.actorAt(run)))
    );
  };

  /** To be called before these dots are committed. A dot of an earlier run arrives from a peer only if this disk had
   *  lost it. */
  note(dots: Commit["vectors"]): void {
    for (const { actor } of dots) if (!this.#currentRuns.has(actor) && this.isOwn(actor)) this.#fenceThrough(actor);
  }

  /** To be called when others know more of a run of this process than the process itself. */
  forgot(run: ActorId): void {
    this.#currentRuns.delete(run);
    this.#fenceThrough(run);
  }

  #fenceThrough(run: ActorId): void {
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
