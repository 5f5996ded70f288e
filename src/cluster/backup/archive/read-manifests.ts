import { InputError } from "../../../kernel/assert.ts";
import { mapConcurrently } from "../../../runtime/async/map-concurrently.ts";
import type { Archive } from "./archive.ts";
import type { StoredManifest } from "./manifest.ts";

// Reads an archive's manifests and collects errors, so that one damaged manifest doesn't hide the others.

/** What is wrong with an archive. */
export interface Finding {
  readonly kind: "missing" | "damaged" | "gap" | "wrong-key" | "other-data";
  /** The file's path in the target; null if the finding is not about a single file. */
  readonly file: string | null;
  readonly detail: string;
  /** Set if the file belongs only to backups from before the last full backup, so later times can be restored. */
  readonly isSuperseded?: true;
}

const KINDS: Readonly<Record<string, Finding["kind"]>> = {
  "backup-missing": "missing",
  "backup-file-missing": "missing",
  "wrong-backup-key": "wrong-key",
  "backup-gap": "gap",
};

export function findingOf(error: unknown, file: string | null): Finding {
  if (!(error instanceof InputError)) throw error;
  return { kind: KINDS[error.slug] ?? "damaged", file, detail: error.message };
}

/** Returns all manifests that can be read, the oldest first, and what is wrong with the others. */
export async function readAll(
  archive: Archive,
): Promise<{ readonly manifests: readonly StoredManifest[]; readonly damaged: readonly Finding[] }> {
  const damaged: Finding[] = [];
  const manifests = await mapConcurrently(await archive.names(), async (name) => {
    try {
      return [await archive.manifest(name)];
    } catch (error) {
      damaged.push(findingOf(error, archive.pathOfManifest(name)));
      return [];
    }
  });
  return { manifests: manifests.flat(), damaged };
}
