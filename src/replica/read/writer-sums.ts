import type { Settled } from "../../../crdt/index.ts";
import { utf8 } from "../../kernel/bytes.ts";
import { fnv1a, mixed } from "../../kernel/hashing.ts";
import { type ActorId, nodeOfActor } from "../../kernel/ids.ts";
import { LruMap } from "../../kernel/lru-map.ts";
import type { PartitionSeen } from "../types/records.ts";

// A short form of all vectors of a replica: for each writer, how many dots of its runs they cover in all partitions. A
// writer pushes its entries in one order, so the log of any node leads back to the vectors (log-positions.ts). A hash
// proves that they are the same. Only feed tokens that were issued below feature level 5 have this form.
//
// A feed could send a snapshot in place of reading such a token. But clients also write with their last token
// (`Starling-Seen`), and that write could then replace none of the values that its writer saw.

export interface WriterSums {
  /** By `writerOf`. If there is only ALL_WRITERS, it leads back only in a log that has passed through the same
   *  vectors. */
  readonly dots: ReadonlyMap<number, number>;
  /** Guards against accidental mismatches, not against forgery: tokens have a MAC. */
  readonly hash: readonly [number, number];
}

export const ALL_WRITERS = 0;

interface ActorHashes {
  readonly writer: number;
  readonly seed: number;
}

/** A cache, because each token looks up each actor in each partition. */
const actors = new LruMap<ActorId, ActorHashes>(4_096);

function hashesOf(actor: ActorId): ActorHashes {
  let hashes = actors.get(actor);
  if (!hashes) {
    hashes = { writer: 1 + fnv1a(utf8(nodeOfActor(actor))), seed: fnv1a(utf8(actor)) };
    actors.set(actor, hashes, 1);
  }
  return hashes;
}

/** A number for the actor's node. Two nodes with the same number count as one writer. */
export function writerOf(actor: ActorId): number {
  return hashesOf(actor).writer;
}

class Tally {
  readonly dots = new Map<number, number>();
  low = 0;
  high = 0;

  note(actor: ActorId, seq: number, sign: 1 | -1): void {
    if (seq === 0) return;
    const { writer, seed } = hashesOf(actor);
    this.addDots(writer, sign * seq);
    this.low = (this.low + sign * mixed(seed, seq >>> 0)) >>> 0;
    this.high = (this.high + sign * mixed(mixed(seq >>> 0, writer >>> 0), seed)) >>> 0;
  }

  addDots(writer: number, dots: number): void {
    this.dots.set(writer, (this.dots.get(writer) ?? 0) + dots);
  }
}

/** The settled entries of a vector never change, and each restart adds some. */
const ofSettled = new WeakMap<Settled, Tally>();

function tallyOf(settled: Settled): Tally {
  let tally = ofSettled.get(settled);
  if (!tally) {
    tally = new Tally();
    for (const [actor, seq] of settled.entries()) tally.note(actor, seq, 1);
    ofSettled.set(settled, tally);
  }
  return tally;
}

export function writerSumsOf(seen: readonly PartitionSeen[]): WriterSums {
  const all = new Tally();
  let low = 0;
  let high = 0;
  for (const { partition, vector } of seen) {
    if (vector.size === 0) continue;
    const { settled, recent } = vector.parts;
    const settledTally = tallyOf(settled);
    for (const [writer, dots] of settledTally.dots) all.addDots(writer, dots);
    all.low = settledTally.low;
    all.high = settledTally.high;
    for (const [actor, seq] of recent) {
      all.note(actor, settled.seq(actor), -1);
      all.note(actor, seq, 1);
    }
    low = (low + mixed(all.low, partition)) >>> 0;
    high = (high + mixed(all.high, partition)) >>> 0;
  }
  return { dots: all.dots, hash: [low, high] };
}
