import { present } from "../../kernel/assert.ts";
import type { Level, PartitionSeen } from "../../replica/api.ts";
import type { Chunks } from "../../replica/chunks/chunks.ts";
import type { Body } from "../../storage/blobs/manifest.ts";
import type { RowKey } from "../../storage/store.ts";
import type { WriteLevel } from "../consistency/levels.ts";
import type { LocalShard } from "../local-shard.ts";

/** Throws Unavailable if the shard was closed. */
export function chunksAt({ placement, shard }: LocalShard): Chunks {
  return present(placement, "a node with objects has a placement").chunks.of(shard.number);
}

/** The bodies of objects in one replica at this node, for the code that writes their records. */
export class LocalBodies {
  readonly #chunks: Chunks;

  constructor(local: LocalShard) {
    this.#chunks = chunksAt(local);
  }

  /** Fetches a body's chunks to this node, and pins them while `work` runs. A record that names a body may be written only in `work`. */
  holding<T>(body: Body | undefined, work: () => Promise<T>): Promise<T> {
    if (body?.pieces === undefined) return work();
    const { chunkStore, fetcher } = this.#chunks;
    return chunkStore.pinning((pins) => fetcher.hold(pins, body).then(work));
  }

  /** The level that requires all live nodes of the region, or all live owners; null if this node is the only one. */
  levelOfLive(among: "region" | "owners"): Level | null {
    const { near, live } = this.#chunks.neighbours;
    const others = (among === "region" ? near : live).length;
    return others === 0 ? null : { among, amount: others + 1 };
  }

  /** Waits until enough nodes for a level have a record's write and its chunks. False on timeout. */
  spread(
    key: RowKey,
    wrote: PartitionSeen,
    awaited: Pick<WriteLevel, "level" | "timeoutMs">,
    hasChunks: boolean,
  ): Promise<boolean> {
    return this.#chunks.durability.reach(key, wrote, awaited, hasChunks);
  }
}
