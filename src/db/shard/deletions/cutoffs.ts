import { z } from "zod";
import type { VersionVector } from "../../../../crdt/index.ts";
import { type ActorId, nodeOfActor, parseActorId, startOfActor } from "../../../kernel/ids.ts";

// Which values a deletion job covers. A node's writes are ordered by run, and within a run by sequence number. So one cutoff for each node
// divides its writes into those that the job deletes and those that stay, however many runs the node has had.
//
//   us accepts a comment (seq 7) during a network partition, and eu starts a job
//   the partition heals; us receives the job, and records the cutoff 7
//   us accepts another comment (seq 8)             the job deletes 7, and keeps 8
//
// Invariant: no value is covered that its node accepted after it had learned of the job (I4).

/** Covers the earlier runs of the actor's node, and this run up to a sequence number in each partition. Without `seqs`, all of the run. */
export const cutoffSchema = z.object({
  actor: z.string().transform(parseActorId),
  seqs: z.array(z.int()).exactOptional(),
});
export type Cutoff = z.infer<typeof cutoffSchema>;

export function cutoffOf(actor: ActorId, vectors: readonly VersionVector[]): Cutoff {
  return { actor, seqs: vectors.map((vector) => vector.seq(actor)) };
}

/** A cutoff for each node that has written something of these vectors.
 *  @param mayWrite false for a node whose last run has ended, so that its cutoff needs no numbers */
export function cutoffsIn(vectors: readonly VersionVector[], mayWrite: (node: string) => boolean): Cutoff[] {
  const latest = new Map<string, ActorId>();
  for (const vector of vectors)
    for (const [actor] of vector.entries()) {
      const known = latest.get(nodeOfActor(actor));
      if (!known || startOfActor(known) < startOfActor(actor)) latest.set(nodeOfActor(actor), actor);
    }
  return [...latest].map(([node, actor]) => (mayWrite(node) ? cutoffOf(actor, vectors) : { actor }));
}

/** By node: its cutoff, or "all" if it has left without one. Nothing of any other node is covered. */
export type Coverage = ReadonlyMap<string, Cutoff | "all">;

/** The part of a partition's vector that is covered. */
export function coveredPart(vector: VersionVector, partition: number, coverage: Coverage): VersionVector {
  const lowered = new Map<ActorId, number>();
  for (const [actor, seq] of vector.entries()) {
    const last = lastCovered(actor, partition, coverage.get(nodeOfActor(actor)));
    if (last < seq) lowered.set(actor, last);
  }
  return vector.with(lowered);
}

function lastCovered(actor: ActorId, partition: number, cutoff: Cutoff | "all" | undefined): number {
  if (cutoff === undefined) return 0;
  if (cutoff === "all" || startOfActor(actor) < startOfActor(cutoff.actor)) return Number.POSITIVE_INFINITY;
  if (actor !== cutoff.actor) return 0;
  return cutoff.seqs ? (cutoff.seqs[partition] ?? 0) : Number.POSITIVE_INFINITY;
}
