import type { Env } from "../../runtime/env/env.ts";
import { sumOfBodies } from "../../storage/byte-limit.ts";
import type { Store } from "../../storage/store.ts";
import { commitOf } from "../../storage/store.ts";
import type { Peers } from "../peers/peers.ts";
import type { ClientWrite } from "../types/records.ts";
import type { ReplicaSet } from "../types/replica-set.ts";
import type { Pipeline } from "../write/pipeline.ts";
import { pagesOf, scopesOf } from "./bucket-scopes.ts";

// Cleanup after crypto-shredding: a bucket whose key is destroyed is unreadable, but its rows still take space.

const ERASED = { author: "starling", reason: "the key of its bucket was destroyed" };

export interface ErasingOptions {
  readonly store: Store;
  readonly env: Pick<Env, "account">;
  readonly pipeline: Pipeline;
  readonly owners: ReplicaSet;
  readonly peers: Pick<Peers, "nearestFirst">;
}

/** Removes what is left of buckets whose keys are destroyed. One node removes the records, by ordinary writes; each
 *  node removes its own auxiliary rows. Rows that arrive later, from nodes that were partitioned, are removed by the
 *  next pass. */
export async function purgeShredded(options: ErasingOptions): Promise<void> {
  const { pipeline, owners, peers } = options;
  for (const bucket of owners.destroyed) {
    const [records, ...auxiliary] = scopesOf(bucket);
    for (const scope of auxiliary)
      for await (const rows of pagesOf(options, scope)) {
        const deletions = rows.map((row) => ({ ...row, body: null, conflict: false }));
        if (!(await pipeline.housekeep(commitOf({ rows: deletions, freedBytes: sumOfBodies(rows) })))) return;
      }
    if (owners.notServing !== null || peers.nearestFirst().some(({ isUp, node }) => isUp && node < owners.self))
      continue;
    for await (const rows of pagesOf(options, records)) {
      const removals = rows.map(({ key }): ClientWrite => {
        return { bucket, key, ops: [{ path: [], removeAll: true }], seen: "blind", ...ERASED };
      });
      for (const step of pipeline.stepsOf(removals)) await pipeline.writeInBackground(step);
    }
  }
}
