import type { Target } from "../../../runtime/env/backup-target.ts";
import type { Archive } from "./archive.ts";
import { missingObjectsText } from "./manifest.ts";
import { mergeTargets } from "./merged-targets.ts";
import { type Finding, readAll } from "./read-manifests.ts";
import { coverageOf, type FoundShard, lackingText } from "./shards.ts";
import { type Depth, type Verified, verifyArchive } from "./verify.ts";

// Verifies the backups of a whole cluster, over all its shards and targets.

export interface VerifiedShard
  extends Pick<Verified, "backups" | "fromMs" | "toMs" | "lost" | "lackingObjects">,
    Pick<FoundShard, "isVacant"> {
  readonly shard: string;
  readonly number: number;
  /** True if the cluster has removed the shard's home since. */
  readonly isRemoved: boolean;
}

/** Counts and findings cover all data. The times refer to the data that every node holds. `lackingObjects` leaves out removed shards,
 *  whose last backups are not among the cluster's newest. */
export interface VerifiedCluster extends Verified {
  /** Absent if the cluster never had a home. */
  readonly shards?: readonly VerifiedShard[];
}

/** Checks each replica's archive in each target, and that each shard is in some target. Each target is checked on its own, because
 *  `backup.keep` is applied to each target on its own. @param places the targets, by their names */
export async function verifyCluster(
  archive: Archive,
  places: ReadonlyMap<string, Target>,
  depth: Depth,
): Promise<VerifiedCluster> {
  const verifyInAllPlaces = async (of: (root: Archive) => Archive): Promise<Verified> => {
    const parts: Verified[] = [];
    for (const [place, target] of places) {
      const placeArchive = of(archive.in(target));
      const about = [
        ...(places.size > 1 ? [place] : []),
        ...(placeArchive.folder === archive.folder ? [] : [placeArchive.replica]),
      ];
      const { findings, ...rest } = await verifyArchive(placeArchive, depth);
      const labelled = findings.map((finding) => ({ ...finding, detail: [...about, finding.detail].join(": ") }));
      parts.push({ ...rest, findings: labelled });
    }
    return combine(parts);
  };
  const everywhere = await verifyInAllPlaces((root) => root);
  const all = archive.in(mergeTargets([...places.values()]));
  const { found, lacking } = await coverageOf(all, (await readAll(all)).manifests);
  const incomplete = incompleteIn(everywhere, "the newest backup");
  if (found.length + lacking.length === 0) return { ...everywhere, findings: [...everywhere.findings, ...incomplete] };
  let missingObjects = everywhere.missingObjects ?? 0;
  const [parts, shards]: [Verified[], VerifiedShard[]] = [[everywhere], []];
  const unheard = [...(everywhere.unheard ?? [])];
  for (const shard of found) {
    const verified = await verifyInAllPlaces((root) => root.ofShard(shard));
    const { backups, fromMs, toMs, lost, lackingObjects } = verified;
    parts.push(verified);
    const { name, number, isRemoved, isVacant } = shard;
    // A removed shard's last backup remains its newest forever, and later backups have its records in other shards.
    if (!isRemoved) unheard.push(...(verified.unheard ?? []));
    if (!isRemoved && !isVacant) {
      incomplete.push(...incompleteIn(verified, `the newest backup of ${name}`));
      missingObjects += verified.missingObjects ?? 0;
    }
    shards.push({
      shard: name,
      number,
      isRemoved,
      ...(isVacant && { isVacant }),
      backups,
      fromMs,
      toMs,
      lost,
      ...(lackingObjects && { lackingObjects }),
    });
  }
  const { backups, files, sizeBytes, findings, uncheckedChunks } = combine(parts);
  const missing = lacking.length === 0 ? [] : [{ kind: "missing", file: null, detail: lackingText(lacking) } as const];
  const lackingObjects = lackingIn([everywhere, ...shards.filter(({ isRemoved }) => !isRemoved)]);
  return {
    ...everywhere,
    ...(lackingObjects > 0 && { lackingObjects }),
    ...(missingObjects > 0 && { missingObjects }),
    ...(unheard.length > 0 && { unheard }),
    ...(uncheckedChunks && { uncheckedChunks }),
    backups,
    files,
    sizeBytes,
    findings: [...findings, ...missing, ...incomplete],
    shards,
  };
}

function incompleteIn({ missingObjects }: Verified, backup: string): Finding[] {
  return missingObjects
    ? [{ kind: "missing", file: null, detail: `${backup}: ${missingObjectsText(missingObjects)}` }]
    : [];
}

export function lackingIn(parts: readonly Pick<Verified, "lackingObjects">[]): number {
  return parts.reduce((sum, part) => sum + (part.lackingObjects ?? 0), 0);
}

function combine(parts: readonly Verified[]): Verified {
  const sum = (of: "backups" | "files" | "sizeBytes"): number => parts.reduce((all, part) => all + part[of], 0);
  const times = (of: "fromMs" | "toMs"): number[] => parts.flatMap((part) => part[of] ?? []).sort((a, b) => a - b);
  const lackingObjects = Math.max(0, ...parts.map((part) => part.lackingObjects ?? 0));
  const uncheckedChunks = parts.reduce((all, part) => all + (part.uncheckedChunks ?? 0), 0);
  // The target with the newest backup has the most current information.
  const [newest] = parts.toSorted((a, b) => (b.toMs ?? 0) - (a.toMs ?? 0));
  return {
    ...(newest?.missingObjects && { missingObjects: newest.missingObjects }),
    ...(newest?.unheard && { unheard: newest.unheard }),
    ...(lackingObjects > 0 && { lackingObjects }),
    ...(uncheckedChunks > 0 && { uncheckedChunks }),
    backups: sum("backups"),
    files: sum("files"),
    sizeBytes: sum("sizeBytes"),
    fromMs: times("fromMs")[0] ?? null,
    toMs: times("toMs").at(-1) ?? null,
    lost: parts.flatMap(({ lost }) => lost),
    findings: parts.flatMap(({ findings }) => findings),
  };
}
