import { sleep, until } from "./member.ts";
import type { BenchNode } from "./nodes.ts";

// The set-up that the benchmarks of homes share: one region, and three copies.

export const COPIES = 3;
export const SHARDS = 16;
export const REGION = "eu";
const SETTLE_MS = 120_000;

export function nodeNames(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${REGION}${i + 1}`);
}

/** The home has the bucket of its own name. */
export async function makeHome(nodes: readonly BenchNode[], home: string, shards: number): Promise<void> {
  const body = JSON.stringify({ buckets: [home], regions: { [REGION]: Math.min(COPIES, nodes.length) }, shards });
  const init = { method: "PUT", headers: { "content-type": "application/json" }, body };
  // A new cluster refuses homes until it has a leader.
  const isMade = async (): Promise<boolean> => {
    const response = await fetch(`${nodes[0]?.url}/cluster/homes/${home}`, init);
    const { waitingFor } = (await response.json()) as { waitingFor?: string[] };
    return waitingFor?.length === 0;
  };
  await until(`home ${home} is ready`, isMade, SETTLE_MS);
}

/** Waits until all copies of each shard, and of the data that lives everywhere, have one digest. */
export async function settle(nodes: readonly Pick<BenchNode, "url">[]): Promise<void> {
  type Status = { digest: string; shards?: { shard: string; digest: string }[] };
  const isSettled = async (): Promise<boolean> => {
    const ask = async ({ url }: Pick<BenchNode, "url">) =>
      (await (await fetch(`${url}/cluster/sync/status`)).json()) as Status;
    const all = await Promise.all(nodes.map(ask));
    const copies = all.flatMap(({ digest, shards = [] }) => [{ shard: "everywhere", digest }, ...shards]);
    const digests = new Map(copies.map(({ shard, digest }) => [shard, digest]));
    if (copies.every(({ shard, digest }) => digests.get(shard) === digest)) return true;
    await sleep(200);
    return false;
  };
  await until("all copies are equal", isSettled, SETTLE_MS);
}
