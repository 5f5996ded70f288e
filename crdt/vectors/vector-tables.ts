import { InputError } from "../../src/kernel/assert.ts";
import { compareText, Reader, Writer } from "../../src/kernel/bytes.ts";
import { type ActorId, parseActorId } from "../../src/kernel/ids.ts";
import type { ActorIndex } from "./actor-index.ts";
import { packActors, packVectors, unpackActors, unpackVectors } from "./packed-vectors.ts";
import { VersionVector } from "./version-vector.ts";

// Exact vectors for a reader that has no replica to fill in a short form, such as a restore. The table of runs is
// stored once, and each later vector as its difference from that table.

/** Packs vectors together with the names of their runs. Returns the names, and then one part for each vector. */
export function packTable(index: ActorIndex, vectors: readonly VersionVector[]): Uint8Array[] {
  const parts = vectors.map((vector) => packVectors(index, [vector]));
  return [packActors(index), ...parts];
}

/** Throws InputError if the parts are malformed. @param index for the result. It may number the runs differently than
 *  the table */
export function unpackTable(index: ActorIndex, [names, ...parts]: readonly Uint8Array[]): VersionVector[] {
  if (!names) throw new InputError("bad-encoding", "a table of runs has no names");
  const own = unpackActors(names);
  const actors = Array.from({ length: own.size }, (_, number) => own.actorAt(number));
  index.addAll(actors);
  const numbers = actors.map((actor) => index.add(actor));
  return parts.map((part) => {
    const [vector = new VersionVector()] = unpackVectors(own, part);
    const seqs = new Array<number>(index.size).fill(0);
    for (let at = 0; at < numbers.length; at++) seqs[numbers[at] as number] = vector.seqAt(own, at);
    return VersionVector.of(index, seqs);
  });
}

/** The entries in which a vector differs from `base`. A seq may be lower than in `base`, and is 0 for a run that only
 *  `base` has. Equal vectors give equal bytes, and the difference from an empty vector is the long form. */
export function encodeDifference(vector: VersionVector, base: VersionVector): Uint8Array {
  const actors = [...vector.missingFrom(base), ...base.missingFrom(vector)].map(({ actor }) => actor);
  const out = new Writer().uint(actors.length);
  for (const actor of actors.sort(compareText)) out.text(actor).uint(vector.seq(actor));
  return out.finish();
}

/** Throws InputError if the bytes are malformed. */
export function decodeDifference(bytes: Uint8Array, base: VersionVector): VersionVector {
  const input = new Reader(bytes);
  const changes = new Map<ActorId, number>();
  for (let left = input.count(3); left > 0; left--) changes.set(parseActorId(input.text()), input.uint());
  input.end();
  return base.with(changes);
}
