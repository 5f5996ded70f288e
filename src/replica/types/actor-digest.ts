import type { Settled, VersionVector } from "../../../crdt/index.ts";
import { mixed } from "../../core/kernel/hashing.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../core/kernel/ids.ts";

// A digest of retired actors, by which a node checks that it has exactly the entries that the cluster agreed on.

/** A sum of what some runs of one node wrote, in all partitions. */
export interface ActorDigest {
  /** 64 bits in hex, equal if the vectors are equal. The sum detects accidental differences, not forgery: only members send it. */
  readonly sum: string;
  readonly entries: number;
}

interface Lanes {
  readonly a: number;
  readonly b: number;
  readonly entries: number;
}

export function actorDigestOf(vectors: readonly VersionVector[], node: string, beforeMs: number): ActorDigest {
  let [a, b, entries] = [0, 0, 0];
  for (const [partition, vector] of vectors.entries()) {
    const part = sumOfPart(vector, node, beforeMs);
    if (part.entries === 0) continue;
    a = (a + mixed(part.a, partition)) >>> 0;
    b = (b + mixed(part.b, partition)) >>> 0;
    entries += part.entries;
  }
  return { sum: hex(a) + hex(b), entries };
}

function sumOfPart({ parts }: VersionVector, node: string, beforeMs: number): Lanes {
  const { settled, recent } = parts;
  const isIn = (actor: ActorId): boolean => nodeOfActor(actor) === node && startOfActor(actor) < beforeMs;
  let sum = settled.size === 0 ? ZERO : sumOfSettled(settled, node, beforeMs);
  for (const [actor, seq] of recent) {
    if (!isIn(actor)) continue;
    const settledSeq = settled.seq(actor);
    if (settledSeq > 0) sum = plus(sum, actor, settledSeq, -1);
    sum = plus(sum, actor, seq, 1);
  }
  return sum;
}

function sumOfSettled(settled: Settled, node: string, beforeMs: number): Lanes {
  const { index } = settled;
  let sum = ZERO;
  for (const number of index.runsOf(node)) {
    const seq = index.startAt(number) < beforeMs ? settled.at(number) : 0;
    if (seq > 0) sum = plus(sum, index.actorAt(number), seq, 1);
  }
  return sum;
}

const ZERO: Lanes = { a: 0, b: 0, entries: 0 };

function plus({ a, b, entries }: Lanes, actor: ActorId, seq: number, sign: 1 | -1): Lanes {
  const random = Number.parseInt(actor.slice(-8), 16);
  const [low, high] = [seq >>> 0, Math.floor(seq / 2 ** 32)];
  const laneA = mixed(mixed(random, startOfActor(actor) >>> 0), low) + high;
  const laneB = mixed(mixed(low, random) + high, startOfActor(actor) >>> 0);
  return { a: (a + sign * laneA) >>> 0, b: (b + sign * laneB) >>> 0, entries: entries + sign * seq };
}

function hex(lane: number): string {
  return lane.toString(16).padStart(8, "0");
}
