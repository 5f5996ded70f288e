import { present } from "../../src/kernel/assert.ts";
import { isMarkKey } from "../../src/kernel/device-mark-keys.ts";
import type { ReadResult } from "../../src/replica/api.ts";
import type { RowKey } from "../../src/storage/store.ts";
import type { Explained, FinalNode } from "./checkers/final.ts";
import { type KeyId, keyId } from "./checkers/history.ts";
import type { SimCluster } from "./cluster.ts";
import { PROMISED } from "./customer.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { TALLY } from "./tally.ts";
import { BUCKET, type HotKey } from "./workload.ts";

const TRIES = 3;

type Sync = Pick<FinalNode, "digest" | "records" | "earlyEntries" | "queuedWrites">;

/** True while an entry has not reached all holders. */
function vectorsDiffer(replica: SimReplica): boolean {
  const [first = [], ...others] = replica.nodes.map((name) => replica.at(name)?.status().partitions ?? []);
  return others.some((partitions) => partitions.some(({ vector }, at) => !first[at]?.vector.equals(vector)));
}

/** Asks nodes what they show in the end. */
export class Finals {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #keys: readonly HotKey[];

  constructor(cluster: SimCluster, replicas: Replicas, keys: readonly HotKey[]) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#keys = keys;
  }

  /** Of one moment: what has ended may be removed in between, and a node's regular work passes through its queue of writes. Nodes that
   *  don't hold a shard must show the same as its holders.
   *  @param withinMs how long a late entry of that regular work, such as garbage collection, may take to reach all holders */
  async of(replica: SimReplica, withinMs: number): Promise<FinalNode[]> {
    const { kernel } = this.#cluster;
    const untilMs = kernel.nowMs + withinMs;
    const names = this.#replicas.servingIn(replica.shard.home);
    for (let triesLeft = TRIES; ; triesLeft--) {
      const entriesBefore = replica.ledger.written.size;
      // Equal digests are not enough: two nodes that collect the same tombstone have equal rows, while each one's entry
      // is still in transit to the other.
      const wasInTransit = vectorsDiffer(replica);
      const finals = await Promise.all(names.map((name) => this.#at(replica, name)));
      const isAtRest =
        !wasInTransit &&
        !vectorsDiffer(replica) &&
        replica.ledger.written.size === entriesBefore &&
        finals.every(({ digest, queuedWrites }) => digest === finals[0]?.digest && queuedWrites === 0);
      if (triesLeft === 0 || isAtRest) return finals;
      do await kernel.sleep(1_000);
      while (kernel.nowMs < untilMs && vectorsDiffer(replica));
    }
  }

  async #at(replica: SimReplica, name: string): Promise<FinalNode> {
    const get = (path: string): Promise<unknown> => this.#cluster.getJson(name, path);
    const isHere = (key: RowKey): boolean => this.#replicas.of(key) === replica;
    const holder = present(replica.at(name) ?? replica.at(replica.nodes[0] ?? ""), `${replica.shard.name} is held`);
    const sync = replica.isShard ? syncOf(holder.status()) : ((await get("/cluster/sync/status")) as Sync);
    const isListed = replica.shard.home === this.#replicas.homeOf(BUCKET);
    const { items } = (isListed ? await get(`/v1/kv/${BUCKET}?values&limit=1000`) : { items: [] }) as {
      items: { key: string; value: unknown; conflict?: string }[];
    };
    const { conflicts } = (await get("/v1/conflicts?limit=1000")) as { conflicts: (RowKey & { id: string })[] };
    const explained = new Map<KeyId, Explained>();
    const promised = [...replica.ledger.byKey.values()].flatMap(([write]) =>
      write?.key.bucket === PROMISED ? [write.key] : [],
    );
    await Promise.all(
      [...this.#keys, TALLY, ...promised].filter(isHere).map(async (key) =>
        explained.set(
          keyId(key),
          isMarkKey(key.key)
            ? ofMark(await holder.read(key))
            : {
                ...((await get(`/v1/explain/${key.bucket}/${key.key}`)) as Explained),
                // The response leaves out earlier runs that have no value in the record.
                vector: Object.fromEntries((await holder.read(key)).contextVector.entries()),
              },
        ),
      ),
    );
    const stored = new Map<KeyId, readonly Uint8Array[]>();
    for (const key of this.#keys.filter((key) => key.kind === "document" && isHere(key))) {
      const { parts } = await holder.documents.read(key);
      stored.set(
        keyId(key),
        parts.map(({ update }) => update),
      );
    }
    const { digest, records, earlyEntries, queuedWrites } = sync;
    return {
      name,
      stored,
      digest,
      records,
      earlyEntries,
      queuedWrites,
      explained,
      conflicts: new Map(conflicts.filter(isHere).map(({ id, ...key }) => [keyId(key), id])),
      listed: new Map(
        items.map(({ key, value, conflict }) => [
          keyId({ bucket: BUCKET, key }),
          { value, conflict: conflict ?? null },
        ]),
      ),
    };
  }
}

function syncOf({ queueDepth, ...status }: Omit<Sync, "queuedWrites"> & { readonly queueDepth: number }): Sync {
  return { ...status, queuedWrites: queueDepth };
}

/** No client can ask about the mark of a device. */
function ofMark({ partition, row, sessionVector }: ReadResult): Explained {
  const [shown, vector] = [[...row.cells.keys()].sort(), Object.fromEntries(sessionVector.entries())];
  return { partition, shown, type: "set", conflict: null, dots: [], removedBeforeTheyCame: 0, vector };
}
