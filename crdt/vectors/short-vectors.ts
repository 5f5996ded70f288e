import { InputError } from "../../src/kernel/assert.ts";
import { concatBytes, equalBytes, Reader, Writer } from "../../src/kernel/bytes.ts";
import { type ActorId, parseActorId } from "../../src/kernel/ids.ts";
import type { ActorIndex } from "./actor-index.ts";
import { hashOfActor, VECTOR_DIGEST_BYTES, VectorDigest } from "./vector-digest.ts";
import { VersionVector } from "./version-vector.ts";

// Short vectors: how nodes exchange version vectors in a size that doesn't depend on the cluster's age.
//
// A version vector says, for each run (a node's process from start to stop), the seq up to which that run's log entries
// were applied. It keeps each run for ever, so it grows with each restart. But old runs rarely change, and nodes nearly
// always agree on them. So the *short form* leaves them out, and the receiver fills them in from a vector of its own.
//
// The sender divides the runs into groups: one for each owner (a node that stores the data), and one for all other
// writers together. Of each group it *lists* the two runs that began last, with their seqs, and any run that began in
// the same millisecond as the earlier of the two. If the group has still earlier runs, they are left out, and the
// group's *cutoff* is the start of its earliest listed run. Otherwise the cutoff is 0. The sender adds a digest of the
// whole vector. Several vectors in one message share the cutoffs and the list, which are chosen from the runs that any
// of them has; each vector has its own seqs and digest.
//
// The receiver expands a vector from a *base*, which is usually its own vector of that partition:
//
// 1. It keeps the base's runs that began before their group's cutoff, and drops all others.
// 2. It adds the listed runs with the sender's seqs, whether these are higher or lower than its own.
// 3. If the result has the sender's digest, it is the sender's vector. Otherwise the receiver tries its next base, and
//    at last the listed runs alone. If nothing matches, `expand` returns null.
//
// For example, the owners are A and B. A's runs A1, A2 and A3 began at the times 10, 20 and 30, and B's runs B1 and B2
// at 15 and 40. The sender has {A1: 7, A2: 4, A3: 9, B1: 5}. It lists {A2: 4, A3: 9, B1: 5}, with the cutoff 20 for A,
// and 0 for B and for the other writers.
//
//   the receiver's base             it keeps    result
//   {A1: 7, A2: 3, B1: 6, B2: 1}    A1: 7       the sender's vector: differences from the cutoffs on don't matter
//   {A1: 6, A2: 4, A3: 9, B1: 5}    A1: 6       null: the receiver is behind in a run that was left out
//   {A1: 8, A2: 4, A3: 9, B1: 5}    A1: 8       null: being ahead in such a run fails too
//   {}                              nothing     null: a new node doesn't know A1
//
// After null, the receiver fetches the sender's runs in one more exchange, and keeps them as a further base. A caller
// that needs only a lower bound takes the listed runs instead (`listedOf`). If the sender knows the receiver's base, it
// also lists each run before the cutoffs in which the two differ, with the seq 0 if only the base has it. The cutoffs
// stay the same, and the expansion succeeds.
//
// Invariant: an expansion gives exactly the sender's vector or fails, barring a collision of the 64-bit digest. So a
// late entry of an old run costs a request, but is never overlooked. Expanding doesn't change the receiver's own
// vector.
//
// actor-index.ts orders the runs, and vector-digest.ts computes the digest. src/replica/sync/vector-exchange.ts chooses
// the bases and fetches runs. The form for disks is in packed-vectors.ts.

/** The current run of an owner, and the run before it, whose last entries may still be in flight. */
const LISTED_RUNS = 2;
/** No long form begins like this: a vector without entries is one byte. */
const SHORT_FORM = [0, 1] as const;

/** For each group of writers, a time: the group's runs that began earlier are left out. Each owner is a group, and all
 *  other writers together are the last one. */
export interface Cutoffs {
  readonly owners: readonly string[];
  /** One more than there are owners. */
  readonly beforeMs: readonly number[];
}

const NO_CUTOFFS: Cutoffs = { owners: [], beforeMs: [0] };

/** The numbers of each group's runs, in order of their starts. */
export function groupsOf(index: ActorIndex, owners: readonly string[]): (readonly number[])[] {
  return [...owners.map((owner) => index.runsOf(owner)), index.runsOfOthers(owners)];
}

/** Chooses the cutoffs for these vectors, and the runs to list. The index must have all their actors. */
function choose(
  index: ActorIndex,
  vectors: readonly VersionVector[],
  owners: readonly string[],
): { readonly cutoffs: Cutoffs; readonly listed: Set<ActorId> } {
  const listed = new Set<ActorId>();
  const nonEmpty = vectors.filter(({ size }) => size > 0);
  if (nonEmpty.length === 0) return { cutoffs: NO_CUTOFFS, listed };
  const beforeMs = groupsOf(index, owners).map((runs) => {
    let count = 0;
    let lastMs = 0;
    for (let at = runs.length - 1; at >= 0; at--) {
      const number = runs[at] as number;
      if (!nonEmpty.some((vector) => vector.seqAt(index, number) > 0)) continue;
      if (count >= LISTED_RUNS && index.startAt(number) < lastMs) return lastMs;
      listed.add(index.actorAt(number));
      count += 1;
      lastMs = index.startAt(number);
    }
    return 0;
  });
  return { cutoffs: beforeMs.some((ms) => ms > 0) ? { owners, beforeMs } : NO_CUTOFFS, listed };
}

/** The runs of the index that began at or after the cutoff of their group. */
function runsAfter(index: ActorIndex, { owners, beforeMs }: Cutoffs): ActorId[] {
  return groupsOf(index, owners).flatMap((runs, group) => {
    const last = runs.findLastIndex((number) => index.startAt(number) < (beforeMs[group] as number));
    return runs.slice(last + 1).map((number) => index.actorAt(number));
  });
}

/** Some vectors of one replica in the short form. */
export class ShortVectors {
  readonly cutoffs: Cutoffs;
  /** For each listed run, its seq in each vector. */
  readonly listed: ReadonlyMap<ActorId, readonly number[]>;
  readonly digests: readonly Uint8Array[];

  constructor(cutoffs: Cutoffs, listed: ShortVectors["listed"], digests: readonly Uint8Array[]) {
    this.cutoffs = cutoffs;
    this.listed = listed;
    this.digests = digests;
  }

  /** @param bases for each vector, the vector from which the receiver will fill it in, if the sender knows that one.
   *  The runs in which the two differ are listed, too, so that the digest matches. For example, the base of a log's
   *  floor is the partition's vector. */
  static of(
    index: ActorIndex,
    vectors: readonly VersionVector[],
    owners: readonly string[],
    bases: readonly VersionVector[] = [],
  ): ShortVectors {
    const indexed = vectors.map((vector) => vector.indexedBy(index));
    const { cutoffs, listed } = choose(index, indexed, owners);
    if (cutoffs !== NO_CUTOFFS && bases.length > 0) {
      const differing = indexed.flatMap((vector, at) => {
        const base = vector.size > 0 ? bases[at]?.indexedBy(index) : undefined;
        return base ? [...vector.missingFrom(base), ...base.missingFrom(vector)] : [];
      });
      const after = new Set(runsAfter(index, cutoffs));
      for (const { actor } of differing) if (!after.has(actor)) listed.add(actor);
    }
    const seqs = [...listed].map((actor) => [actor, indexed.map((vector) => vector.seq(actor))] as const);
    const digests = indexed.map((vector) => vector.digest());
    return new ShortVectors(cutoffs, new Map(seqs), digests);
  }

  get length(): number {
    return this.digests.length;
  }

  /** The listed entries of a vector. The vector covers at least these. */
  listedOf(index: ActorIndex, at: number): VersionVector {
    return VersionVector.of(index).with(this.#seqsOf(at, new Map()));
  }

  #seqsOf(at: number, into: Map<ActorId, number>): Map<ActorId, number> {
    for (const [actor, seqs] of this.listed) into.set(actor, seqs[at] as number);
    return into;
  }

  /** The vector at this position. Null if none of `bases` has the same earlier runs as the sender. */
  expand(index: ActorIndex, at: number, bases: Iterable<VersionVector>): VersionVector | null {
    const isExact = (vector: VersionVector): boolean => equalBytes(vector.digest(), this.digests[at] as Uint8Array);
    if (this.cutoffs.beforeMs.some((ms) => ms > 0))
      for (const base of bases) {
        const indexed = base.indexedBy(index);
        const removed = new Map(runsAfter(index, this.cutoffs).map((actor) => [actor, 0]));
        const vector = indexed.with(this.#seqsOf(at, removed));
        if (isExact(vector)) return vector;
      }
    const listed = this.listedOf(index, at);
    return isExact(listed) ? listed : null;
  }

  /** The join of each vector with the one at the same position of `other`. Null unless both leave out the same runs with
   *  the same seqs. */
  join(other: ShortVectors): ShortVectors | null {
    if (JSON.stringify(this.cutoffs) !== JSON.stringify(other.cutoffs)) return null;
    const listed = new Map(this.listed);
    for (const [actor, seqs] of other.listed) {
      const higher = seqs.map((seq, at) => Math.max(seq, this.listed.get(actor)?.[at] ?? 0));
      listed.set(actor, higher);
    }
    const digests = this.#digestsWith(listed);
    const isEqual = equalBytes(concatBytes(digests), concatBytes(other.#digestsWith(listed)));
    return isEqual ? new ShortVectors(this.cutoffs, listed, digests) : null;
  }

  /** The digests that the vectors would have with these seqs of the listed runs. */
  #digestsWith(listed: ShortVectors["listed"]): Uint8Array[] {
    const digests = this.digests.map((bytes) => VectorDigest.from(bytes));
    for (const [actor, seqs] of listed) {
      const [low, high] = hashOfActor(actor);
      for (const [at, digest] of digests.entries()) {
        digest.add(low, high, this.listed.get(actor)?.[at] ?? 0, -1);
        digest.add(low, high, seqs[at] as number);
      }
    }
    return digests.map((digest) => digest.bytes());
  }

  encode(): Uint8Array {
    const out = new Writer().u8(SHORT_FORM[0]).u8(SHORT_FORM[1]).uint(this.cutoffs.owners.length);
    for (const owner of this.cutoffs.owners) out.text(owner);
    for (const beforeMs of this.cutoffs.beforeMs) out.uint(beforeMs);
    out.uint(this.digests.length);
    for (const digest of this.digests) out.raw(digest);
    out.uint(this.listed.size);
    for (const [actor, seqs] of this.listed) {
      out.text(actor);
      for (const seq of seqs) out.uint(seq);
    }
    return out.finish();
  }

  /** False for the result of `VersionVector.encode`. */
  static isShort(bytes: Uint8Array): boolean {
    return SHORT_FORM.every((byte, at) => bytes[at] === byte);
  }

  /** Throws InputError if the bytes are malformed. */
  static decode(bytes: Uint8Array): ShortVectors {
    if (!ShortVectors.isShort(bytes))
      throw new InputError("bad-encoding", "expected version vectors in the short form");
    const input = new Reader(bytes.subarray(SHORT_FORM.length));
    const times = <T>(length: number, read: () => T): T[] => Array.from({ length }, read);
    const owners = times(input.count(2), () => input.text());
    const beforeMs = times(owners.length + 1, () => input.uint());
    const digests = times(input.count(VECTOR_DIGEST_BYTES), () => input.raw(VECTOR_DIGEST_BYTES));
    const listed = times(input.count(2 + digests.length), () => {
      return [parseActorId(input.text()), times(digests.length, () => input.uint())] as const;
    });
    input.end();
    return new ShortVectors({ owners, beforeMs }, new Map(listed), digests);
  }
}
