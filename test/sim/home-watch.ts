import { EVERYWHERE, type Shard } from "../../src/cluster/placement/shard-map.ts";
import type { HeldShard } from "../../src/cluster/placement/shards/held-shard.ts";
import type { RunningNode } from "../../src/node/node.ts";
import type { RowKey } from "../../src/storage/store.ts";
import type { Violations } from "./checkers/history.ts";
import { type Holder, HoldersCheck } from "./checkers/holders.ts";
import { Wall } from "./checkers/wall.ts";
import type { SimCluster } from "./cluster.ts";
import { newestState } from "./homes.ts";
import type { DiskObserver, LogLine } from "./observed.ts";
import type { Replicas, SimReplica } from "./replicas.ts";
import { KINDS } from "./workload.ts";

/** The keys of clients, and their values, which are tags such as `c1.17`. */
const MARKER = new RegExp(`\\b(?:(?:${KINDS.join("|")})-\\d|c\\d+\\.\\d+)\\b`);

/** Each node may have the keys and values of a bucket that lives everywhere for a while. */
const NO_MARKER = /(?!)/;

/** Connects the checkers of a home to the disks, logs and links of a run's nodes. */
export class HomeWatch {
  readonly wall: Wall;
  readonly #replicas: Replicas;
  readonly #violations: Violations;
  readonly #nowMs: () => number;
  readonly #observers = new Map<string, DiskObserver>();
  /** By node and shard: the one that was opened last. */
  readonly #held = new Map<string, HeldShard>();
  /** The first shards of the generations that were retired. */
  readonly #retired = new Set<number>();

  constructor(replicas: Replicas, violations: Violations, nowMs: () => number) {
    this.#replicas = replicas;
    this.#violations = violations;
    this.#nowMs = nowMs;
    const isInside = (node: string): boolean => replicas.isInside(node);
    const refuses = replicas.home?.outside === "refuse";
    const { moves } = replicas;
    const shardOf = (key: RowKey, home: string): Shard =>
      (replicas.mayMove(key.bucket) && moves?.among.includes(home) ? replicas.in(home, key) : replicas.of(key)).shard;
    const marker = moves?.among.includes(EVERYWHERE.home) ? NO_MARKER : MARKER;
    this.wall = new Wall({ isInside, shardOf, marker, refuses }, violations);
    for (const replica of replicas.all) {
      const { shard, ledger, folder, isShard } = replica;
      const holderAt = (node: string): Holder | undefined => this.#holderAt(node, shard.name);
      const inner = isShard ? new HoldersCheck(shard.name, ledger, violations, holderAt) : ledger;
      this.#observers.set(folder, this.#walled(replica, inner));
    }
  }

  observerOf(folder: string): DiskObserver | undefined {
    return this.#observers.get(folder);
  }

  logged(line: LogLine): void {
    this.wall.logged(line);
    if (line.event === "mirror.unreadable")
      this.#violations.add("nodes decode each other's rows", `${line.node}: ${line.fields.reason}`);
  }

  #walled({ shard, isShard }: SimReplica, inner: DiskObserver): DiskObserver {
    return {
      opened: (node, image) => {
        if (isShard) this.wall.opened(node, shard);
        inner.opened(node, image);
      },
      committing: (node, durable) => inner.committing(node, durable),
      committed: (node, commit) => {
        this.wall.committed(node, shard, commit);
        inner.committed(node, commit);
      },
      erasing: (node, image) => inner.erasing?.(node, image),
    };
  }

  #holderAt(node: string, shard: string): Holder | undefined {
    const held = this.#held.get(`${node} ${shard}`);
    return (
      held && {
        role: held.role,
        holders: held.replica.owners.all.map(({ id }) => id),
        isRetired: this.#retired.has(held.shard.number - held.shard.index),
      }
    );
  }

  /** Watches each node that starts from now on. A follower holds no shard. But it sends calls to holders, and may use a member as the
   *  proxy of a detour. */
  attach(cluster: SimCluster): void {
    const { onNodeStarted } = cluster;
    cluster.onNodeStarted = (node, running) => {
      this.#started(node, running);
      onNodeStarted(node, running);
    };
    cluster.onFollowerStarted = (node, { placement }) => this.#watchLinks(node, placement.links);
  }

  #started(node: string, { plane, placement: { shards, links } }: RunningNode): void {
    plane.onChange(() => {
      for (const { first } of plane.state?.sharding?.retired ?? []) this.#retired.add(first);
    });
    shards.onOpen((held) => {
      const { shard, replica } = held;
      this.#held.set(`${node} ${shard.name}`, held);
      const tell = (): void =>
        this.#replicas.all[shard.number]?.ledger.disks.heldBy(
          replica.owners.all.map(({ id }) => id),
          this.#nowMs(),
        );
      replica.owners.onChange(tell);
      tell();
    });
    this.#watchLinks(node, links);
  }

  #watchLinks(node: string, links: RunningNode["placement"]["links"]): void {
    const open = links.open.bind(links);
    links.open = (to, kind, first) => {
      this.wall.sent(node, to, first, kind);
      return open(to, kind, first);
    };
  }

  /** Searches the files that nodes have beside their data. */
  async searchFiles(cluster: SimCluster): Promise<void> {
    for (const node of cluster.names.filter((name) => !this.#replicas.isInside(name))) {
      const { data, raft } = cluster.wholeImage(node);
      for (const [name, value] of data.settings) this.wall.stored(node, `its note ${name}`, value);
      for (const entry of raft.entries)
        for (const part of Object.values(entry)) this.wall.stored(node, "its Raft log", part);
      const audit = await cluster.request(node, { method: "GET", path: "/v1/audit" });
      this.wall.stored(node, "its audit log", await audit.text());
    }
  }
}

/** Has each shard as many holders in each region as its home asks for, or as there are nodes? */
export function haveTheirCopies(cluster: SimCluster): boolean {
  const inRegion = (nodes: readonly string[], region: string): number =>
    nodes.filter((node) => cluster.member(node).spec.region === region).length;
  return [...newestState(cluster).homes.values()].every(({ regions, holders }) =>
    regions.every(({ region, copies }) => {
      const nodes = inRegion(cluster.names, region);
      return holders.every(
        ({ holds }) => inRegion(holds, region) === Math.min(nodes, copies === "all" ? nodes : copies),
      );
    }),
  );
}
