import { InputError } from "../../src/kernel/assert.ts";
import { Reader, Writer } from "../../src/kernel/bytes.ts";
import { type ActorId, type NodeId, nodeOfActor, parseActorId } from "../../src/kernel/ids.ts";
import { ActorIndex } from "./actor-index.ts";
import { VersionVector } from "./version-vector.ts";

// The packed form of version vectors, for disks and backups. The names of the runs are stored once, and each vector is
// a list of seqs in the order of these names.

/** The actors of an index in the order of their numbers. An actor's node is written out only the first time. */
export function packActors(index: ActorIndex): Uint8Array {
  const out = new Writer().uint(index.size);
  const nodes = new Map<NodeId, number>();
  for (let number = 0; number < index.size; number++) {
    const actor = index.actorAt(number);
    const node = nodeOfActor(actor);
    const known = nodes.get(node);
    out.uint(known ?? nodes.size);
    if (known === undefined) {
      nodes.set(node, nodes.size);
      out.text(node);
    }
    out.text(actor.slice(node.length));
  }
  return out.finish();
}

/** Throws InputError if the bytes are malformed. */
export function unpackActors(bytes: Uint8Array): ActorIndex {
  const input = new Reader(bytes);
  const index = new ActorIndex();
  const nodes: string[] = [];
  for (let number = 0, count = input.count(2); number < count; number++) {
    const at = input.uint();
    if (at === nodes.length) nodes.push(input.text());
    // `join` makes one flat string, which takes half the memory of a concatenation.
    if (at >= nodes.length || index.add(parseActorId([nodes[at], input.text()].join(""))) !== number) throw malformed();
  }
  input.end();
  return index;
}

/** Packs vectors that are nearly equal, such as a partition's vector and the floor of its log: the first one in full,
 *  and each other one as its difference from the first. This may add actors to the index, so call `packActors`
 *  afterwards. */
export function packVectors(index: ActorIndex, vectors: readonly VersionVector[]): Uint8Array {
  const [first = new VersionVector(), ...others] = vectors.map((vector) => vector.indexedBy(index));
  const out = new Writer().uint(index.size);
  for (let number = 0; number < index.size; number++) out.uint(first.seqAt(index, number));
  for (const other of others) {
    const differing = [...first.missingFrom(other), ...other.missingFrom(first)];
    out.uint(differing.length);
    for (const { actor } of differing) out.uint(index.add(actor)).uint(other.seq(actor));
  }
  return out.finish();
}

/** Throws InputError if the bytes are malformed. */
export function unpackVectors(index: ActorIndex, bytes: Uint8Array): VersionVector[] {
  const input = new Reader(bytes);
  const seqs: number[] = [];
  for (let left = input.count(1); left > 0; left--) seqs.push(input.uint());
  if (seqs.length > index.size) throw malformed();
  const first = VersionVector.of(index, seqs);
  const vectors = [first];
  while (input.left > 0) {
    const changes = new Map<ActorId, number>();
    for (let left = input.count(2); left > 0; left--) {
      const number = input.uint();
      if (number >= index.size) throw malformed();
      changes.set(index.actorAt(number), input.uint());
    }
    vectors.push(first.with(changes));
  }
  return vectors;
}

function malformed(): InputError {
  return new InputError("bad-encoding", "malformed packed version vectors");
}
