import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { Archive } from "../../cluster/backup/archive/archive.ts";
import type { ShardPlan } from "../../cluster/backup/restore/bucket-locations.ts";
import type { BackupRestorer } from "../../cluster/backup/restore/restorer.ts";
import { rightsAfterRestore } from "../../cluster/backup/restore/rights.ts";
import { shardsOfBucket } from "../../cluster/placement/shard-map.ts";
import { inTemporaryDirectory } from "../framework/temporary.ts";
import { type Output, preview } from "../output/output.ts";
import { differences } from "./export-diff.ts";
import {
  type NamedSets,
  noteReturning,
  RETURNS_RIGHTS,
  type Returning,
  ReturningMembers,
  setsNamedBy,
} from "./memberships.ts";
import { pastOf } from "./point-in-time.ts";

// For `restore --into` and `--shards`: compares the sets that the new cluster's roles name with their state in the newest backups.

interface Source {
  readonly restoring: BackupRestorer;
  readonly archive: Archive;
  /** The replicas that the command restores. */
  readonly plans: readonly ShardPlan[];
}

/** Empty if no role names sets. */
export interface SetsReport {
  readonly namedSets?: readonly NamedSets[];
  readonly memberships?: Returning;
  /** The buckets whose sets could not be compared. */
  readonly uncheckedSets?: readonly string[];
}

/** Prints to standard error which sets grant rights, and which removed members return to them. */
export async function checkLaterSets(out: Output, source: Source): Promise<SetsReport> {
  const [plan] = source.plans;
  if (!plan) return {};
  const { roles } = rightsAfterRestore({ ...plan, withTokens: false, nowMs: Date.now() });
  const namedSets = setsNamedBy(roles.values());
  if (namedSets.length === 0) return {};
  const names = namedSets.map(({ bucket, prefix }) => preview(`${bucket}/${prefix}`, 200));
  out.note(
    `roles give rights by the sets under ${names.join(", ")}. Whoever was removed from them after the newest backup is a member again${plan.state.homes.size > 0 ? " (each shard has backups at times of its own)" : ""}: check these sets before clients connect`,
  );
  const members = new ReturningMembers(namedSets);
  const unchecked: string[] = [];
  for (const bucket of new Set(namedSets.map((set) => set.bucket))) {
    const sets = namedSets.filter((set) => set.bucket === bucket);
    const failure = await inTemporaryDirectory("starling-restore-", (dir) =>
      // Later backups that are damaged or elsewhere must not prevent the restore of an earlier moment.
      compareSets(source, { bucket, prefix: sharedPrefix(sets) }, members, dir).then(
        () => null,
        (error: unknown) => (error instanceof Error ? error.message : String(error)),
      ),
    );
    if (failure === null) continue;
    unchecked.push(bucket);
    out.note(
      `warning: the command can't tell who was removed from the sets of bucket ${preview(bucket)} after that time: ${preview(failure, 500)}`,
    );
  }
  noteReturning(out, members, "these memberships had ended by the newest backup, and come back with their rights");
  const memberships = { count: members.count, first: members.first };
  return { namedSets, memberships, ...(unchecked.length > 0 && { uncheckedSets: unchecked }) };
}

export function effectsOfSets({ memberships, uncheckedSets }: SetsReport): string[] {
  return memberships?.count || uncheckedSets ? [RETURNS_RIGHTS] : [];
}

async function compareSets(
  { restoring, archive, plans }: Source,
  scope: NamedSets,
  members: ReturningMembers,
  dir: string,
): Promise<void> {
  const bucketPlans = plans.filter(
    ({ state, shard, atMs }) =>
      Number.isFinite(atMs) && shardsOfBucket(state, scope.bucket).some(({ number }) => number === shard.number),
  );
  if (bucketPlans.length === 0) return;
  const newest = await restoring.planBucket(archive, Number.POSITIVE_INFINITY, scope.bucket);
  if (newest.every(({ newestMs }) => bucketPlans.every(({ atMs }) => newestMs < atMs))) return;
  const [thenDir, laterDir] = [join(dir, "then"), join(dir, "later")];
  for (const folder of [thenDir, laterDir]) mkdirSync(folder);
  const then = await pastOf(restoring, bucketPlans, scope, thenDir);
  try {
    const later = await pastOf(restoring, newest, scope, laterDir);
    try {
      for await (const difference of differences(then.lines(), later.lines())) members.add(scope.bucket, difference);
    } finally {
      await later.stop();
    }
  } finally {
    await then.stop();
  }
}

/** Reading a point in time reads its backups in full, so all sets of a bucket are read in one pass, by their common prefix. */
function sharedPrefix(sets: readonly NamedSets[]): string {
  let shared = sets[0]?.prefix ?? "";
  while (!sets.every(({ prefix }) => prefix.startsWith(shared))) shared = shared.replace(/[^/]*\/$/, "");
  return shared;
}
