import { expect, it } from "vitest";
import { type Rng, seededRng } from "../../../src/kernel/rng.ts";
import { seedsFor } from "../../seed.ts";
import type { SimCluster } from "../../sim/cluster.ts";
import { founded, newestState, nodesIn, sendJson, setHome } from "../../sim/homes.ts";
import { movesEnded, phaseOf, setApart } from "../../sim/moves.ts";
import { get, ops } from "../../sim/scenarios/kit.ts";
import { inCluster } from "../control-plane/clusters.ts";

// Moves begin, pause and are cancelled at random, while nodes crash and are cut off, and clients count.

/** The test checks that a move finishes in this seed. In others, each move may be cancelled. */
const REGRESSION_SEEDS = [1];
/** MOVE_SEEDS=100 searches longer. */
const SEEDS = seedsFor("moves with faults", {
  regression: REGRESSION_SEEDS,
  gate: 1,
  all: 1,
  campaign: process.env.MOVE_SEEDS,
});
const ROUNDS = 8;
const KEYS = ["a", "b", "c"];

const anyOf = <T>(rng: Rng, some: readonly T[]): T => some[rng.below(some.length)] as T;

/** Repeats each request at any node until one acknowledges it. */
async function count(c: SimCluster, rng: Rng, key: string, isOver: () => boolean): Promise<number> {
  let sum = 0;
  for (; !isOver(); sum++) {
    const named = { "idempotency-key": `${key}-${sum}` };
    for (let status = 0; status !== 200; await c.kernel.sleep(300)) {
      const answer = await ops(c, anyOf(rng, c.names), key, [{ op: "increment", by: 1 }], "", named).catch(() => null);
      status = answer?.status ?? 0;
    }
  }
  return sum;
}

async function trouble(c: SimCluster, rng: Rng): Promise<void> {
  const step = phaseOf(c) ? anyOf(rng, ["/cancel", "/pause", "/resume", "/resume"]) : "";
  const body = step === "" ? { to: anyOf(rng, ["eu", "both", "everywhere"]) } : {};
  const asked = sendJson(c, anyOf(rng, c.names), "POST", `/v1/buckets/b/move${step}`, body).catch(() => null);
  // A move without faults takes less than a second, so the fault may meet any phase.
  await c.kernel.sleep(rng.below(800));
  const victim = anyOf(rng, c.names);
  if (rng.below(2) === 0) c.crash(victim);
  else setApart(c, victim);
  await c.kernel.sleep(rng.below(5_000));
  c.heal();
  await c.startAll();
  await asked;
  await c.kernel.sleep(2_000 + rng.below(4_000));
}

async function search(c: SimCluster, seed: number): Promise<void> {
  const rng = seededRng(seed);
  await founded(c);
  await setHome(c, "eu", { buckets: [], regions: { eu: 2 }, shards: 2 });
  await setHome(c, "both", { buckets: [], regions: { eu: 1, us: 1 }, shards: 1 });
  let isOver = false;
  const counting = Promise.all(KEYS.map((key) => count(c, rng, key, () => isOver)));
  for (let round = 0; round < ROUNDS; round++) await trouble(c, rng);
  isOver = true;
  const sums = await counting;
  await c.kernel.sleep(5_000);
  await sendJson(c, "eu1", "POST", "/v1/buckets/b/move/resume", {});
  await movesEnded(c);
  await c.converged();
  if (REGRESSION_SEEDS.includes(seed))
    expect(newestState(c).endedMoves?.map(({ outcome }) => outcome)).toContain("done");
  for (const node of c.names) expect(await Promise.all(KEYS.map((key) => get(c, node, key)))).toEqual(sums);
}

it.each(SEEDS)(
  "each acknowledged request counts once through moves and faults (seed %i)",
  { timeout: 120_000 },
  (seed) => inCluster(seed, (c) => search(c, seed), { nodes: nodesIn({ eu: 2, us: 1 }) }),
);
