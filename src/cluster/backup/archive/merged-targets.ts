import { type Target, TargetError } from "../../../runtime/env/backup-target.ts";

// A read-only union of backup targets, for restores from backups that lie in several places.

/** Several places as one, for reading. Files are named by their content, so it doesn't matter from which place one comes, and backups from
 *  two places join like those of two nodes. */
export function mergeTargets(targets: readonly Target[]): Target {
  const [only, ...others] = targets;
  if (only && others.length === 0) return only;
  const refuse = (): Promise<never> => Promise.reject(new TargetError("several places can only be read"));
  /** The place in which a replica's last file was found. Asking each place for each file would double the requests. */
  const last = new Map<string, Target>();
  return {
    put: refuse,
    remove: refuse,
    async get(name) {
      const folder = name.split("/").slice(0, -2).join("/");
      for (const target of new Set([last.get(folder) ?? [], targets].flat())) {
        const bytes = await target.get(name);
        if (bytes === null) continue;
        last.set(folder, target);
        return bytes;
      }
      return null;
    },
    async *list(folder) {
      const seen = new Set<string>();
      for (const target of targets)
        for await (const file of target.list(folder))
          if (!seen.has(file.name)) {
            seen.add(file.name);
            yield file;
          }
    },
  };
}
