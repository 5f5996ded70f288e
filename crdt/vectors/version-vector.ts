import { assert, InputError } from "../../src/kernel/assert.ts";
import { compareText, Reader, Writer } from "../../src/kernel/bytes.ts";
import { copyMap } from "../../src/kernel/copy-map.ts";
import type { ActorId } from "../../src/kernel/ids.ts";
import { parseActorId } from "../../src/kernel/ids.ts";
import type { Dot } from "../dot.ts";
import { ActorIndex } from "./actor-index.ts";
import { Settled } from "./settled.ts";
import { hashOfActor, VectorDigest } from "./vector-digest.ts";

// Version vectors: the causal context by which a replica tells a deleted value from one that hasn't arrived (I5).

/** The seqs of all entries are below this number. */
export const SEQ_LIMIT: number = Number.MAX_SAFE_INTEGER;

/** The seqs of an actor after `from`, up to and including `to`. */
export interface MissingRange {
  readonly actor: ActorId;
  readonly from: number;
  readonly to: number;
}

/** The settled part of a vector that belongs to no replica yet. Nothing is ever added to its index. */
const NONE: Settled = Settled.of(new ActorIndex());

/** Each restart of a node adds an actor, and all but the last few actors never write again. A write copies at most this
 *  many entries. Above it they move to the settled part, which copies a few pages. Higher: each write copies more.
 *  Lower: pages are copied more often. */
const RECENT_MAX = 32;

/** More runs than a session token can list, or than begin between two sync rounds. */
const MANY_RUNS = 128;

/** For each actor, the seq up to which all its entries were applied here (I8). One vector is the context of all keys of
 *  a partition, whether they are present or absent. Vectors with the same ActorIndex share what they have in common, so
 *  that copying, comparing and joining them costs little however many runs they name. Only `entries`, `write` and
 *  `encode` always visit each run. */
export class VersionVector {
  #settled: Settled = NONE;
  /** Entries that are new or higher than in `#settled`. Shared with copies until one of them changes, which most copies
   *  never do. */
  #recent: Map<ActorId, number>;
  #isShared: boolean;

  /** Makes a vector with these entries, or a copy of another vector. */
  constructor(from?: Iterable<readonly [ActorId, number]> | VersionVector) {
    this.#isShared = false;
    if (from instanceof VersionVector) this.#recent = this.#shareOf(from);
    else this.#recent = new Map(from);
    this.#settle();
  }

  /** Makes a vector of a replica. @param seqs by the numbers of the index */
  static of(index: ActorIndex, seqs: readonly number[] = []): VersionVector {
    const vector = new VersionVector();
    vector.#settled = Settled.of(index, seqs);
    return vector;
  }

  /** This vector, or an equal one, that uses `index`. Afterwards the index has all its actors. */
  indexedBy(index: ActorIndex): VersionVector {
    index.addAll(this.#recent.keys());
    if (this.#settled.index === index || this.#settled.size === 0) return this;
    return VersionVector.of(index).with(new Map(this.entries()));
  }

  #shareOf(other: VersionVector): Map<ActorId, number> {
    this.#settled = other.#settled;
    this.#isShared = true;
    other.#isShared = true;
    return other.#recent;
  }

  #settle(): void {
    if (this.#recent.size <= RECENT_MAX) return;
    this.#settled = (this.#settled === NONE ? Settled.of(new ActorIndex()) : this.#settled).with(this.#recent);
    this.#recent = new Map();
    this.#isShared = false;
  }

  /** The entries in two parts. If both have an actor, `recent` takes precedence. */
  get parts(): { readonly settled: Settled; readonly recent: ReadonlyMap<ActorId, number> } {
    return { settled: this.#settled, recent: this.#recent };
  }

  get size(): number {
    let { size } = this.#settled;
    for (const actor of this.#recent.keys()) if (this.#settled.seq(actor) === 0) size += 1;
    return size;
  }

  /** How many dots this vector covers. */
  get dots(): number {
    let { dots } = this.#settled;
    for (const [actor, seq] of this.#recent) dots += seq - this.#settled.seq(actor);
    return dots;
  }

  /** Equal for equal vectors, on all nodes. */
  digest(): Uint8Array {
    const digest = new VectorDigest();
    digest.addSum(this.#settled.digest);
    for (const [actor, seq] of this.#recent) {
      const [low, high] = hashOfActor(actor);
      digest.add(low, high, this.#settled.seq(actor), -1);
      digest.add(low, high, seq);
    }
    return digest.bytes();
  }

  seq(actor: ActorId): number {
    return this.#recent.get(actor) ?? this.#settled.seq(actor);
  }

  /** Like `seq`, for the actor with this number. It is faster if the vector uses the index. */
  seqAt(index: ActorIndex, number: number): number {
    if (this.#settled.index !== index) return this.seq(index.actorAt(number));
    return (this.#recent.size > 0 && this.#recent.get(index.actorAt(number))) || this.#settled.at(number);
  }

  covers(dot: Dot): boolean {
    return this.seq(dot.actor) >= dot.seq;
  }

  /** Does this vector know at least all that `other` knows? */
  reaches(other: VersionVector): boolean {
    for (const [actor, seq] of other.#recent) if (this.seq(actor) < seq) return false;
    if (other.#settled === this.#settled || other.#settled.size === 0) return true;
    return !other.#settled.someAbove(this.#settled, (actor, seq) => (this.#recent.get(actor) ?? 0) < seq);
  }

  /** True if this vector names many more runs than `other`, as a vector of an old cluster does beside that of an empty
   *  node. It takes constant time, so callers can check it before they list a difference. */
  isFarAheadOf(other: VersionVector): boolean {
    return this.#settled.size - other.#settled.size - other.#recent.size > MANY_RUNS;
  }

  equals(other: VersionVector): boolean {
    return this.reaches(other) && other.reaches(this);
  }

  /** Raises the seq of an actor. A vector never decreases, because peers rely on what they were sent. */
  rise(actor: ActorId, seq: number): void {
    assert(seq > this.seq(actor), "a version vector never falls");
    this.#mutableRecent().set(actor, seq);
    this.#settle();
  }

  #mutableRecent(): Map<ActorId, number> {
    if (this.#isShared) {
      this.#recent = copyMap(this.#recent);
      this.#isShared = false;
    }
    return this.#recent;
  }

  join(other: VersionVector): void {
    const { size } = other.#settled;
    if (other.#settled === this.#settled || size === 0 || size < this.#settled.size) {
      this.#raiseTo(other);
      return;
    }
    // Begin with the larger vector, so that the two share its pages.
    const before = this.copy();
    this.#recent = this.#shareOf(other);
    this.#raiseTo(before);
  }

  #raiseTo(other: VersionVector): void {
    for (const { actor, to } of other.#above(this)) this.#mutableRecent().set(actor, to);
    this.#settle();
  }

  /** A copy in which these actors have these seqs. A seq may be lower than here, and 0 removes the actor. */
  with(changes: ReadonlyMap<ActorId, number>): VersionVector {
    const changed = this.copy();
    const lowered = new Map<ActorId, number>();
    for (const [actor, seq] of changes) {
      const settledSeq = this.#settled.seq(actor);
      if (seq > settledSeq) changed.#mutableRecent().set(actor, seq);
      else if (this.#recent.has(actor)) changed.#mutableRecent().delete(actor);
      if (seq < settledSeq) lowered.set(actor, seq);
    }
    if (lowered.size > 0) changed.#settled = this.#settled.with(lowered);
    changed.#settle();
    return changed;
  }

  copy(): VersionVector {
    return new VersionVector(this);
  }

  /** The entries, sorted by actor. */
  entries(): [ActorId, number][] {
    const recent: [ActorId, number][] = [];
    for (const entry of this.#recent) recent.push(entry);
    if (recent.length > 1) recent.sort(([a], [b]) => compareText(a, b));
    if (this.#settled.size === 0) return recent;
    const all: [ActorId, number][] = [];
    let at = 0;
    for (const entry of this.#settled.entries()) {
      let next = recent[at];
      for (; next && next[0] < entry[0]; next = recent[++at]) all.push(next);
      if (next?.[0] === entry[0]) at += 1;
      all.push(next?.[0] === entry[0] ? next : entry);
    }
    for (; at < recent.length; at++) all.push(recent[at] as [ActorId, number]);
    return all;
  }

  /** What this vector knows and `other` doesn't, sorted by actor. */
  missingFrom(other: VersionVector): MissingRange[] {
    const missing = this.#above(other);
    return missing.length < 2 ? missing : missing.sort((a, b) => compareText(a.actor, b.actor));
  }

  /** How many dots this vector covers and `other` doesn't. */
  dotsMissingFrom(other: VersionVector): number {
    if (other.#settled.size > 0 || this.#settled.size === 0)
      return this.#above(other).reduce((dots, { from, to }) => dots + to - from, 0);
    // The other vector has few entries, so subtracting them is faster than listing the difference.
    let { dots } = this;
    for (const [actor, seq] of other.#recent) dots -= Math.min(seq, this.seq(actor));
    return dots;
  }

  #above(other: VersionVector): MissingRange[] {
    const missing: MissingRange[] = [];
    for (const [actor, to] of this.#recent) {
      const from = other.seq(actor);
      if (from < to) missing.push({ actor, from, to });
    }
    if (this.#settled.size > 0)
      this.#settled.someAbove(other.#settled, (actor, to, settledSeq) => {
        const from = other.#recent.get(actor) ?? settledSeq;
        if (from < to && !this.#recent.has(actor)) missing.push({ actor, from, to });
        return false;
      });
    return missing;
  }

  /** A vector with only the entries that are higher here than in `other`. Who has `other` and the result has all of
   *  this vector. */
  beyond(other: VersionVector): VersionVector {
    if (other.size === 0) return this.copy();
    const start = this.#settled === NONE ? new VersionVector() : VersionVector.of(this.#settled.index);
    return start.with(new Map(this.#above(other).map(({ actor, to }) => [actor, to])));
  }

  write(out: Writer): void {
    const entries = this.entries().filter(([, seq]) => seq > 0);
    out.uint(entries.length);
    for (const [actor, seq] of entries) out.text(actor).uint(seq);
  }

  encode(): Uint8Array {
    const out = new Writer();
    this.write(out);
    return out.finish();
  }

  /** @param index of the replica that the vector belongs to, if there is one */
  static read(input: Reader, index?: ActorIndex): VersionVector {
    const vector = index ? VersionVector.of(index) : new VersionVector();
    let previousActor = "";
    for (let left = input.count(3); left > 0; left--) {
      const actor = parseActorId(input.text());
      const seq = input.uint();
      if (compareText(previousActor, actor) >= 0 || seq === 0)
        throw new InputError("bad-encoding", "malformed version vector");
      previousActor = actor;
      vector.#recent.set(actor, seq);
    }
    vector.#settle();
    return vector;
  }

  static decode(bytes: Uint8Array, index?: ActorIndex): VersionVector {
    const input = new Reader(bytes);
    const vector = VersionVector.read(input, index);
    input.end();
    return vector;
  }
}
