import type { Phase } from "../../src/core/metadata/moves.ts";
import type { SimCluster } from "./cluster.ts";
import { newestState, sendJson, settled } from "./homes.ts";

// What tests do with moves of buckets in a simulated cluster.

export interface MoveShown {
  readonly state: string;
  readonly phase: Phase | null;
  readonly coordinator: string | null;
  readonly progress: { readonly done: number; readonly total: number | null } | null;
  readonly lastRoundMs: number | null;
  readonly waitsFor: string | null;
}

async function answered(c: SimCluster, node: string, path: string, body: unknown): Promise<MoveShown> {
  const response = await sendJson(c, node, "POST", path, body);
  const text = await response.text();
  if (response.status >= 300) throw new Error(`POST ${path}: ${response.status} ${text}`);
  return JSON.parse(text);
}

export function beginMove(c: SimCluster, node: string, to: string, bucket = "b"): Promise<MoveShown> {
  return answered(c, node, `/v1/buckets/${bucket}/move`, { to });
}

export function changeMove(c: SimCluster, node: string, step: string, bucket = "b"): Promise<MoveShown> {
  return answered(c, node, `/v1/buckets/${bucket}/move/${step}`, {});
}

export async function shownMove(c: SimCluster, node: string, bucket = "b"): Promise<MoveShown> {
  return (await c.getJson(node, `/v1/buckets/${bucket}/move`)) as MoveShown;
}

export function phaseOf(c: SimCluster, bucket = "b"): Phase | undefined {
  return newestState(c).moves.get(bucket)?.phase;
}

/** Waits until no running node knows of a move, and the shards are settled. */
export async function movesEnded(c: SimCluster, withinMs = 120_000): Promise<void> {
  const untilMs = c.kernel.nowMs + withinMs;
  const busy = (): string | undefined => c.names.find((name) => c.member(name).running?.plane.state?.moves.size);
  for (let node = busy(); node !== undefined; node = busy()) {
    if (c.kernel.nowMs >= untilMs)
      throw new Error(`a move doesn't end: ${JSON.stringify(await c.getJson(node, "/cluster/moves"))}`);
    await c.kernel.sleep(100);
  }
  await settled(c);
}

export async function moved(c: SimCluster, node: string, to: string, bucket = "b"): Promise<void> {
  await beginMove(c, node, to, bucket);
  await movesEnded(c);
}

/** The replicas that store values of the bucket, as `node:home`, whether they list the bucket or not. */
export async function storedIn(c: SimCluster, bucket = "b"): Promise<string[]> {
  const found = new Set<string>();
  for (const name of c.names) {
    const { running } = c.member(name);
    if (!running) continue;
    if (await running.replica.bucketTransfer.source.has(bucket)) found.add(`${name}:everywhere`);
    for (const { shard, replica } of running.placement.shards.all)
      if (await replica.bucketTransfer.source.has(bucket)) found.add(`${name}:${shard.home}`);
  }
  return [...found].sort();
}

/** Cuts a node off from the other nodes. Clients still reach it. */
export function setApart(c: SimCluster, node: string): void {
  for (const other of c.names) if (other !== node) c.kernel.cut(node, other);
}
