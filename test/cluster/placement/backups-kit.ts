import type { Archive } from "../../../src/cluster/backup/archive/archive.ts";
import { mergeTargets } from "../../../src/cluster/backup/archive/merged-targets.ts";
import { makeData } from "../../../src/cluster/backup/restore/data.ts";
import type { Plan } from "../../../src/cluster/backup/restore/plan.ts";
import { BackupRestorer, configFor } from "../../../src/cluster/backup/restore/restorer.ts";
import { allShards, type Shard } from "../../../src/cluster/placement/shard-map.ts";
import { present } from "../../../src/kernel/assert.ts";
import { startNode } from "../../../src/node/node.ts";
import type { Target } from "../../../src/runtime/env/backup-target.ts";
import type { Env } from "../../../src/runtime/env/env.ts";
import { memoryArchives } from "../../sim/archives.ts";
import { archiveOf } from "../../sim/backups.ts";
import type { SimCluster, SimClusterOptions } from "../../sim/cluster.ts";
import { founded, heldAt, holdersNow, newestState, nodesIn, sendJson } from "../../sim/homes.ts";
import { inCluster } from "../control-plane/clusters.ts";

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
  return archiveOf(c).in(mergeTargets([...placesOf(c, ...regions).values()]));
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
export async function backUpNow(c: SimCluster, node: string, body: object = {}): Promise<RunView> {
  await (await sendJson(c, node, "POST", "/v1/backup", body)).text();
  for (;;) {
    await c.kernel.sleep(200);
    const { run } = (await c.getJson(node, "/v1/backup")) as { readonly run: RunView };
    if (run.state !== "running") return run;
  }
}

/** A machine outside the cluster, on which somebody restores. */
export class Restorer {
  readonly env: Env;
  readonly restoring: BackupRestorer;
  readonly #cluster: SimCluster;
  #folders = 0;

  constructor(c: SimCluster, more: Partial<Env> = {}, name = "restorer", offsetMs = 0) {
    this.env = { ...c.kernel.makeEnv({ name, region: "eu", clock: { offsetMs } }).env, ...more };
    this.#cluster = c;
    this.restoring = new BackupRestorer(this.env, startNode);
  }

  /** By the clocks of the nodes. */
  get nowMs(): number {
    const [first] = this.#cluster.members.values();
    return Math.floor(present(first?.node, "it has run").env.clock.wallMs());
  }

  freshFolder(): string {
    return `/restored-${this.#folders++}`;
  }

  async digestOf(plan: Plan): Promise<string> {
    return (await makeData(plan, { config: configFor(this.freshFolder(), plan), env: this.env })).digest;
  }
}
