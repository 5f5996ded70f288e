import type { Archive } from "../../src/backup/archive/archive.ts";
import { allOf } from "../../src/backup/archive/places.ts";
import { makeData } from "../../src/backup/restoring/data.ts";
import type { Plan } from "../../src/backup/restoring/plan.ts";
import { configFor, Restoring } from "../../src/backup/restoring/restoring.ts";
import { present } from "../../src/kernel/assert.ts";
import { startNode } from "../../src/node.ts";
import { allShards, type Shard } from "../../src/placement/map.ts";
import type { Target } from "../../src/world/archives.ts";
import type { World } from "../../src/world/world.ts";
import { inCluster } from "../plane/clusters.ts";
import { memoryArchives } from "../sim/archives.ts";
import { archiveOf } from "../sim/backups.ts";
import type { SimCluster, SimClusterOptions } from "../sim/cluster.ts";
import { founded, heldAt, holdersNow, newestState, nodesIn, sendJson } from "../sim/homes.ts";

export const EVERY_MS = 20_000;

/** Runs a cluster in which each region backs up to a place of its own, such as `/eu`. */
export function withBackups(
  seed: number,
  counts: Readonly<Record<string, number>>,
  run: (c: SimCluster) => Promise<void>,
  { everyMs = EVERY_MS, ...options }: Partial<SimClusterOptions> & { readonly everyMs?: number } = {},
): Promise<void> {
  const config: SimClusterOptions["config"] = (given, name) => {
    const settings = { ...given.settings, "backup.to": `/${given.node.region}`, "backup.every": everyMs };
    return options.config?.({ ...given, settings }, name) ?? { ...given, settings };
  };
  const tuning = () => ({ layout: { partitionBits: 2, leafBits: 3 } });
  const whenFounded = async (c: SimCluster): Promise<void> => {
    await founded(c);
    await run(c);
  };
  return inCluster(seed, whenFounded, { nodes: nodesIn(counts), tuning, ...options, config });
}

export const shardsOf = (c: SimCluster): Shard[] => allShards(newestState(c));

export function digestsOf(c: SimCluster): string[] {
  return shardsOf(c).map((shard) => {
    const [holder = ""] = holdersNow(c, shard).holds.filter((node) => c.isAlive(node));
    return present(heldAt(c, holder, shard), "it is settled").replica.status().digest;
  });
}

export function placesOf(c: SimCluster, ...regions: string[]): Map<string, Target> {
  const archives = memoryArchives(c.kernel.places, () => 0);
  return new Map(regions.map((region) => [`/${region}`, archives.open(`/${region}`)]));
}

export function archiveIn(c: SimCluster, ...regions: string[]): Archive {
  return archiveOf(c).in(allOf([...placesOf(c, ...regions).values()]));
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

export interface RunView {
  readonly state: string;
  readonly reason: string | null;
  readonly shards: { readonly made: readonly { readonly shard: string; readonly node: string; readonly to: string }[] };
}

/** Does what `starling backup now` does. */
export async function backUpNow(c: SimCluster, node: string): Promise<RunView> {
  await (await sendJson(c, node, "POST", "/v1/backup", {})).text();
  for (;;) {
    await c.kernel.sleep(200);
    const { run } = (await c.getJson(node, "/v1/backup")) as { readonly run: RunView };
    if (run.state !== "running") return run;
  }
}

/** A machine outside the cluster, on which somebody restores. */
export class Restorer {
  readonly world: World;
  readonly restoring: Restoring;
  readonly #cluster: SimCluster;
  #folders = 0;

  constructor(c: SimCluster, more: Partial<World> = {}, name = "restorer") {
    this.world = { ...c.kernel.makeWorld({ name, region: "eu" }).world, ...more };
    this.#cluster = c;
    this.restoring = new Restoring(this.world, startNode);
  }

  /** By the clocks of the nodes. */
  get nowMs(): number {
    const [first] = this.#cluster.members.values();
    return Math.floor(present(first?.node, "it has run").world.clock.wallMs());
  }

  freshFolder(): string {
    return `/restored-${this.#folders++}`;
  }

  async digestOf(plan: Plan): Promise<string> {
    return (await makeData(plan, { config: configFor(this.freshFolder(), plan), world: this.world })).digest;
  }
}
