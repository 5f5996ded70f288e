import type { ActorIndex, PartitionState } from "../../../crdt/index.ts";
import { VersionVector } from "../../../crdt/index.ts";
import { fromBase64Url, Reader, toBase64Url, Writer } from "../../kernel/bytes.ts";
import type { Commit } from "../../storage/store.ts";

// The checkpoint of a snapshot installation, so that it resumes after a crash: the snapshot's vector, and the leaves
// that are done.

// Stored names call a snapshot a "copy".
const nameOf = (partition: number): string => `copy/${partition}`;
/** If this setting has a value, it replaces the vector in the checkpoint. */
const nameOfVector = (partition: number): string => `copy/${partition}/vector`;

/** Where a commit puts the vector. A vector of an old cluster is larger than the rows of one commit, so the first commit
 *  writes it "beside" the checkpoint, and the later ones know that it is "saved". Levels below 5 have stored it inside. */
export type VectorPlace = "beside" | "saved";

export function snapshotCheckpoint(
  partition: number,
  { ahead }: PartitionState,
  place: VectorPlace,
): Commit["settings"] {
  const [vector] = ahead?.values() ?? [];
  if (!ahead || !vector) return [nameOf(partition), nameOfVector(partition)].map((name) => ({ name, value: "" }));
  const out = new Writer();
  new VersionVector().write(out);
  out.uint(ahead.size);
  for (const leaf of ahead.keys()) out.uint(leaf);
  const checkpoint = { name: nameOf(partition), value: toBase64Url(out.finish()) };
  if (place !== "beside") return [checkpoint];
  return [checkpoint, { name: nameOfVector(partition), value: toBase64Url(vector.encode()) }];
}

export function readSnapshotCheckpoint(
  settings: ReadonlyMap<string, string>,
  partition: number,
  actors: ActorIndex,
): Pick<PartitionState, "ahead"> {
  const checkpoint = settings.get(nameOf(partition));
  const beside = settings.get(nameOfVector(partition));
  if (!checkpoint) return {};
  const input = new Reader(fromBase64Url(checkpoint));
  const inside = VersionVector.read(input, actors);
  const vector = beside ? VersionVector.decode(fromBase64Url(beside), actors) : inside;
  const leaves = Array.from({ length: input.count(1) }, () => input.uint());
  input.end();
  return { ahead: new Map(leaves.map((leaf) => [leaf, vector])) };
}
