import { ActorIndex, lastSeq, ShortVectors, VersionVector } from "../../../crdt/index.ts";
import { equalBytes } from "../../../src/kernel/bytes.ts";
import type { Commit } from "../../../src/storage/store.ts";
import type { DiskState } from "./disk-state.ts";
import type { Violations } from "./history.ts";

/** What a node counts as acknowledged by a peer, that peer must have had: logs are cut by it. */
export function checkAcks(
  node: string,
  { acks }: Commit,
  disks: { disk(node: string): DiskState },
  violations: Violations,
): void {
  const disk = disks.disk(node);
  for (const { peer, partition, vector } of acks) {
    const at = `${peer} ${partition}`;
    const known = disk.acks.get(at);
    if (vector === null || vector.length <= 1 || (known && equalBytes(known, vector))) continue;
    disk.acks.set(at, vector);
    const acknowledged = ShortVectors.isShort(vector)
      ? ShortVectors.decode(vector).listedOf(new ActorIndex(), 0)
      : VersionVector.decode(vector);
    for (const write of disks.disk(peer).missing)
      if (write.partition === partition && acknowledged.seq(write.entry.actor) >= lastSeq(write.entry))
        violations.add("acknowledgements are true", `${node} thinks that ${peer} has ${write.name}`);
  }
}
