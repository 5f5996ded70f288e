// Three real nodes with the settings of the container image, each under a memory limit.

import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, RealCluster, STARTED, until } from "../cluster.ts";
import { makeHome, regionOf, shardsConverged } from "../homes-kit.ts";
import { MemoryLimit } from "./memory-limit.ts";
import type { Restart } from "./setbacks.ts";
import { MIB } from "./values.ts";

export const NODE_NAMES: readonly string[] = ["eu1", "eu2", "eu3"];
/** Two of the three nodes hold each shard, so that some requests are forwarded. */
export const HOME = { name: "eu", buckets: ["home-"], regions: { eu: 2 }, shards: 2 } as const;

/** For what hangs. `until` waits three times as long. */
const WAIT_MS = 100_000;

const IMAGE = readFileSync(new URL("../../../examples/containers/Containerfile", import.meta.url), "utf8");
const SETTINGS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(IMAGE.match(/\b(?:MALLOC_\w+|NODE_OPTIONS)=\S+/g)?.map((pair) => pair.split(/=(.*)/)) ?? []),
  // The defaults, which RealCluster changes.
  STARLING_GOSSIP_PROFILE: "lan",
  STARLING_DEV_ENABLED: "false",
  // These keep a long run from filling the disk.
  STARLING_REPLICATION_LOG_MAX_BYTES: "2GiB",
  STARLING_S3_KEEP: "2m",
  STARLING_S3_SWEEP_EVERY: "1m",
};

export interface Node {
  readonly name: string;
  readonly ports: Readonly<Record<"http" | "redis" | "s3" | "postgres", number>>;
}

export class Nodes {
  readonly all: readonly Node[];
  readonly limit: MemoryLimit;
  /** Set until the nodes have converged again. */
  restart: Restart | undefined;
  /** Called when a node has ended without being told to. */
  onEnded: (description: string) => void = () => {};
  readonly #cluster: RealCluster;
  readonly #limitMib: number;
  readonly #stopping = new Set<string>();
  #home: Promise<void> | undefined;

  private constructor(cluster: RealCluster, all: readonly Node[], limit: MemoryLimit, limitMib: number) {
    this.#cluster = cluster;
    this.all = all;
    this.limit = limit;
    this.#limitMib = limitMib;
  }

  /** Starts nothing yet. The caller must call `remove`. */
  static async make(limitMib: number, mayUseCgroups: boolean): Promise<Nodes> {
    const prefix = (name: string): string[] => limit.prefix(name);
    const cluster = await RealCluster.make(NODE_NAMES, { regionOf, prefix, secured: false });
    const all: Node[] = [];
    for (const { name, ports } of cluster.nodes) {
      const [redis = 0, s3 = 0, postgres = 0] = await freePorts(3);
      all.push({ name, ports: { http: ports.client, redis, s3, postgres } });
    }
    const limit: MemoryLimit = new MemoryLimit(NODE_NAMES, limitMib * MIB, mayUseCgroups);
    return new Nodes(cluster, all, limit, limitMib);
  }

  /** Counts in a circle, so that `at(i + 1)` is always another node. */
  at(index: number): Node {
    return this.all[index % this.all.length] as Node;
  }

  async startAll(): Promise<void> {
    await Promise.all(this.all.map((node) => this.start(node)));
    await this.#cluster.founded();
  }

  async start(node: Node): Promise<void> {
    const { name } = node;
    const starting = this.#cluster.start(name, this.#environmentOf(node));
    const child = this.#cluster.node(name).process;
    if (child) this.limit.watch(name, child);
    child?.once("exit", (code, signal) => {
      const isAsTold = this.#stopping.delete(name) && (code === 0 || signal === "SIGKILL");
      if (!isAsTold) this.onEnded(this.#describeEnd(name, signal ?? `code ${code}`));
    });
    await starting;
    if (this.restart) this.restart.startedMs = performance.now();
    const lines = this.#cluster.log(name).split("\n");
    const started = lines.findLast((line) => line.includes(STARTED));
    if (!started?.includes(String(this.#limitMib * MIB)))
      throw new Error(`${name} has not found its memory limit: ${started}`);
  }

  async stop({ name }: Node, signal: NodeJS.Signals): Promise<void> {
    this.restart = { node: name, startedMs: Number.POSITIVE_INFINITY };
    this.#stopping.add(name);
    this.#cluster.signal(name, signal);
    await until(`${name} ends after ${signal}`, async () => this.#cluster.node(name).process === null, WAIT_MS);
  }

  /** Creates the home, unless it exists. */
  needHome(): Promise<void> {
    const { name, ...settings } = HOME;
    this.#home ??= makeHome(this.#cluster, name, settings);
    return this.#home;
  }

  async converged(): Promise<void> {
    await this.#cluster.converged(WAIT_MS);
    if (this.#home) await shardsConverged(this.#cluster, WAIT_MS);
  }

  /** The last warnings and errors that the node has logged since this time, or printed as it crashed. */
  complaintsOf(name: string, sinceMs: number): string[] {
    const isComplaint = (line: string): boolean => {
      const time = /^\{"level":"(?:warn|error|fatal)","time":"([^"]+)/.exec(line)?.[1];
      return time ? Date.parse(time) >= sinceMs : /^FATAL ERROR|^\w*Error\b/.test(line);
    };
    return this.#cluster.log(name).split("\n").filter(isComplaint).slice(-3);
  }

  /** Copies the logs to a new folder that stays, and returns its path. */
  saveLogs(): string {
    const folder = mkdtempSync(join(tmpdir(), "starling-memory-logs-"));
    for (const name of NODE_NAMES) writeFileSync(join(folder, `${name}.log`), this.#cluster.log(name));
    return folder;
  }

  async remove(): Promise<void> {
    this.onEnded = () => {};
    await this.#cluster.stopAll();
    await this.limit.remove();
  }

  #describeEnd(name: string, how: string): string {
    return this.limit.hasKilled(name) ? killedAtLimit(name) : `${name} ended by itself, with ${how}`;
  }

  #environmentOf({ ports }: Node): Record<string, string> {
    // Without a cgroup, neither the node nor V8 can find the limit by itself.
    const limits = {
      STARLING_LIMITS_MEMORY_BYTES: `${this.#limitMib}MiB`,
      NODE_OPTIONS: `${SETTINGS.NODE_OPTIONS} --max-old-space-size=${this.#limitMib}`,
    };
    return {
      ...SETTINGS,
      ...(!this.limit.isCgroup && limits),
      // A shard's backup goes only to this place. The nodes also make scheduled backups there.
      STARLING_BACKUP_TO: join(this.#cluster.dir, "backups"),
      STARLING_REDIS_BIND: `127.0.0.1:${ports.redis}`,
      STARLING_S3_BIND: `127.0.0.1:${ports.s3}`,
      STARLING_POSTGRES_BIND: `127.0.0.1:${ports.postgres}`,
    };
  }
}

export const killedAtLimit = (name: string): string => `a process of ${name} was killed at the memory limit`;
