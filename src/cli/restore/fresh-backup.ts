import { nodesSinceText } from "../../cluster/backup/archive/coverage.ts";
import type { ReplicaShortfall } from "../../cluster/backup/restore/bucket-locations.ts";
import { CliError, EXIT } from "../framework/exit.ts";

/** A backup that was running already may be too old, and under load the last writes of other nodes come with the next one. */
const BACKUPS_MAX = 4;
const PAUSE_MS = 1_000;

export interface FreshBackupOptions {
  /** Infinity: the time of the newest backup. */
  readonly atMs: number;
  /** Reads the archive anew. */
  readonly shortfalls: () => Promise<readonly ReplicaShortfall[]>;
  /** Lets the living cluster make a backup. Returns where it went, and why a part of it failed. Throws a CliError if it is refused. */
  readonly backUp: () => Promise<{ readonly to: string; readonly reason: string | null }>;
  /** Why the archive can't show a backup that went to this place; null if the place is another one, and nothing else is wrong. */
  readonly whyHidden?: (to: string) => Promise<string | null>;
  readonly pause: (ms: number) => Promise<void>;
}

/** Asks for backups until the archive has all writes up to the moment. Returns null if it has them, and else why it hasn't. */
export async function coverMoment({
  atMs,
  shortfalls,
  backUp,
  whyHidden,
  pause,
}: FreshBackupOptions): Promise<string | null> {
  let [short] = await shortfalls();
  // A fresh backup would become the newest one, and so change the moment.
  if (short && !Number.isFinite(atMs)) return `${lackText(short)}. Name a time with --at: then a fresh backup can help`;
  for (let made = 1; short; made++) {
    const before = short;
    const run = await backUp().catch((error: unknown) => {
      if (error instanceof CliError && error.exitCode !== EXIT.unreachable) return { to: "", reason: error.message };
      throw error;
    });
    [short] = await shortfalls();
    if (!short) break;
    const isUnseen = run.reason === null && isSame(before, short);
    const why =
      (isUnseen ? await whyHidden?.(short.isShard ? "" : run.to) : null) ?? whyNoMore(before, short, run, made);
    if (why !== null) return `${lackText(short)}, and ${why}`;
    await pause(PAUSE_MS);
  }
  return null;
}

function isSame(before: ReplicaShortfall, after: ReplicaShortfall): boolean {
  return before.replica === after.replica && before.newestMs === after.newestMs;
}

/** Null if another backup may help. */
function whyNoMore(
  before: ReplicaShortfall,
  short: ReplicaShortfall,
  { to, reason }: Awaited<ReturnType<FreshBackupOptions["backUp"]>>,
  made: number,
): string | null {
  if (isSame(before, short) && reason !== null)
    return `the cluster made no fresh backup: ${reason}. Make one in that place (starling backup now, perhaps with --to), or name an earlier time`;
  if (isSame(before, short))
    return (
      `the fresh backup went to another archive (${short.isShard ? "backup.to of the shard's holders" : to}). ` +
      "Name that place with --from, or name an earlier time"
    );
  const away = short.without.filter(({ isLinked }) => !isLinked).map(({ node }) => node);
  if (away.length > 0)
    return `the fresh backup couldn't reach ${away.join(", ")}. Wait for these nodes, remove them from the cluster, or name an earlier time`;
  return made < BACKUPS_MAX ? null : `${made} fresh backups haven't changed that. Compare the clocks, and try again`;
}

function lackText({ replica, isShard, newestMs, without }: ReplicaShortfall): string {
  const of = isShard ? ` of shard ${replica}` : "";
  if (newestMs === null) return `the archive has no backup${of}`;
  if (without.length === 0) return `the newest backup${of} is from ${new Date(newestMs).toISOString()}, before --at`;
  // The writes of linked nodes come with the next backup anyway.
  const away = without.filter(({ isLinked }) => !isLinked);
  return `the backups${of} may lack writes of ${nodesSinceText(away.length > 0 ? away : without)}`;
}
