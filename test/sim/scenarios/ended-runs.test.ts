import { expect, it } from "vitest";
import { SimCluster } from "../cluster.ts";
import { withRealLayout } from "../real-layout.ts";
import { allReady, Follower, get, put } from "./kit.ts";

withRealLayout();

// All 1,000 as restarts of whole nodes, for which the simulation takes some 12 GiB: NODE_OPTIONS=--max-old-space-size=16000 RESTARTS=1000 npx vitest run --project rest test/sim/scenarios/ended-runs.test.ts
const RESTARTS = Number(process.env.RESTARTS ?? 8);
/** Runs besides, made within a process: each writes under a name of its own, as after a restart. */
const MORE_RUNS = Math.max(0, 1_000 - RESTARTS);
/** Enough that each node writes in each of the 64 partitions. */
const KEYS = 400;

/** The cluster has agreed that all runs of each node but its present one are over. */
async function agreed(c: SimCluster): Promise<void> {
  const isAgreed = (at: string): boolean => {
    const { endedRuns } = c.replica(at).owners;
    return c.names.every((node) => endedRuns.isHeld(node) && lastRunMs(c, node) === endedRuns.agreedOf(node)?.beforeMs);
  };
  await c.until(() => c.names.every(isAgreed), 120_000, "all earlier runs are over");
}

const lastRunMs = (c: SimCluster, node: string): number =>
  Number.parseInt(c.replica(node).actor().split("@")[1] ?? "", 36);

/** A node that has just started may have to wait for others. */
async function wrote(c: SimCluster, node: string, key: string, value: string): Promise<void> {
  while ((await put(c, node, key, value)).status >= 300) await c.kernel.sleep(100);
}

/** All that ever wrote. */
function authors(c: SimCluster): number {
  const vectors = c
    .replica("eu")
    .status()
    .partitions.map(({ vector }) => vector.entries());
  return new Set(vectors.flat().map(([actor]) => actor)).size;
}

async function writeAll(c: SimCluster, what: string): Promise<void> {
  for (const node of c.names)
    for (let i = 0; i < KEYS; i++) expect((await put(c, node, `${node}-${i}`, what)).status).toBeLessThan(300);
  await c.converged();
}

async function sizes(c: SimCluster, follower: Follower): Promise<{ feed: number; session: number }> {
  await follower.follow(c, "eu", 5_000);
  const answer = await c.request("us", { method: "GET", path: "/v1/kv/b/eu-1" });
  return {
    feed: follower.token?.length ?? Infinity,
    session: answer.headers.get("starling-session")?.length ?? Infinity,
  };
}

it("tokens are as short after many restarts as on the first day, and a reader that was away all the time resumes", {
  timeout: 240_000 + RESTARTS * 10_000,
}, async () => {
  const c = new SimCluster({ seed: 7 });
  await c.kernel.run(async () => {
    await allReady(c);
    await writeAll(c, "first");
    const away = new Follower();
    const first = await sizes(c, away);
    expect(away.records.size).toBe(3 * KEYS);

    for (let i = 0; i < RESTARTS; i++) {
      for (const node of c.names) await wrote(c, node, `${node}-${i % KEYS}`, `restart ${i}`);
      for (const node of c.names) c.crash(node);
      await c.startAll();
      if (i % 50 === 49) process.stderr.write(`${i + 1} restarts of each node\n`);
    }
    for (let i = 0; i < MORE_RUNS; i++)
      for (const node of c.names) {
        c.replica(node).actorRetirement.beginAnother();
        await wrote(c, node, `${node}-${i % KEYS}`, `run ${i}`);
      }
    await c.converged();
    await agreed(c);
    expect(authors(c)).toBeGreaterThanOrEqual(3 * (RESTARTS + MORE_RUNS));
    await writeAll(c, "last");

    const told = new Follower();
    const last = await sizes(c, told);
    // The line, and the run before each node's current one.
    expect(last.feed - first.feed).toBeLessThan(200);
    expect(last.session - first.session).toBeLessThan(10);

    await away.follow(c, "ap", 5_000);
    expect(away.told.filter((line) => line.startsWith("snapshot"))).toEqual([]);
    const differ = [...told.records].filter(([key, value]) => away.records.get(key) !== value);
    expect(differ).toEqual([]);
    expect(await get(c, "ap", "us-3")).toBe("last");
    console.info({ restarts: RESTARTS, runs: RESTARTS + MORE_RUNS, first, last, resumed: away.token?.length });
  });
});
