import type { ActorId } from "../../src/kernel/ids.ts";
import type { ActorIndex } from "./actor-index.ts";
import { VectorDigest } from "./vector-digest.ts";

// The large part of a version vector: the seqs of runs that rarely change, packed into pages that all vectors of a
// replica share.

/** Larger: a change copies more, and a comparison reads more. Smaller: more pages to compare. */
const PAGE_BITS = 10;
const PAGE_SEQS = 2 ** PAGE_BITS;

/** The seqs of the actors with consecutive numbers. */
class Page {
  readonly seqs: Uint16Array | Uint32Array | Float64Array;
  readonly size: number = 0;
  readonly dots: number = 0;
  digest: VectorDigest | null = null;
  /** How often this page has replaced an equal one. Of two equal pages the one with more uses stays, so all vectors end
   *  up with one. */
  uses = 0;

  constructor(seqs: readonly number[]) {
    let highest = 0;
    for (const seq of seqs) {
      if (seq > highest) highest = seq;
      if (seq > 0) this.size += 1;
      this.dots += seq;
    }
    if (highest < 2 ** 16) this.seqs = new Uint16Array(seqs);
    else this.seqs = highest < 2 ** 32 ? new Uint32Array(seqs) : new Float64Array(seqs);
  }

  at(offset: number): number {
    return offset < this.seqs.length ? (this.seqs[offset] as number) : 0;
  }
}

const EMPTY_PAGE = new Page([]);

/** Called with an actor, its seq here, and its seq in the other vector. Returns true to stop. */
export type Visit = (actor: ActorId, seq: number, otherSeq: number) => boolean;

/** A map from actors to seqs. Its entries never change, so code may use it as a key to remember results. */
export class Settled {
  readonly index: ActorIndex;
  readonly #pages: Page[];
  readonly size: number = 0;
  /** The sum of all seqs. */
  readonly dots: number = 0;
  #digest: VectorDigest | null = null;

  private constructor(index: ActorIndex, pages: Page[]) {
    this.index = index;
    this.#pages = pages;
    for (const { size, dots } of pages) {
      this.size += size;
      this.dots += dots;
    }
  }

  /** @param seqs by the numbers of the index */
  static of(index: ActorIndex, seqs: readonly number[] = []): Settled {
    const pages: Page[] = [];
    for (let at = 0; at < seqs.length; at += PAGE_SEQS) pages.push(new Page(seqs.slice(at, at + PAGE_SEQS)));
    return new Settled(index, pages);
  }

  /** The seq of the actor with this number; 0 if there is none. */
  at(number: number): number {
    return this.#page(number >> PAGE_BITS).at(number & (PAGE_SEQS - 1));
  }

  #page(at: number): Page {
    return at < this.#pages.length ? (this.#pages[at] as Page) : EMPTY_PAGE;
  }

  seq(actor: ActorId): number {
    if (this.size === 0) return 0;
    const number = this.index.numberOf(actor);
    return number === undefined ? 0 : this.at(number);
  }

  /** A copy with other seqs for these actors. It shares all pages that have none of them. */
  with(changes: ReadonlyMap<ActorId, number>): Settled {
    this.index.addAll(changes.keys());
    const changed = new Map<number, number[]>();
    for (const [actor, seq] of changes) {
      const number = this.index.add(actor);
      const at = number >> PAGE_BITS;
      const offset = number % PAGE_SEQS;
      let seqs = changed.get(at);
      if (!seqs) {
        seqs = Array.from(this.#page(at).seqs);
        changed.set(at, seqs);
      }
      while (seqs.length < offset) seqs.push(0);
      seqs[offset] = seq;
    }
    const pages = [...this.#pages];
    for (const [at, seqs] of changed) {
      while (pages.length < at) pages.push(EMPTY_PAGE);
      pages[at] = new Page(seqs);
    }
    return new Settled(this.index, pages);
  }

  /** Visits each entry that is higher here than in `other`, in no certain order. Returns true if `visit` has stopped
   *  it. */
  someAbove(other: Settled, visit: Visit): boolean {
    if (other === this) return false;
    const isAlike = other.index === this.index;
    for (let at = 0; at < this.#pages.length; at++) {
      const page = this.#page(at);
      const otherPage = isAlike ? other.#page(at) : EMPTY_PAGE;
      if (page === otherPage || page.size === 0) continue;
      let isEqual = page.size === otherPage.size;
      for (let offset = 0; offset < page.seqs.length; offset++) {
        const seq = page.seqs[offset] as number;
        if (seq === 0) continue;
        const number = at * PAGE_SEQS + offset;
        const otherSeq = isAlike ? otherPage.at(offset) : other.seq(this.index.actorAt(number));
        if (seq !== otherSeq) isEqual = false;
        if (seq > otherSeq && visit(this.index.actorAt(number), seq, otherSeq)) return true;
      }
      if (isEqual) this.#share(other, at);
    }
    return false;
  }

  /** Keeps one of two equal pages. That saves memory, and the next comparison skips the page. */
  #share(other: Settled, at: number): void {
    const page = this.#page(at).uses > other.#page(at).uses ? this.#page(at) : other.#page(at);
    page.uses += 1;
    this.#pages[at] = page;
    other.#pages[at] = page;
  }

  get digest(): VectorDigest {
    if (this.#digest) return this.#digest;
    this.#digest = new VectorDigest();
    for (const [at, page] of this.#pages.entries()) {
      page.digest ??= this.#digestOf(page, at * PAGE_SEQS);
      this.#digest.addSum(page.digest);
    }
    return this.#digest;
  }

  #digestOf({ seqs }: Page, first: number): VectorDigest {
    const digest = new VectorDigest();
    for (let offset = 0; offset < seqs.length; offset++)
      digest.add(this.index.hashAt(first + offset, 0), this.index.hashAt(first + offset, 1), seqs[offset] as number);
    return digest;
  }

  /** The entries, sorted by actor. */
  entries(): [ActorId, number][] {
    const entries: [ActorId, number][] = [];
    if (this.size > 0)
      for (const number of this.index.byName()) {
        const seq = this.at(number);
        if (seq > 0) entries.push([this.index.actorAt(number), seq]);
      }
    return entries;
  }
}
