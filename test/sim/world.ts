import { PROFILES } from "../../gossip/index.ts";
import { delayMsBetween, SITES, type Site } from "../../src/cli/demo/sites.ts";
import { partitionOfKey } from "../../src/db/local-shard.ts";
import { present } from "../../src/kernel/assert.ts";
import type { Config } from "../../src/runtime/config/types.ts";
import { settingsOf } from "../runtime/config/settings-of.ts";
import { SimCluster, type SimClusterOptions } from "./cluster.ts";
import { type Traffic, TrafficCounter } from "./traffic.ts";

// Whole simulated nodes at the sites of real cities, with the product's own intervals, and clients that keep a ledger of their writes.

export interface Shape {
  readonly regions: number;
  readonly each: number;
}

export interface Write {
  readonly key: string;
  readonly node: string;
  readonly sentMs: number;
  /** When it became visible, by node. */
  readonly shownMs: Map<string, number>;
  isConfirmed: boolean;
}

export interface Load {
  readonly writes: readonly Write[];
  readonly traffic: Traffic;
}

const VALUE_CHARS = 98;
const ALPHABET = "abcdefghijklmnopqrstuvwxyz0123456789";

export function quantile(values: readonly number[], share: number): number {
  return Float64Array.from(values).sort()[Math.min(values.length - 1, Math.floor(share * values.length))] ?? Number.NaN;
}

export class World {
  readonly cluster: SimCluster;
  readonly traffic: TrafficCounter;
  readonly ledger = new Map<string, Write>();
  #keys = 0;

  /** The nodes are `eu-1`, `eu-2`, …, `us-1`, …. */
  constructor({ regions, each }: Shape, seed = 1, more: Partial<SimClusterOptions> = {}) {
    const sites = SITES.slice(0, regions);
    const nodes = sites.flatMap(({ region }) =>
      Array.from({ length: each }, (_, i) => ({ name: `${region}-${i + 1}`, region })),
    );
    const settings = settingsOf({ "gossip.profile": "geo" });
    const config = (base: Config): Config => ({
      ...base,
      settings,
      cluster: { ...base.cluster, seeds: base.cluster.seeds.filter((_, i) => i % each === 0).slice(0, 3) },
      gossip: { ...base.gossip, profile: PROFILES.geo },
      replication: { ...base.replication, syncIntervalMs: settings["replication.sync_interval"] },
    });
    this.cluster = new SimCluster({ seed, nodes, config, ...more });
    const { kernel } = this.cluster;
    for (const [i, a] of SITES.entries())
      for (const b of SITES.slice(0, i))
        kernel.links.setQuality(a.region, b.region, { delayMs: delayMsBetween(a, b), jitterMs: 1 });
    this.traffic = new TrafficCounter(kernel.links);
    this.cluster.onNodeStarted = (name, { replica }) =>
      replica.subscribe((event) => {
        const shownMs = event.kind === "committed" ? this.ledger.get(event.key.key)?.shownMs : undefined;
        if (shownMs && !shownMs.has(name)) shownMs.set(name, kernel.nowMs);
      });
  }

  get names(): string[] {
    return this.cluster.names;
  }

  /** Starts all nodes, waits until the voters are chosen and gossip has spread that, and lets each node write to each partition. */
  async found(): Promise<void> {
    const { cluster } = this;
    await cluster.startAll(60_000);
    let [version, sinceMs] = [-1, 0];
    const isSettled = (): boolean => {
      const planes = this.names.map((name) => cluster.member(name).running?.plane);
      const newest = Math.max(...planes.map((plane) => plane?.state?.version ?? 0));
      if (newest !== version || !planes.every((plane) => plane?.state?.version === newest && plane.readiness().ready))
        [version, sinceMs] = [newest, cluster.kernel.nowMs];
      return cluster.kernel.nowMs - sinceMs >= 12_000;
    };
    await cluster.until(isSettled, 600_000, "a settled cluster");
    await this.touchAll(this.names);
  }

  /** Each of these nodes writes once to each partition, as any node has after some hundred writes. */
  async touchAll(nodes: readonly string[]): Promise<void> {
    const { cluster } = this;
    const touch = async (node: string): Promise<void> => {
      const local = { env: cluster, config: cluster.config(node), replica: cluster.replica(node) };
      const keys = new Map<number, string>();
      while (keys.size < 2 ** local.replica.layout.partitionBits) {
        const key = `f${++this.#keys}`;
        keys.set(partitionOfKey(local as never, { bucket: "fill", key }), key);
      }
      const items = [...keys.values()].map((key) => ({ action: "put", bucket: "fill", key, value: 1 }));
      const status = await this.#send(node, "POST", "/v1/batch", { items });
      if (status !== 200) throw new Error(`${node} answered ${status} to a batch`);
    };
    await Promise.all(nodes.map(touch));
    await cluster.kernel.sleep(3_000);
  }

  async #send(node: string, method: string, path: string, body: unknown): Promise<number> {
    const headers = { "content-type": "application/json" };
    const response = await this.cluster.request(node, { method, path, headers, body: JSON.stringify(body) });
    await response.text();
    return response.status;
  }

  /** Each of these nodes gets new keys with values of 100 bytes, at random times. */
  async load(nodes: readonly string[], perSecond: number, forMs: number): Promise<Load> {
    const { kernel } = this.cluster;
    const [writes, untilMs] = [[] as Write[], kernel.nowMs + forMs];
    const unit = (): number => (kernel.links.below(2 ** 24) + 1) / 2 ** 24;
    const writeAt = async (node: string): Promise<void> => {
      for (let dueMs = kernel.nowMs; ; writes.push(this.#write(node))) {
        dueMs -= (Math.log(unit()) * 1_000) / perSecond;
        await kernel.sleep(Math.max(0, Math.min(dueMs, untilMs) - kernel.nowMs));
        if (dueMs >= untilMs) return;
      }
    };
    this.traffic.take();
    await Promise.all(nodes.map(writeAt));
    return { writes, traffic: this.traffic.take() };
  }

  #write(node: string): Write {
    const { kernel } = this.cluster;
    const write = { key: `k${++this.#keys}`, node, sentMs: kernel.nowMs, shownMs: new Map(), isConfirmed: false };
    this.ledger.set(write.key, write);
    const value = Array.from({ length: VALUE_CHARS }, () => ALPHABET[kernel.links.below(ALPHABET.length)]).join("");
    this.#send(node, "PUT", `/v1/kv/b/${write.key}`, value).then(
      (status) => {
        write.isConfirmed = status < 300;
      },
      // A node that is down confirms nothing.
      () => {},
    );
    return write;
  }

  /** How long each confirmed write took to show at all these nodes; infinite if it hasn't yet. */
  delaysMs(writes: readonly Write[], at: readonly string[] = this.names): number[] {
    return confirmed(writes).map(
      ({ sentMs, shownMs }) => Math.max(...at.map((name) => shownMs.get(name) ?? Number.POSITIVE_INFINITY)) - sentMs,
    );
  }

  /** The same, less the longest direct way from the writer to one of these nodes. */
  excessMs(writes: readonly Write[], at: readonly string[] = this.names): number[] {
    const longestMs = ({ node }: Write): number => Math.max(...at.map((name) => this.#wayMs(node, name)));
    const ways = confirmed(writes).map(longestMs);
    return this.delaysMs(writes, at).map((delayMs, i) => delayMs - (ways[i] ?? 0));
  }

  #wayMs(from: string, to: string): number {
    const siteOf = (name: string): Site =>
      present(
        SITES.find(({ region }) => region === this.cluster.member(name).spec.region),
        "each node is at a site",
      );
    return siteOf(from) === siteOf(to) ? 0 : delayMsBetween(siteOf(from), siteOf(to));
  }

  /** The confirmed writes that are not on the disk of each node. */
  lost(): string[] {
    const wanted = confirmed([...this.ledger.values()]).map(({ key }) => key);
    return this.names.flatMap((name) => {
      const there = new Set([...(this.cluster.image(name)?.rows.values() ?? [])].map(({ key }) => key));
      return wanted.filter((key) => !there.has(key)).map((key) => `${key} at ${name}`);
    });
  }

  async restart(name: string): Promise<void> {
    const { cluster } = this;
    await cluster.stop(name);
    cluster.start(name);
    const isReady = (): boolean => cluster.member(name).running?.replica.readiness.check().ready ?? false;
    await cluster.until(isReady, 120_000, `${name} is ready`);
  }
}

function confirmed(writes: readonly Write[]): Write[] {
  return writes.filter(({ isConfirmed }) => isConfirmed);
}

export async function inWorld<T>(world: World, run: (world: World) => Promise<T>): Promise<T> {
  return world.cluster.kernel.run(async () => {
    await world.found();
    return run(world);
  });
}
