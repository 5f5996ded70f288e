import { VersionVector } from "../../../../crdt/index.ts";
import { fromBase64 } from "../../../core/kernel/bytes.ts";
import { type ActorId, nodeOfActor, startOfActor } from "../../../core/kernel/ids.ts";
import type { Manifest } from "./manifest.ts";

/** Returns the nodes whose writes from before a time may be among the changes that are missing after these backups. A node that was cut off
 *  brings its writes late, so a gap in the archive can take changes from moments long before it.
 *  @param manifests the backups before the gap, sorted by time
 *  @param actors the authors of the missing changes */
export function lateWriters(manifests: readonly Manifest[], actors: Iterable<ActorId>, atMs: number): string[] {
  const nodes = new Set<string>([...actors].filter((actor) => startOfActor(actor) <= atMs).map(nodeOfActor));
  return [...nodes].filter((node) => !hasWritesUpTo(manifests, node, atMs)).sort();
}

/** True if these backups have all that a node wrote up to this time. */
export function hasWritesUpTo(manifests: readonly Manifest[], node: string, atMs: number): boolean {
  const last = manifests.at(-1);
  return manifests.some((manifest) => {
    if (manifest.atMs < atMs || !last) return false;
    if (manifest.node === node) return true;
    const { heardMs = null, behindEntries = null } = manifest.owners.find((owner) => owner.node === node) ?? {};
    if (heardMs === null || heardMs < atMs || behindEntries === null) return false;
    // Under load some entries are always on their way. They come with the following backups.
    return behindEntries === 0 || entriesOf(last, node) - entriesOf(manifest, node) >= behindEntries;
  });
}

/** How many changes of a node the archive has with this backup. */
function entriesOf({ partitions }: Manifest, node: string): number {
  return partitions
    .flatMap(({ to }) => VersionVector.decode(fromBase64(to)).entries())
    .reduce((sum, [actor, seq]) => sum + (nodeOfActor(actor) === node ? seq : 0), 0);
}
