import type { CommandOf } from "./commands.ts";
import { withoutExemption } from "./default-key-commands.ts";
import { DROPPED_KEYS_MAX } from "./dropped-keys.ts";
import { DROPS_MAX, dropOf, ENDED_DROPS_MAX } from "./drops.ts";
import { hadRule } from "./old-levels.ts";
import { refuse } from "./refusals.ts";
import { type ControlState, sorted } from "./state.ts";

// Commands that drop a bucket. An operator begins the drop, and the leader ends it when no member has a record of the bucket any more.

export function dropBucket(state: ControlState, command: CommandOf<"drop-bucket">, since: number): ControlState {
  const { bucket, by, reason, atMs } = command;
  const { drops = [] } = state;
  if (dropOf(state, bucket)) return state;
  if (state.moves.has(bucket))
    refuse(
      "bucket-moves",
      `bucket ${bucket} is moving to another home: drop it when the move has ended, or cancel the move`,
    );
  if (state.bucketKeys.get(bucket)?.wrapped === null && !hadRule(state, "droppedKeys"))
    refuse("key-destroyed", `the key of bucket ${bucket} was destroyed, so its records are removed without a drop`);
  if (drops.length >= DROPS_MAX)
    refuse("table-full", `at most ${DROPS_MAX} buckets can be dropped at once: wait until a drop has ended`);
  return { ...withoutExemption(state, bucket), drops: [...drops, { bucket, since, startedAtMs: atMs, by, reason }] };
}

export function endDrop(state: ControlState, command: CommandOf<"end-drop">, version: number): ControlState {
  const { bucket, since, outcome, atMs } = command;
  const drop = dropOf(state, bucket);
  if (!drop || (since !== null && drop.since !== since))
    refuse("no-such-drop", `bucket ${bucket} is not being dropped now`);
  const freesKeys = outcome === "done" && hadRule(state, "droppedKeys");
  const next = freesKeys ? withKeyDropped(withKeysReleased(state, drop.since, version), bucket, version) : state;
  const { drops = [], endedDrops = [], ...rest } = next;
  const others = drops.filter((other) => other !== drop);
  const buckets = new Map(state.buckets);
  if (outcome === "done") buckets.delete(bucket);
  const ended = { bucket, since: drop.since, startedAtMs: drop.startedAtMs, outcome, endedAtMs: atMs };
  return {
    ...rest,
    buckets,
    ...(others.length > 0 && { drops: others }),
    endedDrops: [...endedDrops, ended].slice(-ENDED_DROPS_MAX),
  };
}

/** Frees the place of the bucket's key, and lets the oldest dropped keys expire. */
function withKeyDropped(state: ControlState, bucket: string, version: number): ControlState {
  const key = state.bucketKeys.get(bucket);
  if (!key || key.dropped !== undefined) return state;
  const bucketKeys = new Map(state.bucketKeys).set(bucket, { ...key, dropped: version });
  const expiring = sorted(bucketKeys)
    .filter(({ dropped, expired }) => dropped !== undefined && !expired)
    .sort((a, b) => (b.dropped ?? 0) - (a.dropped ?? 0))
    .slice(DROPPED_KEYS_MAX);
  if (expiring.length === 0) return { ...state, bucketKeys };
  for (const old of expiring) bucketKeys.set(old.bucket, { ...old, wrapped: null, dropped: version, expired: true });
  const { revision = 0, closed = [] } = state.keyReleases ?? {};
  return { ...state, bucketKeys, keyReleases: { revision: revision + 1, closed } };
}

/** Takes the next step for each key whose last step all members have taken.
 *  @param confirmed all members have applied the keys of this version */
function withKeysReleased(state: ControlState, confirmed: number, version: number): ControlState {
  if (!state.keyReleases) return state;
  const released = sorted(state.bucketKeys)
    .filter(({ dropped = version, expired }) => expired && dropped < confirmed)
    .map(({ bucket }) => bucket);
  const closed = [
    ...state.keyReleases.closed.filter(({ since }) => since > confirmed),
    ...released.map((bucket) => ({ bucket, since: version })),
  ];
  const revision = state.keyReleases.revision + 2 * released.length;
  const bucketKeys = new Map([...state.bucketKeys].filter(([bucket]) => !released.includes(bucket)));
  return released.reduce(withoutExemption, { ...state, bucketKeys, keyReleases: { revision, closed } });
}

export function mustNotBeDropping(state: ControlState, bucket: string): void {
  if (dropOf(state, bucket))
    refuse("bucket-dropping", `bucket ${bucket} is being dropped: wait for the end of the drop, or cancel the drop`);
}
