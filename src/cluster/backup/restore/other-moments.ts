import { InputError } from "../../../kernel/assert.ts";
import type { Manifest } from "../archive/manifest.ts";

// Finds a time to suggest when the requested time can't be restored. During a resharding, buckets switch faster than shards are backed up,
// so a time that suits one shard may be refused for another. Each time is therefore tested with a plan before it is suggested.

/** Each attempt reads the manifests of all shards. */
const RECENT_MAX = 4;
const TIME_DEPENDENT_ERRORS: ReadonlySet<string> = new Set([
  "backup-gap",
  "backup-lacks-shards",
  "before-first-backup",
]);

/** A refusal of the restore time. Its advice suggests times that avoid this refusal's reason, but that may fail for other reasons. */
export class RefusedMoment extends InputError {
  readonly reason: string;
  readonly timesMs: readonly number[];

  constructor(reason: string, advice: string, timesMs: readonly number[]) {
    super("backup-gap", `${reason}: ${advice}`);
    this.reason = reason;
    this.timesMs = timesMs;
  }
}

/** Returns the error to throw instead, which suggests only times that can be planned.
 *  @param earlier the backups of `everywhere` from before the refused time, sorted by time */
export async function withWorkingTime(
  error: unknown,
  earlier: readonly Manifest[],
  planAt: (atMs: number) => Promise<unknown>,
): Promise<unknown> {
  if (!(error instanceof InputError && TIME_DEPENDENT_ERRORS.has(error.slug))) return error;
  const { reason, timesMs } = error instanceof RefusedMoment ? error : { reason: error.message, timesMs: [] };
  const working: number[] = [];
  const attempt = async (atMs: number): Promise<void> => {
    try {
      await planAt(atMs);
      working.push(atMs);
    } catch (refusal) {
      if (!(refusal instanceof InputError)) throw refusal;
    }
  };
  for (const atMs of timesMs) await attempt(atMs);
  if (working.length > 0 && working.length === timesMs.length) return error;
  for (const atMs of candidatesIn(earlier)) if (working.length === 0) await attempt(atMs);
  const [suggestedMs] = working;
  const advice =
    suggestedMs === undefined ? "" : `. A time that can be restored: --at ${new Date(suggestedMs).toISOString()}`;
  return new InputError(error.slug, reason + advice);
}

/** The newest backups, and the last ones before a generation began, got its first bucket, or ended. Newest first. */
function candidatesIn(manifests: readonly Manifest[]): number[] {
  const homes = manifests.map((manifest) => JSON.stringify(manifest.homes));
  const beforeChanges = manifests.slice(0, -1).filter((_, at) => homes[at] !== homes[at + 1]);
  const timesMs = [manifests, beforeChanges].flatMap((some) => some.slice(-RECENT_MAX).map(({ atMs }) => atMs));
  return [...new Set(timesMs)].sort((a, b) => b - a);
}
