import type { ActorIndex, VersionVector } from "../../../crdt/index.ts";
import { mixed } from "../../kernel/hashing.ts";
import { nodeOfActor, startOfActor } from "../../kernel/ids.ts";
import { randomOfActor } from "./abbreviated-actors.ts";

// A digest of retired actors, by which a node checks that it has exactly the entries that the cluster agreed on.

/** A sum of what some runs of one node wrote, in all partitions. */
export interface ActorDigest {
  /** 64 bits in hex, equal if the vectors are equal. The sum detects accidental differences, not forgery: only members
   *  send it. */
  readonly sum: string;
  readonly entries: number;
}

/** The runs of one node in an index, with what their names contribute to the sum. */
interface IndexedRuns {
  readonly index: ActorIndex;
  readonly runs: readonly { readonly number: number; readonly random: number; readonly startMs: number }[];
}

class Lanes {
  a = 0;
  b = 0;
  entries = 0;

  add(random: number, startMs: number, seq: number, sign: 1 | -1): void {
    if (seq === 0) return;
    const low = seq >>> 0;
    const high = Math.floor(seq / 2 ** 32);
    this.a = (this.a + sign * (mixed(mixed(random, startMs >>> 0), low) + high)) >>> 0;
    this.b = (this.b + sign * mixed(mixed(low, random) + high, startMs >>> 0)) >>> 0;
    this.entries += sign * seq;
  }
}

export function actorDigestOf(vectors: readonly VersionVector[], node: string, beforeMs: number): ActorDigest {
  let a = 0;
  let b = 0;
  let entries = 0;
  let indexed: IndexedRuns | undefined;
  for (const [partition, { parts }] of vectors.entries()) {
    const { settled, recent } = parts;
    if (indexed?.index !== settled.index) indexed = runsIn(settled.index, node, beforeMs);
    const part = new Lanes();
    for (const { number, random, startMs } of indexed.runs) part.add(random, startMs, settled.at(number), 1);
    for (const [actor, seq] of recent) {
      if (nodeOfActor(actor) !== node || startOfActor(actor) >= beforeMs) continue;
      part.add(randomOfActor(actor), startOfActor(actor), settled.seq(actor), -1);
      part.add(randomOfActor(actor), startOfActor(actor), seq, 1);
    }
    if (part.entries === 0) continue;
    a = (a + mixed(part.a, partition)) >>> 0;
    b = (b + mixed(part.b, partition)) >>> 0;
    entries += part.entries;
  }
  return { sum: hex(a) + hex(b), entries };
}

function runsIn(index: ActorIndex, node: string, beforeMs: number): IndexedRuns {
  const runs = index
    .runsOf(node)
    .filter((number) => index.startAt(number) < beforeMs)
    .map((number) => ({ number, random: randomOfActor(index.actorAt(number)), startMs: index.startAt(number) }));
  return { index, runs };
}

function hex(lane: number): string {
  return lane.toString(16).padStart(8, "0");
}
