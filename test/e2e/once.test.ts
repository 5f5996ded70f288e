import { afterAll, beforeAll, expect, test } from "vitest";
import { seededRng } from "../../src/core/kernel/rng.ts";
import { RealCluster } from "./cluster.ts";
import { ALL_SECURED } from "./secured.ts";

// What an application does whose answers get lost: it asks again, wherever somebody answers.

/** E2E_INCREMENTS=10000 makes ten times as many. */
const INCREMENTS = Number(process.env.E2E_INCREMENTS ?? 1_000);
const CLIENTS = 16;
const REGIONS = ["eu", "us", "ap"] as const;

let cluster: RealCluster;
beforeAll(async () => {
  cluster = await RealCluster.make(REGIONS);
  await cluster.startAll();
});
afterAll(() => cluster.stopAll());

test("increments that are asked for again at any node, over cuts and a kill, count once each", async () => {
  const rng = seededRng(26);
  let begun = 0;
  let again = 0;

  /** Null when it got no answer, or lost it. */
  async function tryOnce(name: string): Promise<number | null> {
    const node = REGIONS[rng.below(REGIONS.length)] ?? "eu";
    try {
      const response = await fetch(`${cluster.node(node).url}/v1/ops/shop/visits`, {
        method: "POST",
        headers: { "content-type": "application/json", "idempotency-key": name },
        body: '{"ops":[{"op":"increment"}]}',
        signal: AbortSignal.timeout(5_000),
      });
      await response.arrayBuffer();
      return rng.below(10) === 0 ? null : response.status;
    } catch {
      return null;
    }
  }

  async function client(): Promise<void> {
    while (begun < INCREMENTS) {
      const name = `visit-${begun++}`;
      for (let status = await tryOnce(name); status !== 200; status = await tryOnce(name)) {
        again += 1;
        // Others than these would say that the request itself is wrong. (A secured node has another token after its start.)
        expect([null, 409, 503, ...(ALL_SECURED ? [401] : [])]).toContain(status);
        await new Promise((resolve) => setTimeout(resolve, 5));
      }
    }
  }

  const clients = Array.from({ length: CLIENTS }, client);
  const reached = (share: number): Promise<unknown> =>
    expect.poll(() => begun, { timeout: 120_000, interval: 10 }).toBeGreaterThanOrEqual(INCREMENTS * share);
  await reached(0.2);
  await cluster.network({
    cut: [
      ["eu", "us"],
      ["eu", "ap"],
    ],
  });
  await reached(0.4);
  await cluster.network({ cut: [] });
  await cluster.kill("us");
  await reached(0.6);
  await cluster.start("us");
  await cluster.network({ cut: [["us", "ap"]] });
  await reached(0.8);
  await cluster.network({ cut: [] });
  await Promise.all(clients);
  await cluster.converged();

  expect(again).toBeGreaterThan(INCREMENTS / 20);
  for (const { url } of cluster.nodes) expect(await (await fetch(`${url}/v1/kv/shop/visits`)).json()).toBe(INCREMENTS);
}, 600_000);
