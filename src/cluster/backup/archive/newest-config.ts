import type { Manifest } from "./manifest.ts";

// Chooses the backup whose configuration is the latest, without trusting the nodes' clocks.

/** Returns the place of the backup with the newest configuration. Times don't tell: a node whose clock was ahead made a backup that seems to
 *  be the newest for a long time. So the version of the configuration decides among the backups that no other one goes on from. Only among
 *  these, because versions go back when a cluster is recovered from a node that was behind.
 *  @param manifests sorted by time */
export function newestConfigured(manifests: readonly (Manifest & { readonly name?: string })[]): number {
  const continued = new Set(manifests.map(({ before }) => before));
  const ends = [...manifests.entries()].filter(([, { name }]) => name === undefined || !continued.has(name));
  let newest = ends.at(-1)?.[0] ?? manifests.length - 1;
  let known = manifests[newest]?.configuration;
  for (const [at, { configuration }] of ends.reverse())
    if (known && configuration?.founding === known.founding && configuration.version > known.version)
      [newest, known] = [at, configuration];
  return newest;
}
