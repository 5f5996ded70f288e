import { present } from "../../src/kernel/assert.ts";
import { EVERYWHERE, type Hashing, type Shard, shardAt, shardIn } from "../../src/placement/map.ts";
import type { Replica } from "../../src/replication/replica.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import type { RowKey } from "../../src/storage/store.ts";
import type { Violations } from "./checkers/history.ts";
import { Ledger } from "./checkers/ledger.ts";
import type { SimCluster } from "./cluster.ts";
import { HOME, type HomePlan } from "./home-plan.ts";
import { heldAt } from "./homes.ts";
import { DATA_DIR, SHARDS_DIR } from "./observed.ts";
import type { Plan } from "./plan.ts";

/** A shard has at most this many bits for its leaves. */
const SHARD_LEAF_BITS = 8;

/** One replica of a run, at all its nodes: a shard, or the data that every node holds. */
export class SimReplica {
  readonly shard: Shard;
  readonly ledger: Ledger;
  readonly folder: string;
  readonly #cluster: () => SimCluster;

  constructor(cluster: () => SimCluster, shard: Shard, ledger: Ledger) {
    this.#cluster = cluster;
    this.shard = shard;
    this.ledger = ledger;
    this.folder = this.isShard ? `${SHARDS_DIR}/${shard.name}` : DATA_DIR;
  }

  get isShard(): boolean {
    return this.shard !== EVERYWHERE;
  }

  /** The members that have it on their disks. */
  get nodes(): string[] {
    const { names } = this.#cluster();
    return this.isShard ? names.filter((name) => this.ledger.hasDisk(name)) : names;
  }

  /** Undefined unless it is open at this node. */
  at(node: string): Replica | undefined {
    const cluster = this.#cluster();
    return this.isShard ? heldAt(cluster, node, this.shard)?.replica : cluster.member(node).running?.replica;
  }

  image(node: string): StoreImage | undefined {
    return this.#cluster().image(node, this.folder);
  }
}

/** All replicas of a run. The checkers judge each by itself. */
export class Replicas {
  readonly everywhere: SimReplica;
  readonly shards: readonly SimReplica[];
  readonly all: readonly SimReplica[];
  readonly home: HomePlan | null;
  readonly #cluster: () => SimCluster;
  #hashing: Hashing | undefined;

  /** @param cluster is asked only later, because a cluster is made with its observers */
  constructor(cluster: () => SimCluster, violations: Violations, { layout, home }: Pick<Plan, "layout" | "home">) {
    const nowMs = (): number => cluster().kernel.nowMs;
    const ofShard = { ...layout, leafBits: Math.min(layout.leafBits, SHARD_LEAF_BITS) };
    this.#cluster = cluster;
    this.home = home;
    this.everywhere = new SimReplica(cluster, EVERYWHERE, new Ledger(violations, nowMs, layout));
    this.shards = Array.from({ length: home?.shards ?? 0 }, (_, index) => {
      return new SimReplica(cluster, shardAt({ home: HOME, first: 1 }, index), new Ledger(violations, nowMs, ofShard));
    });
    this.all = [this.everywhere, ...this.shards];
  }

  isInHome(bucket: string): boolean {
    return this.home?.buckets.includes(bucket) ?? false;
  }

  of(key: RowKey): SimReplica {
    if (!this.home || !this.isInHome(key.bucket)) return this.everywhere;
    const cluster = this.#cluster();
    this.#hashing ??= { sha256: cluster.sha256, salt: cluster.config(cluster.names[0] ?? "").cluster.salt };
    const home = { ...this.home, buckets: [], regions: [], holders: [], home: HOME, first: 1, version: 0 };
    return present(this.shards[shardIn(home, this.#hashing, key).index], "the home has this shard");
  }

  isInside(node: string): boolean {
    return Object.hasOwn(this.home?.regions ?? {}, this.#cluster().member(node).spec.region);
  }

  /** The members that answer for a bucket. */
  serving(bucket: string): string[] {
    const { names } = this.#cluster();
    return this.home?.outside === "refuse" && this.isInHome(bucket)
      ? names.filter((name) => this.isInside(name))
      : names;
  }

  /** Was each write with this reason on disks only that have lost it since? */
  isLost(tag: string): boolean {
    const writes = this.all.flatMap(({ ledger }) => ledger.byTag.get(tag) ?? []);
    return writes.length > 0 && writes.every(({ lost }) => lost);
  }
}
