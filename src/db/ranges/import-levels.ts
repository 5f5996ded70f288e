import { ProblemError } from "../../kernel/problem-error.ts";
import { Unavailable, type WriteResult } from "../../replica/api.ts";
import { defaultLevelOf } from "../consistency/default-level.ts";
import { isCounting, usualLevel } from "../consistency/levels.ts";
import type { LocalShard } from "../local-shard.ts";
import { wroteOf } from "../shard/write-position.ts";
import { joinSeen } from "../tokens/join-seen.ts";

// Makes an import meet the default write level of each of its buckets. The import waits after each batch: after a whole file, the peers
// could be further behind than a level's timeout allows.

export interface WrittenLine {
  readonly bucket: string;
  readonly result: WriteResult;
}

/** Resolves with the error that stops the import, or with null when all these lines are durable enough. */
export async function awaitLevels(local: LocalShard, lines: readonly WrittenLine[]): Promise<Error | null> {
  try {
    for (const [bucket, bucketLines] of Map.groupBy(lines, (line) => line.bucket))
      if (isCounting(usualLevel(local, "w", bucket)))
        await defaultLevelOf(local, bucket)(joinSeen(bucketLines.map(({ result }) => wroteOf(result))));
    return null;
  } catch (error) {
    return isUnmet(error) ? stopFor(error) : (error as Error);
  }
}

/** True for the error of a line that was written, and so must not count as refused. */
export function isUnmet(error: unknown): error is ProblemError {
  return error instanceof ProblemError && error.slug === "level-not-met";
}

/** Clients retry an import that has stopped, and each retry waits for the level again. */
export function stopFor({ slug, message }: ProblemError): Unavailable {
  return new Unavailable(slug, message);
}
