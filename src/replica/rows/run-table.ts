import type { ActorIndex, VersionVector } from "../../../crdt/index.ts";
import { present } from "../../kernel/assert.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { fnv1a, mixed } from "../../kernel/hashing.ts";
import { type ActorId, type NodeId, nodeOfActor } from "../../kernel/ids.ts";
import type { VectorEntry } from "../../storage/store.ts";
import type { Partition } from "./partitions.ts";

// A view of the committed version vectors by run instead of by partition, with a digest of all runs of each writer.

/** A run, and its seq in each partition. */
export interface RunSeqs {
  readonly actor: ActorId;
  readonly seqs: readonly number[];
}

/** Digests are added modulo this number, so that their sums are exact. They only detect accidental differences: only
 *  members send them. */
const DIGEST_MODULUS = 2 ** 48;

export function addDigests(a: number, b: number): number {
  return (a + b) % DIGEST_MODULUS;
}

function subtractDigest(a: number, b: number): number {
  return addDigests(a, DIGEST_MODULUS - b);
}

export function digestOfText(text: string): number {
  return digestOfSeqs(text, []);
}

const AFTER_SLASH = fnv1a(utf8("/"));

function digestOfSeqs(name: string, seqs: readonly number[]): number {
  const bytes = utf8(name);
  let a = fnv1a(bytes);
  let b = fnv1a(bytes, AFTER_SLASH);
  for (const seq of seqs) {
    a = mixed(a, seq >>> 0);
    b = mixed(b, mixed(seq >>> 0, Math.floor(seq / 2 ** 32)));
  }
  return a * 2 ** 16 + (mixed(b, a) >>> 16);
}

/** The sums over all runs of one node. */
interface NodeSums {
  /** Of the runs that are not in `changed`. */
  digest: number;
  dots: number;
  /** The numbers of the runs that have risen since they were last counted. Usually that is only the current run. */
  readonly changed: Set<number>;
}

export class RunTable {
  readonly partitions: number;
  readonly actors: ActorIndex;
  readonly #partitions: readonly Pick<Partition, "state" | "actors">[];
  /** Only nodes of which this replica has entries. */
  readonly #sums = new Map<NodeId, NodeSums>();
  /** By the number of the run: what it adds to the sums of its node. */
  readonly #digests: number[] = [];
  readonly #dots: number[] = [];

  constructor(partitions: readonly Pick<Partition, "state" | "actors">[]) {
    this.partitions = partitions.length;
    this.#partitions = partitions;
    this.actors = present(partitions[0], "a replica has partitions").actors;
    for (let number = 0; number < this.actors.size; number++)
      if (partitions.some(({ state }) => state.vector.seqAt(this.actors, number) > 0))
        this.#noteRise(this.actors.actorAt(number));
  }

  /** To be called with what a commit has published. Returns the nodes that wrote it. */
  rise(risen: readonly VectorEntry[]): Set<NodeId> {
    const writers = new Set<NodeId>();
    let last: ActorId | null = null;
    for (const { actor } of risen) {
      if (actor !== last) writers.add(this.#noteRise(actor));
      last = actor;
    }
    return writers;
  }

  #noteRise(actor: ActorId): NodeId {
    const node = nodeOfActor(actor);
    const number = this.actors.add(actor);
    let sums = this.#sums.get(node);
    if (!sums) {
      sums = { digest: 0, dots: 0, changed: new Set() };
      this.#sums.set(node, sums);
    }
    if (sums.changed.has(number)) return node;
    sums.changed.add(number);
    sums.digest = subtractDigest(sums.digest, this.#digests[number] ?? 0);
    sums.dots -= this.#dots[number] ?? 0;
    this.#set(number, 0, 0);
    return node;
  }

  #set(number: number, digest: number, dots: number): void {
    while (this.#digests.length < number) this.#set(this.#digests.length, 0, 0);
    this.#digests[number] = digest;
    this.#dots[number] = dots;
  }

  /** Adds the changed runs of a node to its sums, except for the run with the number `but`. */
  #count(node: NodeId, but?: number): NodeSums | undefined {
    const sums = this.#sums.get(node);
    if (!sums) return undefined;
    for (const number of sums.changed) {
      if (number === but) continue;
      const seqs = this.seqsAt(number);
      const digest = digestOfSeqs(this.actors.actorAt(number), seqs);
      const dots = seqs.reduce((sum, seq) => sum + seq, 0);
      this.#set(number, digest, dots);
      sums.digest = addDigests(sums.digest, digest);
      sums.dots += dots;
      sums.changed.delete(number);
    }
    return sums;
  }

  /** The nodes of which this replica has entries. */
  get writers(): NodeId[] {
    return [...this.#sums.keys()];
  }

  /** The numbers of the node's runs of which this replica has entries, in order of their starts. */
  runsOf(node: NodeId): number[] {
    const changed = this.#sums.get(node)?.changed;
    return this.actors.runsOf(node).filter((number) => changed?.has(number) || (this.#dots[number] ?? 0) > 0);
  }

  /** The digest of a node's runs, except for one. */
  digestWithout(node: NodeId, without: ActorId | null): number {
    const number = without === null ? undefined : this.actors.numberOf(without);
    const digest = this.#count(node, number)?.digest ?? 0;
    return number === undefined ? digest : subtractDigest(digest, this.#digests[number] ?? 0);
  }

  /** The digest of a node's runs that began before this time. */
  digestBefore(node: NodeId, beforeMs: number): number {
    const digest = this.#count(node)?.digest ?? 0;
    const runs = this.actors.runsOf(node);
    const later = runs.slice(runs.findLastIndex((number) => this.actors.startAt(number) < beforeMs) + 1);
    return later.reduce((rest, number) => subtractDigest(rest, this.#digests[number] ?? 0), digest);
  }

  seqsAt(number: number): number[] {
    return this.#partitions.map(({ state }) => state.vector.seqAt(this.actors, number));
  }

  seqsOf(actor: ActorId): number[] {
    return this.#partitions.map(({ state }) => state.vector.seq(actor));
  }

  /** Copies of the vectors of all partitions. */
  vectors(): VersionVector[] {
    return this.#partitions.map(({ state }) => state.vector.copy());
  }

  has({ actor, seqs }: RunSeqs): boolean {
    return seqs.every(
      (seq, partition) => seq === 0 || seq <= (this.#partitions[partition]?.state.vector.seq(actor) ?? 0),
    );
  }

  /** The number of dots that this replica has from all runs of `node`. */
  dotsOf(node: NodeId): number {
    return this.#count(node)?.dots ?? 0;
  }
}
