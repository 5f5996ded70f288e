import type { Settled, VersionVector } from "../../../crdt/index.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../kernel/ids.ts";
import type { Commit } from "../../storage/store.ts";
import { type ActorDigest, actorDigestOf } from "./actor-digest.ts";

// The set of retired actors, which keeps session tokens from growing with each restart.
//
// Vector summaries (vector-summary.ts) can't replace it. A session's summary covers all partitions, so a node that is
// missing only writes to other keys would refuse the session. Omitting all that every owner has keeps a token short,
// too, but then a node whose disk was rolled back serves old values, so only tokens that are too long otherwise do so.

/** Runs of one node that began before `beforeMs`. They are over, and every owner has all their entries. */
export interface RunsBefore {
  readonly node: string;
  readonly beforeMs: number;
  /** Runs of another edition may be different ones, even if the times are equal. */
  readonly edition: number;
}

/** Ended runs of one node, as the cluster agreed on them, with a sum of what they wrote. */
export type AgreedRuns = RunsBefore & ActorDigest;

type Entries = readonly (readonly [ActorId, number])[];

/** How many results of `whole` are cached for readers that return with a position from some restarts ago. Higher: more
 *  memory; lower: the result is recomputed for each reader. */
const CACHED_MAX = 8;

/** Runs that vectors can omit, because every owner has all that they wrote. Without this, each restart of a node would
 *  permanently lengthen everything that names versions. An agreed cutoff applies here only while this node has exactly
 *  the agreed entries: a disk that was rolled back has fewer, and if the clock was set back with it, a new run may add
 *  entries to runs that had ended. */
export class RetiredActors {
  /** One vector for each partition, as of the last commit. */
  vectors: () => readonly VersionVector[] = () => [];
  #agreed: ReadonlyMap<string, AgreedRuns> = new Map();
  readonly #held = new Map<string, AgreedRuns>();
  /** Nodes whose ended runs are incomplete here. */
  readonly #incomplete = new Set<string>();
  readonly #isEnded = new Map<ActorId, boolean>();
  #unendedCache = new WeakMap<Settled, readonly number[]>();
  readonly #runVectorsCache = new Map<string, readonly VersionVector[]>();

  agree(agreed: ReadonlyMap<string, AgreedRuns>): void {
    if (agreed === this.#agreed) return;
    this.#agreed = agreed;
    for (const [node, { edition }] of this.#held) if (agreed.get(node)?.edition !== edition) this.#drop(node);
  }

  agreedOf(node: string): AgreedRuns | undefined {
    return this.#agreed.get(node);
  }

  /** Does this node have exactly what was agreed about the runs of `node`? */
  isHeld(node: string): boolean {
    return this.#held.has(node) && this.#held.get(node) === this.#agreed.get(node);
  }

  /** Compares the agreed cutoffs with the local vectors. Until a cutoff matches, the last one that did match
   *  applies. */
  verify(): void {
    for (const [node, cutoff] of this.#agreed) {
      if (this.#held.get(node) === cutoff) continue;
      const { sum, entries } = actorDigestOf(this.vectors(), node, cutoff.beforeMs);
      if (entries < cutoff.entries) this.#incomplete.add(node);
      else this.#incomplete.delete(node);
      if (sum !== cutoff.sum) continue;
      this.#held.set(node, cutoff);
      this.#clearCaches();
    }
  }

  /** Does this node know that it is missing entries of ended runs that every owner had? */
  get isMissingEntries(): boolean {
    return this.#incomplete.size > 0;
  }

  /** To be called before these vectors are committed. If an ended run gets new entries, its agreed cutoff no longer
   *  applies here. */
  note(risen: Commit["vectors"]): void {
    if (this.#held.size > 0) for (const { actor } of risen) if (this.#hasEnded(actor)) this.#drop(nodeOfActor(actor));
  }

  #drop(node: string): void {
    if (this.#held.delete(node)) this.#clearCaches();
  }

  #clearCaches(): void {
    this.#isEnded.clear();
    this.#unendedCache = new WeakMap();
    this.#runVectorsCache.clear();
  }

  #hasEnded(actor: ActorId): boolean {
    let isEnded = this.#isEnded.get(actor);
    if (isEnded === undefined) {
      isEnded = startOfActor(actor) < (this.#held.get(nodeOfActor(actor))?.beforeMs ?? 0);
      this.#isEnded.set(actor, isEnded);
    }
    return isEnded;
  }

  // ---- shortening vectors

  /** A vector's entries without those of ended runs, in order of actors. */
  unended(vector: VersionVector): Entries {
    if (this.#held.size === 0) return vector.entries();
    const { settled, recent } = vector.parts;
    const left: (readonly [ActorId, number])[] = [...recent].filter(([actor]) => !this.#hasEnded(actor));
    for (const run of this.#unendedOf(settled)) {
      const actor = settled.index.actorAt(run);
      if (!recent.has(actor)) left.push([actor, settled.at(run)]);
    }
    return left.length < 2 ? left : left.sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /** At least how many entries `unended` returns. */
  unendedAtLeast({ parts: { settled } }: VersionVector): number {
    return this.#held.size === 0 ? settled.size : this.#unendedOf(settled).length;
  }

  /** Returns the numbers of the runs that have not ended, and visits only these. There may be thousands for each
   *  partition, because the cluster agrees on the ended runs of a limited number of former members. */
  #unendedOf(settled: Settled): readonly number[] {
    if (settled.size === 0) return [];
    const known = this.#unendedCache.get(settled);
    if (known) return known;
    const { index } = settled;
    const unended: number[] = [];
    for (const node of index.nodes()) {
      const runs = index.runsOf(node);
      const beforeMs = this.#held.get(node)?.beforeMs ?? 0;
      for (const run of runs.slice(runs.findLastIndex((number) => index.startAt(number) < beforeMs) + 1))
        if (settled.at(run) > 0) unended.push(run);
    }
    this.#unendedCache.set(settled, unended);
    return unended;
  }

  /** What these runs wrote, as one vector for each partition. Null if this node doesn't know that for certain. */
  whole(runs: readonly RunsBefore[]): readonly VersionVector[] | null {
    const isHeld = ({ node, beforeMs, edition }: RunsBefore): boolean => {
      const held = this.#held.get(node);
      return held !== undefined && held.edition === edition && held.beforeMs >= beforeMs;
    };
    if (!runs.every(isHeld)) return null;
    const key = runs.map(({ node, beforeMs }) => `${node}:${beforeMs}`).join();
    const known = this.#runVectorsCache.get(key);
    if (known) return known;
    const cutoffs = new Map(runs.map(({ node, beforeMs }) => [node, beforeMs]));
    const isIn = ([actor]: readonly [ActorId, number]): boolean =>
      startOfActor(actor) < (cutoffs.get(nodeOfActor(actor)) ?? 0);
    const result = this.vectors().map((vector) =>
      vector.with(new Map(vector.entries().flatMap((entry) => (isIn(entry) ? [] : [[entry[0], 0]])))),
    );
    const [oldest] = this.#runVectorsCache.keys();
    if (oldest !== undefined && this.#runVectorsCache.size >= CACHED_MAX) this.#runVectorsCache.delete(oldest);
    this.#runVectorsCache.set(key, result);
    return result;
  }
}
