import { allShards, holdersOf } from "../../src/cluster/placement/shard-map.ts";
import type { TableFile, TableFiles } from "../../src/db/sql/backend.ts";
import type { RunningNode } from "../../src/node/node.ts";
import type { Disk } from "../../src/runtime/env/env.ts";
import type { Commit } from "../../src/storage/store.ts";
import type { Launch, SimCluster } from "./cluster.ts";
import { heardLog, type LogLine } from "./observed.ts";
import type { Replicas } from "./replicas.ts";

// Detects the moments at which a node has only a part of something that it copies or derives, or has just completed it. Most of them
// last for milliseconds, so a fault at a random time seldom meets one.

export const NODE_EVENTS = [
  /** Some leaves of a partition's snapshot are on disk, and others are not. */
  "leaves-installed",
  /** The first of several partitions that the node must copy is installed. */
  "first-partition-installed",
  "partition-installed",
  /** The leader's snapshot is on disk, but the entries after it may not be. */
  "raft-snapshot-installed",
  /** A batch of rows is in the file of an SQL table. */
  "table-written",
  /** A process begins to serve data. */
  "ready",
  /** A node learns that it is to copy a shard. */
  "holder-joining",
  /** A node learns that it has become a holder. */
  "holder-joined",
] as const;
export type NodeEventKind = (typeof NODE_EVENTS)[number];

export interface NodeEvent {
  readonly kind: NodeEventKind;
  readonly node: string;
  /** The nodes from which it copies; empty if they are not known. */
  readonly sources: readonly string[];
}

const POLL_MS = 20;

/** Reports the events of all members that start from now on. The listener is called in the middle of the node's work. */
export class NodeEvents {
  readonly #cluster: SimCluster;
  readonly #replicas: Replicas;
  readonly #listener: (event: NodeEvent) => void;

  constructor(cluster: SimCluster, replicas: Replicas, listener: (event: NodeEvent) => void) {
    this.#cluster = cluster;
    this.#replicas = replicas;
    this.#listener = listener;
    cluster.beforeStart.push((name, launch) => (cluster.members.has(name) ? this.#watched(name, launch) : launch));
    const { onNodeStarted } = cluster;
    cluster.onNodeStarted = (name, running) => {
      onNodeStarted(name, running);
      this.#watchHolders(name, running);
      void this.#watchReadiness(name, running);
    };
  }

  #report(kind: NodeEventKind, node: string, sources: readonly string[] = []): void {
    this.#listener({ kind, node, sources });
  }

  #watched(node: string, { env, extras }: Launch): Launch {
    const log = heardLog(env.log, (line) => this.#logged(node, line));
    const queries = extras.queries && { ...extras.queries, files: this.#watchedTables(node, extras.queries.files) };
    return {
      env: { ...env, log, disk: this.#watchedDisk(node, env.disk) },
      extras: { ...extras, ...(queries && { queries }) },
    };
  }

  #logged(node: string, { event, fields }: Omit<LogLine, "node">): void {
    if (event !== "catch-up.adopted") return;
    const isFirst = this.#replicas.all.some((replica) => {
      const catchUp = replica.at(node)?.status().catchUp;
      return catchUp && catchUp.partitions > 1 && catchUp.partitionsLeft === catchUp.partitions;
    });
    if (isFirst) this.#report("first-partition-installed", node, [String(fields.from)]);
    this.#report("partition-installed", node, [String(fields.from)]);
  }

  #watchedDisk(node: string, disk: Disk): Disk {
    const leaders = (): string[] => [this.#cluster.member(node).running?.plane.status().leader ?? []].flat();
    return {
      ...disk,
      openStore: async (folder) => {
        const store = await disk.openStore(folder);
        store.commit = followedBy(store.commit.bind(store), (commit) => {
          if (hasSnapshotCheckpoint(commit)) this.#report("leaves-installed", node);
        });
        return store;
      },
      openRaftStore: async (folder) => {
        const store = await disk.openRaftStore(folder);
        store.save = followedBy(store.save.bind(store), ({ snapshot }) => {
          if (snapshot) this.#report("raft-snapshot-installed", node, leaders());
        });
        return store;
      },
    };
  }

  #watchedTables(node: string, files: TableFiles): TableFiles {
    const written = (rows: readonly unknown[], ..._: unknown[]): void => {
      if (rows.length > 0) this.#report("table-written", node);
    };
    return {
      copiesFrom: files.copiesFrom,
      remove: (table) => files.remove(table),
      keepOnly: (tables) => files.keepOnly(tables),
      open: async (table): Promise<TableFile> => {
        const file = await files.open(table);
        file.write = followedBy(file.write.bind(file), written);
        file.writeNoted = followedBy(file.writeNoted.bind(file), written);
        return file;
      },
    };
  }

  async #watchReadiness(node: string, running: RunningNode): Promise<void> {
    for (; this.#cluster.member(node).running === running; await this.#cluster.kernel.sleep(POLL_MS))
      if (running.replica.readiness.check(true).ready) return this.#report("ready", node);
  }

  #watchHolders(node: string, { plane }: RunningNode): void {
    const joining = new Set<string>();
    plane.onChange(() => {
      const { state } = plane;
      if (!state) return;
      for (const shard of allShards(state)) {
        const { holds = [], change = null } = holdersOf(state, shard) ?? {};
        const others = holds.filter((holder) => holder !== node);
        if (change?.kind === "coming" && change.node === node) {
          if (!joining.has(shard.name)) this.#report("holder-joining", node, others);
          joining.add(shard.name);
        } else if (joining.delete(shard.name) && holds.includes(node)) this.#report("holder-joined", node, others);
      }
    });
  }
}

function hasSnapshotCheckpoint({ settings }: Commit): boolean {
  return settings.some(({ name, value }) => /^copy\/\d+$/.test(name) && value !== "");
}

/** Calls `then` with the same arguments after each call of `write` that succeeds. */
function followedBy<A extends unknown[]>(
  write: (...args: A) => Promise<void>,
  then: NoInfer<(...args: A) => void>,
): (...args: A) => Promise<void> {
  return async (...args) => {
    await write(...args);
    then(...args);
  };
}
