import { EVERYWHERE_NAME, homeOf } from "../../../core/metadata/homes.ts";
import { ENDED_MOVES_MAX } from "../../../core/metadata/moves.ts";
import type { ControlState } from "../../../core/metadata/state.ts";
import { InputError } from "../../../kernel/assert.ts";
import type { Chain } from "../archive/chain.ts";
import { shortfallOf } from "../archive/coverage.ts";
import type { WithTable } from "../archive/runs.ts";

// Pure: truncates the replayed log before a bucket returns. A bucket that leaves a replica and returns is written there again, with
// the old times of its values. In the log these entries look like late writes from before the restored moment.
// So the log must end before them.

export interface BucketReturn {
  /** Null: so many moves have left the configuration's history that any bucket may have returned. */
  readonly bucket: string | null;
  readonly startedAtMs: number;
}

/** The first move after `atMs` that brings a bucket back to the home it had at `atMs`. @param only null: any bucket */
export function firstReturn(
  { state, newest, atMs }: { readonly state: ControlState; readonly newest: ControlState; readonly atMs: number },
  home: string,
  only: string | null,
): BucketReturn | undefined {
  const { endedMoves = [] } = newest;
  const later = [...endedMoves, ...newest.moves.values()].filter(({ startedAtMs }) => startedAtMs > atMs);
  const [first] = later
    .filter(({ bucket, to }) => to === home && bucket === (only ?? bucket))
    .filter(({ bucket }) => (homeOf(state, bucket)?.home ?? EVERYWHERE_NAME) === home)
    .sort((a, b) => a.startedAtMs - b.startedAtMs);
  const mayHaveForgotten =
    endedMoves.length === ENDED_MOVES_MAX && endedMoves.every(({ endedAtMs }) => endedAtMs > atMs);
  return first ?? (mayHaveForgotten ? { bucket: null, startedAtMs: Number.POSITIVE_INFINITY } : undefined);
}

/** Truncates the chain's log after the first backup that has all writes up to `atMs`. Throws InputError `backup-gap` if the bucket had
 *  already begun to return by that backup.
 *  @param manifests sorted by time */
export function chainBefore(
  bucketReturn: BucketReturn,
  chain: Chain,
  manifests: readonly WithTable[],
  atMs: number,
): Chain {
  const earlier = manifests.filter((manifest) => manifest.atMs < bucketReturn.startedAtMs);
  const firstComplete = earlier.findIndex(
    (manifest, at) => manifest.atMs >= atMs && shortfallOf(earlier.slice(0, at + 1), atMs) === null,
  );
  const last = firstComplete >= 0 ? firstComplete : earlier.findLastIndex((manifest) => manifest.atMs === atMs);
  if (last < 0 && bucketReturn.bucket === null) return chain;
  if (last < 0) {
    const nearest = new Date(earlier.findLast((manifest) => manifest.atMs <= atMs)?.atMs ?? 0).toISOString();
    throw new InputError(
      "backup-gap",
      `bucket ${bucketReturn.bucket} has moved away and back since that time, and no backup in between has all earlier writes: ` +
        `pass the time of a backup to --at, such as ${nearest}`,
    );
  }
  const names = new Set(earlier.slice(0, last + 1).flatMap(({ files }) => files.map(({ name }) => name)));
  return { ...chain, log: chain.log.filter(({ name }) => names.has(name)) };
}
