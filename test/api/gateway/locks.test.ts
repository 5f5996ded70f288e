import { expect, it } from "vitest";
import { seededRng } from "../../../src/kernel/rng.ts";
import { clientAt } from "../../cluster/placement/records-kit.ts";
import { seedsFor } from "../../seed.ts";
import { nodesIn, setHome } from "../../sim/homes.ts";
import { moved } from "../../sim/moves.ts";
import { withPorts } from "./ports.ts";

const TTL = { ttl: "10s" };

it("a lock has one holder until its lease ends, and any node renews and releases it", () =>
  withPorts(1, {}, async (c) => {
    const [eu, us, ap] = [clientAt(c, "eu"), clientAt(c, "us"), clientAt(c, "ap")];
    const named = { "idempotency-key": "first" };
    const { lease } = (await eu("POST /v1/locks/job", { ...TTL, holder: "ann" }, named)).json;
    expect((await us("POST /v1/locks/job", { ...TTL, holder: "ann" }, named)).json.lease).toBe(lease);
    expect((await ap("POST /v1/locks/job", { ...TTL, holder: "bob" }, named)).json.type).toBe("other-body");
    for (const node of [us, ap, eu]) {
      await c.kernel.sleep(6_000);
      expect((await node("PUT /v1/locks/job", { ...TTL, lease })).status).toBe(200);
      expect((await ap("POST /v1/locks/job", TTL)).json).toMatchObject({ type: "lock-held", holder: "ann" });
    }
    expect((await ap("GET /v1/locks/job")).json.claims).toMatchObject([{ holder: "ann" }]);
    expect((await us(`DELETE /v1/locks/job?lease=${lease}`)).status).toBe(204);
    expect((await eu("PUT /v1/locks/job", { ...TTL, lease })).json.type).toBe("lease-lost");
    const second = (await ap("POST /v1/locks/job", TTL)).json.lease;
    await c.kernel.sleep(10_000);
    expect((await ap("PUT /v1/locks/job", { ...TTL, lease: second })).json.type).toBe("lease-lost");
    await c.kernel.sleep(1_000);
    expect((await eu("POST /v1/locks/job", TTL)).status).toBe(200);
    for (const ttl of ["999ms", "25h"]) expect((await eu("POST /v1/locks/other", { ttl })).status).toBe(400);
  }));

it("a lock keeps its holder while its bucket moves to a home and back, and a node outside the home serves it", () =>
  withPorts(
    1,
    {},
    async (c) => {
      const [eu, us] = [clientAt(c, "eu1"), clientAt(c, "us1")];
      const long = { ttl: "1h" };
      const { lease } = (await us("POST /v1/locks/job", { ...long, holder: "ann" })).json;
      await setHome(c, "eu", { buckets: ["b"], regions: { eu: 3 }, shards: 2 });
      await moved(c, "us1", "eu", "locks");
      for (const node of [eu, us])
        expect(await node("POST /v1/locks/job", long)).toMatchObject({
          status: 409,
          json: { type: "lock-held", holder: "ann" },
        });
      expect((await us("PUT /v1/locks/job", { ...long, lease })).json).toMatchObject({ lease, holder: "ann" });
      expect((await us(`DELETE /v1/locks/job?lease=${lease}`)).status).toBe(204);
      expect((await us("POST /v1/locks/job", { ...long, holder: "bob" })).status).toBe(200);
      expect((await us("GET /v1/locks/job")).json.claims).toMatchObject([{ holder: "bob" }]);
      await moved(c, "us1", "everywhere", "locks");
      expect((await eu("POST /v1/locks/job", long)).json).toMatchObject({ type: "lock-held", holder: "bob" });
    },
    { nodes: nodesIn({ eu: 3, us: 1 }) },
  ));

it("the smaller side of a cut gets no lock, unless it asks for a weaker level: then both sides have it", () =>
  withPorts(2, {}, async (c) => {
    c.cutRegion("eu");
    const [eu, us] = [clientAt(c, "eu"), clientAt(c, "us")];
    expect([(await eu("POST /v1/locks/job", TTL)).status, (await us("POST /v1/locks/job", TTL)).status]).toEqual([
      504, 200,
    ]);
    expect((await eu("POST /v1/locks/job?level=local-quorum", TTL)).status).toBe(200);
  }));

const REGRESSION_SEEDS = [3];

it.each(seedsFor("gateway locks", { regression: REGRESSION_SEEDS, gate: 1, all: 2 }))(
  "no two clients hold a lock together, through cuts, restarts and clocks that differ a little (seed %i)",
  (seed) =>
    withPorts(seed, {}, async (c) => {
      const rng = seededRng(seed);
      const untilMs = c.kernel.nowMs + 90_000;
      const held: { client: number; fromMs: number; toMs: number }[] = [];
      const ask = (request: string, body?: object) =>
        clientAt(c, c.names[rng.below(3)] as string)(request, body).catch(() => null);
      const work = async (client: number): Promise<void> => {
        for (; c.kernel.nowMs < untilMs; await c.kernel.sleep(rng.below(600))) {
          let askedMs = c.kernel.nowMs;
          const lease = (await ask("POST /v1/locks/job", { ttl: "3s" }))?.json?.lease;
          if (!lease) continue;
          const span = { client, fromMs: c.kernel.nowMs, toMs: askedMs + 3_000 };
          held.push(span);
          for (let renewals = rng.below(3); renewals > 0; renewals--) {
            await c.kernel.sleep(rng.below(2_500));
            askedMs = c.kernel.nowMs;
            if ((await ask("PUT /v1/locks/job", { ttl: "3s", lease }))?.status === 200 && c.kernel.nowMs < span.toMs)
              span.toMs = askedMs + 3_000;
          }
          if (rng.below(3) === 0) continue;
          span.toMs = Math.min(span.toMs, c.kernel.nowMs);
          await ask(`DELETE /v1/locks/job?lease=${lease}`);
        }
      };
      const disturb = async (): Promise<void> => {
        c.member("eu").node?.clock.jump(400);
        c.member("us").node?.clock.jump(-400);
        for (; c.kernel.nowMs < untilMs; await c.kernel.sleep(3_000 + rng.below(4_000))) {
          const [node, isCut] = [c.names[rng.below(3)] as string, rng.below(3) > 0];
          if (isCut) c.cutRegion(node);
          else c.crash(node);
          await c.kernel.sleep(rng.below(6_000));
          c.heal();
          await c.startAll();
        }
      };
      await Promise.all([disturb(), ...[1, 2, 3, 4].map(work)]);
      const real = held.filter(({ fromMs, toMs }) => fromMs < toMs);
      expect(real.filter((a) => real.some((b) => a !== b && a.fromMs < b.toMs && b.fromMs < a.toMs))).toEqual([]);
      if (REGRESSION_SEEDS.includes(seed)) expect(real.length).toBeGreaterThan(8);
    }),
);
