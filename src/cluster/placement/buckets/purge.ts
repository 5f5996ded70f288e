import type { VersionVector } from "../../../../crdt/index.ts";
import { type Drop, dropOf } from "../../../core/metadata/drops.ts";
import { EVERYWHERE_NAME, homeOf } from "../../../core/metadata/homes.ts";
import { UPLOAD_KEYS } from "../../../kernel/device-mark-keys.ts";
import { type ClientWrite, type ScanResult, Unavailable } from "../../../replica/api.ts";
import { ending, holdsIn } from "../../../replica/escrow/hold.ts";
import type { Replica } from "../../../replica/replica.ts";
import { sleep } from "../../../runtime/async/sleep.ts";
import { within } from "../../../runtime/async/timeout.ts";
import type { Env } from "../../../runtime/env/env.ts";
import type { RowKey } from "../../../storage/store.ts";
import type { ControlPlane } from "../../control-plane/control-plane.ts";
import type { LocalReplica, Replicas } from "../migration/replicas.ts";
import { shardsOfBucket } from "../shard-map.ts";
import type { BucketRequest, BucketResponse } from "./rpc.ts";

// Purges a dropped bucket from this node's replicas; drops.ts coordinates the nodes.

const PAGE = { limit: 200, maxBytes: 2 ** 20 };
/** How long a node waits for a newer state. */
const LEARN_MS = 2_000;
/** How long a node deletes before it responds. The leader then checks all members again. */
export const CLEAR_MS = 5_000;

export interface BucketPurgeOptions {
  readonly env: Env;
  readonly plane: Pick<ControlPlane, "state" | "learnFrom" | "read">;
  readonly replicas: Replicas;
  /** Gives each replica the rules of the current state. */
  readonly applyRules: () => void;
}

type ScannedRow = RowKey & ScanResult;

/** What this node does for the drop of a bucket. */
export class BucketPurge {
  readonly #options: BucketPurgeOptions;

  constructor(options: BucketPurgeOptions) {
    this.#options = options;
  }

  /** Checks all replicas, not only those of the bucket's home: stray records would be moved to the home after the drop. */
  async left({ bucket, since }: BucketRequest<"left">, from: string): Promise<BucketResponse<"left">> {
    const { replicas } = this.#options;
    if (since !== null) await this.#stopWriting(bucket, since, from);
    const { state } = replicas;
    await replicas.among(shardsOfBucket(state, bucket));
    const home = homeOf(state, bucket)?.home ?? EVERYWHERE_NAME;
    const leftIn = async ({ shard, replica }: LocalReplica): Promise<BucketResponse<"left">> => {
      // Waits until the writes that were planned before the rule arrived are committed.
      if (since !== null) await replica.alone(async () => {});
      const isServing = replica.owners.notServing === null;
      // What remains of records without their key can't be listed. The replica's garbage collection removes it.
      const isListed = isServing && !replica.owners.destroyed.has(bucket);
      if (!(await replica.bucketTransfer.source.has(bucket)) || (isListed && !(await hasLiveRecords(replica, bucket))))
        return [];
      const records = (await replica.buckets()).find((entry) => entry.bucket === bucket)?.rows ?? 0;
      return [{ shard: shard.number, records, mayClear: isListed && shard.home === home }];
    };
    return (await Promise.all(replicas.all.map(leftIn))).flat();
  }

  /** The state is saved, because a node that has reported that it stopped writing must not write after a crash either. */
  async #stopWriting(bucket: string, since: number, from: string): Promise<void> {
    const { env, plane, replicas, applyRules } = this.#options;
    if ((plane.state?.version ?? 0) < since) await within(env, LEARN_MS, plane.learnFrom(from));
    if (dropOf(plane.state, bucket)?.since !== since)
      throw new Unavailable("drop-waits", "it doesn't know of the drop");
    applyRules();
    // The end of this drop takes the next step for expired keys (core/metadata/dropped-keys.ts).
    if (plane.state?.keyReleases) for (const local of replicas.all) replicas.mustHaveKeys(local);
    await replicas.keepState();
  }

  /** Deletes only values that were here before the leader confirmed that the drop still runs. So a request that arrives late deletes
   *  nothing that a client has written after the drop. */
  async clear({ bucket, since, shard }: BucketRequest<"clear">): Promise<null> {
    const { env, plane, replicas } = this.#options;
    const { replica } = replicas.open(shard);
    const vectors = await replica.bucketTransfer.source.vectors();
    const drop = dropOf(await plane.read(LEARN_MS), bucket);
    if (drop?.since !== since) return null;
    const untilMs = env.clock.monotonicMs() + CLEAR_MS;
    for await (const rows of pagesOf(replica, bucket)) {
      const startedMs = env.clock.monotonicMs();
      if (dropOf(plane.state, bucket)?.since !== since) break;
      await this.#delete(replica, rows, vectors, drop);
      const nowMs = env.clock.monotonicMs();
      if (nowMs >= untilMs) break;
      // A pause as long as the work leaves half of the time to other requests.
      await sleep(env.timers, Math.ceil(nowMs - startedMs));
    }
    return null;
  }

  /** A hold is given back, since its counter may be in another bucket. The next round retries each record whose deletion was refused. */
  async #delete(
    replica: Replica,
    rows: readonly ScannedRow[],
    vectors: readonly VersionVector[],
    drop: Drop,
  ): Promise<void> {
    const attribution = { author: drop.by, reason: drop.reason ?? "its bucket was dropped" };
    const writes: ClientWrite[] = [];
    for (const { bucket, key, row, partition } of rows) {
      const vector = vectors[partition];
      if (!vector) continue;
      const holds = holdsIn(row).filter(({ dots }) => dots.every((dot) => vector.covers(dot)));
      const holdOptions = { ...attribution, sha256: this.#options.env.sha256 };
      if (holds.length > 0) await replica.writeAll(ending({ bucket, key }, holds, "given back", holdOptions), true);
      else
        writes.push({
          bucket,
          key,
          ops: [{ path: [], removeAll: true }],
          seen: { vector },
          coversRemainder: true,
          ...attribution,
        });
    }
    await replica.writeAll(writes);
  }
}

/** The records of a bucket, and then its unfinished uploads, which are hidden among the marks and would keep their chunks. */
async function* pagesOf(replica: Replica, bucket: string): AsyncGenerator<readonly ScannedRow[]> {
  for (const prefix of ["", UPLOAD_KEYS])
    for (let after: RowKey | null | undefined; after !== null;) {
      const page = await replica.scan(
        { withRemainders: true, bucket, prefix, ...PAGE, ...(after && { after: after.key }) },
        prefix === UPLOAD_KEYS,
      );
      if (page.rows.length > 0) yield page.rows;
      after = page.next;
    }
}

/** False if all stored records have expired. The sweeper removes those. */
async function hasLiveRecords(replica: Replica, bucket: string): Promise<boolean> {
  return !(await pagesOf(replica, bucket).next()).done;
}
