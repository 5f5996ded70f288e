import { InputError } from "../../../kernel/assert.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Archive, ShardBackups, ShardName } from "./archive.ts";
import { newestConfigured } from "./chain.ts";
import type { Manifest, StoredManifest } from "./manifest.ts";

// Finds which shards have backups in some targets, so that a missing shard is noticed.

/** A shard that has backups. `newest` is its newest backup, or null if that backup's manifest is damaged. */
export interface FoundShard extends ShardBackups {
  readonly newest: StoredManifest | null;
  /** True if the cluster has removed the shard's home since. */
  readonly isRemoved: boolean;
  /** Set if its home is being resharded, and no bucket lives in its generation. */
  readonly isVacant?: true;
}

/** Which shards of a cluster have backups in the given targets. */
export interface Coverage {
  readonly found: readonly FoundShard[];
  /** Shards of the newest configuration that need a backup and have none there. */
  readonly lacking: readonly ShardName[];
}

/** Needs no key, because manifests name the homes. @param manifests those of `archive` itself, sorted by time */
export async function coverageOf(archive: Archive, manifests: readonly StoredManifest[]): Promise<Coverage> {
  const shards = await mapConcurrently(await archive.shards(), async (shard) => {
    const newest = await archive
      .ofShard(shard)
      .manifest(shard.names.at(-1) ?? "")
      .catch((error: unknown) => {
        if (!(error instanceof InputError)) throw error;
        return null;
      });
    return { ...shard, newest };
  });
  const newest = [manifests[newestConfigured(manifests)], ...shards.map((shard) => shard.newest)];
  const [first, ...others] = newest.flatMap((manifest) => manifest ?? []);
  const { homes = [] } = others.reduce((a, b) => (a && isNewer(b, a) ? b : a), first) ?? {};
  const wanted = homes.flatMap(({ home, first: number, shards: count }) =>
    Array.from({ length: count }, (_, index) => ({ name: `${home}.${index}`, number: number + index })),
  );
  const [needed, present] = [wanted, shards].map((all) => new Set(all.map(({ number }) => number)));
  const isVacant = (number: number): boolean =>
    homes.some((home) => home.isVacant && number >= home.first && number < home.first + home.shards);
  return {
    found: shards.map((shard) => ({
      ...shard,
      isRemoved: !needed?.has(shard.number),
      ...(isVacant(shard.number) && { isVacant: true as const }),
    })),
    lacking: wanted.filter(({ number }) => !present?.has(number) && !isVacant(number)),
  };
}

/** True if the first backup has a later version of the configuration than the second. */
export function isNewer({ configuration: a }: Manifest, { configuration: b }: Manifest): boolean {
  return a !== undefined && (b === undefined || (a.founding === b.founding && a.version > b.version));
}

/** Formats shards as in `eu.0-15, us.3`, a form that commands accept too. @param shards sorted by their numbers */
export function shardsText(shards: readonly ShardName[]): string {
  const runs: { readonly name: string; readonly home: string; last: ShardName }[] = [];
  for (const shard of shards) {
    const [run, [home = ""]] = [runs.at(-1), shard.name.split(".")];
    if (run?.home === home && run.last.number + 1 === shard.number) run.last = shard;
    else runs.push({ name: shard.name, home, last: shard });
  }
  return runs.map(({ name, last }) => (name === last.name ? name : `${name}-${last.name.split(".")[1]}`)).join(", ");
}

export function lackingText(shards: readonly ShardName[]): string {
  return `no backup of ${shardsText(shards)} is in the given places: the holders of a shard write it to their own backup.to, so name that place with one more --from`;
}
