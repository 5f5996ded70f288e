import { json, type RealCluster, until } from "./cluster.ts";

// What tests do with the homes of real nodes.

/** `eu2` is in the region `eu`. */
export const regionOf = (name: string): string => name.replace(/\d+$/, "");

export async function must(answer: Promise<Response>): Promise<string> {
  const response = await answer;
  const text = await response.text();
  if (!response.ok) throw new Error(`${response.url}: ${response.status} ${text.slice(0, 500)}`);
  return text;
}

export async function makeHome(cluster: RealCluster, home: string, settings: unknown): Promise<void> {
  await cluster.founded();
  const url = `${cluster.nodes[0]?.url}/cluster/homes/${home}?timeoutMs=30000`;
  const isReady = async (): Promise<boolean> => {
    const response = await fetch(url, json("PUT", settings));
    const text = await response.text();
    // A cluster that has just started may not have a leader or all of its links.
    if (response.status >= 500) return false;
    if (!response.ok) throw new Error(text);
    return (JSON.parse(text) as { waitingFor: string[] }).waitingFor.length === 0;
  };
  await until(`home ${home} is ready`, isReady, 30_000);
}

export async function importAt(url: string, records: readonly unknown[]): Promise<void> {
  const body = `${records.map((record) => JSON.stringify(record)).join("\n")}\n`;
  const headers = { "content-type": "application/x-ndjson" };
  const text = await must(fetch(`${url}/v1/import`, { method: "POST", headers, body }));
  if ((JSON.parse(text) as { written: number }).written !== records.length) throw new Error(text.slice(0, 1_000));
}

interface OwnShard {
  readonly shard: string;
  readonly digest: string;
  readonly ready: boolean;
}

/** Waits until the holders of each shard are ready and have one digest; returns how long that took. */
export async function shardsConverged(cluster: RealCluster, withinMs = 30_000): Promise<number> {
  const startedMs = performance.now();
  const areEqual = async (): Promise<boolean> => {
    const copies = ((await cluster.digests()) as { shards?: OwnShard[] }[]).flatMap(({ shards = [] }) => shards);
    const digests = new Map(copies.map(({ shard, digest }) => [shard, digest]));
    return copies.length > 0 && copies.every(({ shard, digest, ready }) => ready && digests.get(shard) === digest);
  };
  await until("the holders of each shard have one digest", areEqual, withinMs);
  return performance.now() - startedMs;
}
