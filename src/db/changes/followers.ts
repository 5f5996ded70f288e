import { isMarkKey } from "../../kernel/device-mark-keys.ts";
import { KeyIndex } from "../../kernel/key-index.ts";
import { under } from "../../kernel/key-ranges.ts";
import type { ReplicaApi, ReplicaEvent } from "../../replica/api.ts";
import { Pace } from "../../runtime/async/pace.ts";
import type { LocalShard } from "../local-shard.ts";
import { isServedBy } from "../router/bucket-home.ts";
import type { Scope } from "../tokens/feed-token.ts";
import { Backlog } from "./backlog.ts";

// Fan-out of commits to the readers of a replica. It is paced, so that thousands of readers never take one long turn of the event loop.

type Commit = Pick<Extract<ReplicaEvent, { readonly kind: "committed" }>, "key" | "isKnown">;
type Listener = (commit: Commit) => void;

/** Readers that one turn of the event loop wakes. Each then reads its records and sends them. */
const WOKEN_IN_TURN = 32;
/** Up to this many readers are notified of a commit synchronously. Beyond that, it goes through the backlog to the bucket's readers. */
export const NOTIFIED_AT_ONCE = 256;

/** The callbacks of a reader. */
export interface Reader {
  /** Called for each committed key in the reader's scope, and perhaps for other keys of its bucket. */
  readonly onCommit: Listener;
  /** Called when the reader may run: it has called `wake`, or its bucket's home or policies have changed. */
  readonly onTurn: () => void;
}

export interface Following {
  /** Calls `onTurn` now, or in a later turn of the event loop if many readers are woken. */
  wake(): void;
  /** Delivers the commits that are still in the backlog. Call this before the reader relies on having received all commits. */
  catchUp(): void;
  stop(): void;
}

/** The readers of one bucket. */
interface BucketReaders {
  /** Shares the strings of the callers' rules, of which there may be millions. */
  readonly index: KeyIndex<Listener>;
  readonly backlog: Backlog<Commit>;
  readonly wakes: Set<() => void>;
  readonly stop: () => void;
}

/** The readers of one replica's changes. */
interface Followers {
  readonly buckets: Map<string, BucketReaders>;
  /** By `bucket/key`. */
  readonly ofMarks: KeyIndex<Listener>;
  readonly pace: Pace;
  readonly stop: () => void;
  count: number;
}

const followersByReplica = new WeakMap<ReplicaApi, Followers>();

/** Subscribes a reader to the commits in its scope. All readers of a replica share one subscription, so a commit costs nothing for the
 *  readers of other keys. The readers of a bucket share one check of each new configuration. */
export function followScope(
  local: LocalShard,
  { bucket, prefix, ranges, marks }: Scope,
  { onCommit, onTurn }: Reader,
): Following {
  const followers = followersByReplica.get(local.replica) ?? begin(local);
  const { buckets, ofMarks, pace } = followers;
  const bucketReaders = buckets.get(bucket) ?? beginBucket(local, bucket, pace);
  buckets.set(bucket, bucketReaders);
  const { catchUp, stop: stopReading } = bucketReaders.backlog.read(onCommit);
  const inOrder: Listener = (commit) => {
    catchUp();
    onCommit(commit);
  };
  const ends = [
    stopReading,
    bucketReaders.index.add(under(ranges ?? null, prefix) ?? [{ prefix, isExact: false }], inOrder),
    ofMarks.add(marks ? [{ prefix: `${bucket}/${marks}`, isExact: false }] : [], inOrder),
  ];
  const wake = (): void => (followers.count <= WOKEN_IN_TURN ? onTurn() : pace.addOrRun(onTurn));
  bucketReaders.wakes.add(wake);
  followers.count += 1;
  const stop = (): void => {
    if (!bucketReaders.wakes.delete(wake)) return;
    for (const end of ends) end();
    followers.count -= 1;
    if (bucketReaders.wakes.size > 0) return;
    bucketReaders.stop();
    buckets.delete(bucket);
    if (buckets.size > 0) return;
    followersByReplica.delete(local.replica);
    followers.stop();
  };
  return { wake, catchUp, stop };
}

function beginBucket(local: LocalShard, bucket: string, pace: Pace): BucketReaders {
  const wakes = new Set<() => void>();
  const policiesNow = (): string => local.policies.fingerprintOf(bucket);
  let policies = policiesNow();
  const stop = local.plane.onChange(() => {
    const previous = policies;
    policies = policiesNow();
    if (policies !== previous || !isServedBy(local, bucket, local.shard)) for (const wake of [...wakes]) wake();
  });
  return { index: new KeyIndex(), backlog: new Backlog(pace), wakes, stop };
}

function begin({ replica, env }: LocalShard): Followers {
  const [buckets, ofMarks] = [new Map<string, BucketReaders>(), new KeyIndex<Listener>()];
  const stop = replica.subscribe((event) => {
    if (event.kind !== "committed") return;
    const { bucket, key } = event.key;
    const bucketReaders = buckets.get(bucket);
    if (isMarkKey(key)) for (const listener of ofMarks.find(`${bucket}/${key}`)) listener(event);
    // An expiry purge can't wait in the backlog: whether a reader needs it depends on the clock at this moment.
    else if (bucketReaders && !event.isKnown && bucketReaders.index.count(key) > NOTIFIED_AT_ONCE)
      bucketReaders.backlog.add({ key: { bucket, key } });
    else for (const listener of bucketReaders?.index.find(key) ?? []) listener(event);
  }, true);
  const followers = { buckets, ofMarks, pace: new Pace(env, WOKEN_IN_TURN), stop, count: 0 };
  followersByReplica.set(replica, followers);
  return followers;
}
