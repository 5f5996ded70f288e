import { ProblemError } from "../../core/kernel/problem-error.ts";
import type { LocalShard } from "../local-shard.ts";
import { notMet, waitsFor } from "./durability.ts";
import { writeLevel } from "./levels.ts";
import type { Confirm } from "./write-position.ts";

// The default level of a bucket, for the calls that take no `?w=`: settling, undoing, and deleting by prefix.

/** To be called before the writes: it throws if the cluster can never meet the level. */
export function defaultLevelOf(local: LocalShard, bucket: string): Confirm {
  const level = writeLevel(local, {}, bucket);
  return async (wrote) => {
    if (wrote.length === 0 || (await waitsFor(local, level, wrote, false)) !== false) return;
    const { slug, members } = notMet(local, level, wrote);
    const detail = `the write is on this disk, and w=${level.name}, the default of bucket ${bucket}, was not met within ${level.timeoutMs} ms. It was not undone, and goes on spreading`;
    throw new ProblemError(slug, detail, { members });
  };
}
