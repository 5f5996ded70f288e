import { EVERYWHERE, type Hashing, type Shard, shardAt, shardIn } from "../../src/cluster/placement/shard-map.ts";
import { present } from "../../src/kernel/assert.ts";
import type { Replica } from "../../src/replica/replica.ts";
import type { StoreImage } from "../../src/storage/memory/store.ts";
import type { RowKey } from "../../src/storage/store.ts";
import { CARRIED, Origins } from "./checkers/carried.ts";
import type { Written } from "./checkers/disk-state.ts";
import type { ExcuseKind, Excuses } from "./checkers/excuses.ts";
import { keyId, type Seen, type Violations } from "./checkers/history.ts";
import { Ledger } from "./checkers/ledger.ts";
import type { SimCluster } from "./cluster.ts";
import { HOME, type HomePlan } from "./home-plan.ts";
import { heldAt, newestState } from "./homes.ts";
import { type MovePlan, SUCCESSOR, WIDE } from "./move-plan.ts";
import { DATA_DIR, SHARD_LEAF_BITS, SHARDS_DIR } from "./observed.ts";
import type { Plan } from "./plan.ts";
import { BUCKET } from "./workload.ts";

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
  /** Of all homes, in the order of their numbers. */
  readonly shards: readonly SimReplica[];
  readonly all: readonly SimReplica[];
  /** The first home. A second one has the same regions, and treats nodes outside alike. */
  readonly home: HomePlan | null;
  readonly homes: ReadonlyMap<string, HomePlan>;
  readonly moves: MovePlan | null;
  readonly excuses: Excuses;
  readonly origins: Origins = new Origins();
  readonly #movedTo = new Map<string, string>();
  readonly #cluster: () => SimCluster;
  #hashing: Hashing | undefined;

  /** @param cluster is asked only later, because a cluster is made with its observers */
  constructor(
    cluster: () => SimCluster,
    violations: Violations,
    { layout, home, moves = null }: Pick<Plan, "layout" | "home"> & Partial<Pick<Plan, "moves">>,
  ) {
    const nowMs = (): number => cluster().kernel.nowMs;
    const ofShard = { ...layout, leafBits: Math.min(layout.leafBits, SHARD_LEAF_BITS) };
    this.#cluster = cluster;
    this.excuses = violations.excuses;
    this.home = home;
    this.moves = moves;
    this.homes = new Map([
      ...(home ? [[HOME, home] as const] : []),
      ...(moves?.wide ? [[moves.among.includes(SUCCESSOR) ? SUCCESSOR : WIDE, moves.wide] as const] : []),
    ]);
    this.everywhere = new SimReplica(cluster, EVERYWHERE, new Ledger(violations, nowMs, layout));
    this.shards = [...this.homes].flatMap(([name, { shards }]) =>
      Array.from({ length: shards }, (_, index) => {
        const shard = shardAt({ home: name, first: name === HOME ? 1 : 1 + (home?.shards ?? 0) }, index);
        return new SimReplica(cluster, shard, new Ledger(violations, nowMs, ofShard));
      }),
    );
    this.all = [this.everywhere, ...this.shards];
    for (const { ledger } of moves ? this.all : [])
      ledger.tagOf = (entry) => (this.mayMove(entry.bucket) ? this.origins.tagOf(entry) : (entry.stamp.reason ?? ""));
  }

  /** Without the shards of a generation that was retired. */
  get living(): SimReplica[] {
    return this.all.filter(({ isShard, shard }) => !isShard || newestState(this.#cluster()).homes.has(shard.home));
  }

  mayMove(bucket: string): boolean {
    return this.moves !== null && bucket === BUCKET;
  }

  moved(bucket: string, to: string): void {
    this.#movedTo.set(bucket, to);
  }

  /** Where the bucket lives now. */
  homeOf(bucket: string): string {
    return this.#movedTo.get(bucket) ?? (this.home?.buckets.includes(bucket) ? HOME : EVERYWHERE.home);
  }

  isInHome(bucket: string): boolean {
    return this.homeOf(bucket) !== EVERYWHERE.home;
  }

  of(key: RowKey): SimReplica {
    return this.in(this.homeOf(key.bucket), key);
  }

  /** The replica that has this key while its bucket lives in this home. */
  in(name: string, key: RowKey): SimReplica {
    const plan = this.homes.get(name);
    if (!plan) return this.everywhere;
    const cluster = this.#cluster();
    this.#hashing ??= { sha256: cluster.sha256, salt: cluster.config(cluster.names[0] ?? "").cluster.salt };
    const home = { ...plan, buckets: [], regions: [], holders: [], home: name, first: 1, version: 0 };
    return present(
      this.shardsOf(name)[shardIn({ ...home, publicHash: true }, this.#hashing, key).index],
      "the home has this shard",
    );
  }

  shardsOf(home: string): SimReplica[] {
    return this.all.filter(({ shard }) => shard.home === home);
  }

  /** The replica that gave this answer. Undefined if the bucket may move and the answer had no context. */
  answering({ key, firstShard }: Seen): SimReplica | undefined {
    if (!this.mayMove(key.bucket)) return this.of(key);
    const first = firstShard === undefined ? undefined : this.all[firstShard];
    return first && this.in(first.shard.home, key);
  }

  /** All keys of a bucket that were ever written. */
  keysOf(bucket: string): RowKey[] {
    const written = this.all.flatMap(({ ledger }) => [...ledger.byKey.values()].flatMap(([write]) => write?.key ?? []));
    return [...new Map(written.filter((key) => key.bucket === bucket).map((key) => [keyId(key), key])).values()];
  }

  /** Null if no disk has a value of the bucket outside the bucket's home. */
  whyStrays(bucket: string): string | null {
    for (const { shard, ledger, nodes } of this.all.filter(({ shard }) => shard.home !== this.homeOf(bucket)))
      for (const node of nodes)
        for (const [id, { cells }] of ledger.disk(node).rows)
          if (cells.size > 0 && id.startsWith(`${bucket}/`)) return `${node} still has ${id} in ${shard.name}`;
    return null;
  }

  /** The writes of a key in all replicas. */
  writesOf(key: RowKey): Written[] {
    return this.all.flatMap(({ ledger }) => ledger.byKey.get(keyId(key)) ?? []);
  }

  isInside(node: string): boolean {
    return Object.hasOwn(this.home?.regions ?? {}, this.#cluster().member(node).spec.region);
  }

  /** The members that answer for a bucket. */
  serving(bucket: string): string[] {
    return this.servingIn(this.homeOf(bucket));
  }

  servingIn(home: string): string[] {
    const { names } = this.#cluster();
    return this.homes.get(home)?.outside === "refuse" ? names.filter((name) => this.isInside(name)) : names;
  }

  /** The write itself if it is lost, or else a lost entry that has carried its record later. */
  lossOf(write: Written): Written | undefined {
    if (write.lost) return write;
    const carried = this.all.flatMap(({ ledger }) => ledger.byTag.get(CARRIED) ?? []);
    return carried.find(({ lost, atMs, key }) => lost && atMs > write.atMs && keyId(key) === keyId(write.key));
  }

  /** The lost write that explains why the request with this reason is missing. Undefined unless all its writes are lost. */
  lossOfRequest(tag: string): Written | undefined {
    const losses = this.all.flatMap(({ ledger }) => ledger.byTag.get(tag) ?? []).map((write) => this.lossOf(write));
    return losses.includes(undefined) ? undefined : losses[0];
  }

  /** Records an excuse and returns true, if all writes of the request with this reason are lost. */
  excuseRequest(kind: ExcuseKind, tag: string): boolean {
    return this.excuses.forLost(kind, this.lossOfRequest(tag));
  }
}
